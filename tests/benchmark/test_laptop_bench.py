"""The report of ``make bench-laptop``, and the tools that measure its figures."""

import os
import subprocess
import sys
import time

import msgspec
import psutil
import pytest

from benchmarks import laptop as laptop_bench
from benchmarks.live_reader import Counts
from benchmarks.processor import Processes, calculation_ms, ended_children_s
from consensus.cli.bench.harness import Report

# Uses 0.12 s of CPU time, prints a line, and then waits until its input is closed.
BUSY_PROGRAM = "import sys, time\nwhile time.process_time() < 0.12: pass\nprint(flush=True)\nsys.stdin.read()"


def test_cpu_time_is_measured_for_running_and_exited_processes() -> None:
    exited_children_before_s = ended_children_s()
    # The argument "consensus.node" makes Processes count the child as a node.
    with subprocess.Popen(
        [sys.executable, "-c", BUSY_PROGRAM, "consensus.node"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        assert child.stdin is not None and child.stdout is not None
        child.stdout.readline()
        processes = Processes.from_process_tree(os.getpid())
        usage_before = processes.nodes()
        assert usage_before.seconds > 0.085  # the OS counts CPU time in steps of 0.01 s
        usage_after = processes.nodes()
        assert (usage_after - usage_before).seconds == usage_after.seconds - usage_before.seconds
        assert usage_after.seconds <= sum(psutil.Process(child.pid).cpu_times()[:2]) + 0.02
        assert ended_children_s() == exited_children_before_s
    assert ended_children_s() - exited_children_before_s > 0.085
    with pytest.raises(psutil.NoSuchProcess):
        processes.nodes()


def test_reference_calculation_is_reported_in_milliseconds() -> None:
    started_s = time.perf_counter()
    assert 0.1 < calculation_ms() <= (time.perf_counter() - started_s) * 1_000


def test_live_reader_counts_frames_bytes_and_event_age(monkeypatch: pytest.MonkeyPatch) -> None:
    counts = Counts()
    now_us = time.time_ns() // 1_000
    monkeypatch.setattr(time, "time_ns", lambda: now_us * 1_000)
    events = [{"ts": now_us - ms * 1_000} for ms in (900, 500, 100)]
    frame = msgspec.json.encode({"type": "frame", "f": 7, "events": events, "dropped": 0})
    # Two connections receive the same frame. add() returns the frame's number, or -1 if it has none.
    assert [counts.add(frame), counts.add(frame)] == [7, 7]
    assert counts.add(b'{"type":"key","q":3,"state":{}}') == -1
    assert (counts.frames, counts.bytes) == (3, 2 * len(frame) + 31)  # the "key" frame has 31 bytes
    assert counts.age_ms == pytest.approx(500, abs=0.01)


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.deep
async def test_transfer_and_failover_are_measured_on_small_banks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(laptop_bench, "SETTLE_S", 0.2)
    monkeypatch.setattr(laptop_bench, "KILLS", 1)
    report = Report()
    await laptop_bench.measure(report, ["transfer", "failover"], rounds=1, seconds=1.0)
    transfer_row, failover_row = report.rows
    assert transfer_row.value > transfer_row.details["without what idle nodes use"]
    assert 0 < transfer_row.details["committed"] <= 101
    assert failover_row.value > 50 and failover_row.details["kills"] == 1
    assert all(row.target and row.details["calculation ms"] > 0 for row in report.rows)
