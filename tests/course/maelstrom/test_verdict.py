"""When a lack of progress is the node's fault, and when the machine's."""

import asyncio
import os
import random
import subprocess
import sys
import time
from pathlib import Path

import pytest

from consensus.course.judge.remarks import Remarks
from consensus.course.maelstrom.clients import Load, Miss
from consensus.course.maelstrom.operations import Findings, Operation
from consensus.course.maelstrom.verdict import LostTime, Progress
from consensus.course.maelstrom.workloads.simple import Echo
from tests.waiting import until

S = 10**9
CALM, STARVED = (0, 10 * S), (10 * S, 20 * S)


def progress_of(findings: Findings) -> Progress:
    lost_time = LostTime(lambda: 0)
    lost_time.add(10 * S, 1 * S)
    lost_time.add(20 * S, 9 * S)
    return Progress(findings, lost_time)


def outcome(findings: Findings) -> list[str]:
    return [*findings.counts, *("slow" if "too slow" in doubt else "doubt" for doubt in findings.doubts)]


@pytest.mark.parametrize(
    ("made", "load_period", "recovery_period", "expected"),
    [
        (600, STARVED, CALM, ["lost_value"]),  # a busy machine that carried the load
        (100, CALM, CALM, ["lost_value"]),  # a slow node
        (100, STARVED, CALM, ["slow"]),
        (600, CALM, STARVED, ["slow"]),
    ],
)
def test_value_is_lost_only_if_the_nodes_had_their_time(
    made: int, load_period: tuple[int, int], recovery_period: tuple[int, int], expected: list[str]
) -> None:
    findings, final = Findings(), Findings()
    final.add("lost_value", "")
    progress = progress_of(findings)
    progress.check_load(made, 600, *load_period)
    progress.check_convergence(final, *recovery_period)
    assert outcome(findings) == expected


@pytest.mark.parametrize(
    ("successes", "misses", "required_share", "expected"),
    [
        (0, [(10, CALM)], None, ["no_success"]),
        (0, [(10, STARVED)], None, ["no_success"]),  # a refusal is no timeout
        (0, [(None, CALM)], None, ["no_success"]),
        (0, [(None, STARVED)], None, ["slow"]),
        (0, [(22, CALM)] * 3, None, ["doubt"]),  # a few unlucky compare-and-sets
        (0, [(22, CALM)] * 30, None, ["no_success"]),
        (1, [(10, CALM)] * 30, None, []),
        (7, [(None, CALM)] * 18, 0.28, []),
        (9, [(None, CALM), (None, STARVED)], 1.0, ["unavailable"]),
        (9, [(11, STARVED), (None, STARVED)], 1.0, ["slow"]),
    ],
)
def test_requests_must_succeed_unless_the_machine_kept_them_from_it(
    successes: int, misses: list, required_share: float | None, expected: list[str]
) -> None:
    """A miss is an error code, or None for a timeout, with the period in which it happened."""
    load = Load(Echo(random.Random(), 1), random.Random(), lambda: 0, Remarks())
    load.counts = {"write": {"ok": successes}} | ({} if required_share else {"read": {"ok": 9}})
    for code, period in misses:
        operation = Operation("c1", "n0", {"type": "write"}, period[0])
        if code is not None:
            operation.record_answer({"type": "error", "code": code}, period[1])
        load.misses.append(Miss(operation, *period))
    findings = Findings()
    progress_of(findings).check_successes(load, load.misses, required_share)
    assert outcome(findings) == expected


async def test_time_in_which_this_process_stood_still_is_lost() -> None:
    now_ns = 0
    lost_time = LostTime(lambda: now_ns)
    task = asyncio.create_task(lost_time.measure(list))
    await asyncio.sleep(0)
    now_ns = 1_000 * S
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert lost_time.was_too_slow(0, now_ns)


@pytest.mark.process
@pytest.mark.skipif(not Path("/proc/self/schedstat").exists(), reason="only Linux counts these waits")
async def test_wait_of_a_node_for_a_processor_is_lost() -> None:
    """The node's three children share one processor. What this process loses itself is subtracted."""
    spinners = (
        f"import os\nos.sched_setaffinity(0, [{min(os.sched_getaffinity(0))}])\nparent = os.getpid()\n"
        "for _ in range(3):\n"
        "    if not os.fork():\n"
        "        while os.getppid() == parent: pass\n"
        "        os._exit(0)\n"
        "os.read(0, 1)"
    )
    with subprocess.Popen([sys.executable, "-IS", "-c", spinners], stdin=subprocess.PIPE) as node:
        begin_ns = time.monotonic_ns()

        def clock_ns() -> int:
            return time.monotonic_ns() - begin_ns

        with_node, alone = LostTime(clock_ns), LostTime(clock_ns)
        tasks = [
            asyncio.create_task(with_node.measure(lambda: [node.pid])),
            asyncio.create_task(alone.measure(list)),
        ]
        try:
            await until(lambda: with_node._totals_ns[-1] - alone._totals_ns[-1] > S, "a second more is lost")
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
