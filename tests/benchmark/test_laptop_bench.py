"""The report of ``make bench-laptop``, and the tools that measure its figures."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import msgspec
import psutil
import pytest

from consensus.benchmark.processor import Processes, calculation_ms, ended_children_s
from consensus.cli import laptop_bench
from consensus.cli.harness import Report
from consensus.cli.live_reader import Counts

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
        assert (processes.nodes() - usage_before).seconds < 0.05
        assert ended_children_s() == exited_children_before_s
    assert ended_children_s() - exited_children_before_s > 0.085
    with pytest.raises(psutil.NoSuchProcess):
        processes.nodes()


def test_reference_calculation_takes_a_plausible_time() -> None:
    assert 0.1 < calculation_ms() < 10_000


def test_live_reader_counts_frames_bytes_and_event_age() -> None:
    counts = Counts()
    now_us = time.time_ns() // 1_000
    events = [{"ts": now_us - ms * 1_000} for ms in (900, 500, 100)]
    frame = msgspec.json.encode({"type": "frame", "f": 7, "events": events, "dropped": 0})
    # Two connections receive the same frame. add() returns the frame's number, or -1 if it has none.
    assert [counts.add(frame), counts.add(frame)] == [7, 7]
    assert counts.add(b'{"type":"key","q":3,"state":{}}') == -1
    assert (counts.frames, counts.bytes) == (3, 2 * len(frame) + 31)  # the "key" frame has 31 bytes
    assert 500 <= counts.age_ms < 900


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_transfer_and_failover_are_measured_on_small_banks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(laptop_bench, "SETTLE_S", 0.2)
    monkeypatch.setattr(laptop_bench, "KILLS", 1)
    report = Report()
    await laptop_bench.measure(report, ["transfer", "failover"], rounds=1, seconds=1.0)
    transfer_row, failover_row = report.rows
    assert transfer_row.value > transfer_row.details["without what idle nodes use"]
    assert 80 <= transfer_row.details["committed"] <= 101
    assert 50 < failover_row.value < 10_000 and failover_row.details["kills"] == 1
    assert all(row.target and row.details["calculation ms"] > 0 for row in report.rows)
