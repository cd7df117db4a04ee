"""The rows of ``make bench-laptop``, and what they are measured with."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import msgspec
import psutil
import pytest

from consensus.benchmark import processor
from consensus.benchmark.processor import Processes, calculation_ms, ended_children_s
from consensus.cli import laptop_bench
from consensus.cli.harness import Report
from consensus.cli.live_reader import Counts
from consensus.supervisor.temporary_bank import topology_of

WORK = "import sys, time\nwhile time.process_time() < 0.12: pass\nprint(flush=True)\nsys.stdin.read()"


def test_processor_time_counts_what_runs_and_what_has_ended() -> None:
    ended_s = ended_children_s()
    with subprocess.Popen(
        [sys.executable, "-c", WORK, "consensus.node"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        assert child.stdin is not None and child.stdout is not None
        child.stdout.readline()
        processes = Processes.from_process_tree(os.getpid())
        before = processes.nodes()
        assert before.seconds > 0.085  # the system counts in hundredths
        assert (processes.nodes() - before).seconds < 0.05
        assert ended_children_s() == ended_s
    assert ended_children_s() - ended_s > 0.085
    with pytest.raises(psutil.NoSuchProcess):
        processes.nodes()


def test_the_machine_has_a_speed() -> None:
    assert 0.1 < calculation_ms() < 10_000


def test_the_age_of_events_counts_for_each_connection() -> None:
    counts = Counts()
    now_us = time.time_ns() // 1_000
    events = [{"ts": now_us - ms * 1_000} for ms in (900, 500, 100)]
    frame = msgspec.json.encode({"type": "frame", "f": 7, "events": events, "dropped": 0})
    assert [counts.add(frame), counts.add(frame)] == [7, 7]
    assert counts.add(b'{"type":"key","q":3,"state":{}}') == -1
    assert (counts.frames, counts.bytes) == (3, 2 * len(frame) + 31)
    assert 500 <= counts.age_ms < 900


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_rows_of_small_banks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(laptop_bench, "SETTLE_S", 0.2)
    monkeypatch.setattr(laptop_bench, "KILLS", 1)
    # One kill needs one cluster, and one calculation gives a speed.
    monkeypatch.setattr(laptop_bench, "_nine_nodes", lambda: topology_of(1, 3, 90, 10))
    monkeypatch.setattr(processor, "_REPETITIONS", 1)
    report = Report()
    await laptop_bench.measure(report, ["transfer", "failover"], rounds=1, seconds=1.0)
    transfer, failover = report.rows
    assert transfer.value > transfer.details["without what idle nodes use"]
    assert 80 <= transfer.details["committed"] <= 101
    assert 50 < failover.value < 10_000 and failover.details["kills"] == 1
    assert all(row.target and row.details["calculation ms"] > 0 for row in report.rows)
