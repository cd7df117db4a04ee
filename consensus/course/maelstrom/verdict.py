"""Gives the verdict on a finished Maelstrom run: ok, failed, or none.

A safety violation, such as a duplicate id or a cycle of transactions, fails the run on any machine. But a
missing value or an unanswered request may be due to an overloaded machine. If the machine was too slow at the
time, such a finding is reported only as a *doubt*, and the run gets no verdict.
"""

import asyncio
import contextlib
import os
import time
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec

from consensus.course.maelstrom.clients import Load, Miss
from consensus.course.maelstrom.operations import Findings
from consensus.verification.checker.verdict import Anomaly

REQUEST_SHARE_MIN: Final = 0.25
"""On an overloaded machine, the share of the planned requests that a run must send to get a verdict."""
UNAVAILABLE: Final = 11
"""Maelstrom's error code for "temporarily unavailable".

Of the errors that say that a request had no effect, it is the only one that a slow machine can excuse.
"""
DATA_ERRORS: Final = (20, 22, 30)
"""Maelstrom's error codes for a missing key, a failed compare-and-set, and a conflict of transactions.

A correct node gives these errors too, depending on the data.
"""
UNLUCKY_MAX: Final = 20
"""The most requests of one type that may all fail with one of ``DATA_ERRORS`` by mere chance.

If no more were sent and none succeeded, the run gets no verdict instead of failing.
"""

LOST_SHARE_MAX: Final = 0.5
"""The machine counts as overloaded in a period if it stalled the run for more than this share of the time."""
TICK_NS: Final = 50_000_000
SAMPLE_NS: Final = 250_000_000
SAMPLE_COST_FACTOR: Final = 50
"""The pause between measurements of the machine's load is at least this many times the CPU time of one.

Measuring nodes with many threads takes long, and would otherwise slow the run down.
"""


class LostTime:
    """Measures how long an overloaded machine has kept the run from making progress.

    It adds up two delays: that of this process, which runs the network and the clients, and that of the node
    which waited longest for a processor. A node that sleeps or waits for a message is not delayed in this
    sense. Only Linux reports the nodes' waits. This process's own delay is seen on any system, from its late
    timers.
    """

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._times_ns = [0]
        self._totals_ns = [0]
        self._waits_by_thread: dict[str, int] = {}

    def add(self, until_ns: int, lost_ns: int) -> None:
        self._times_ns.append(until_ns)
        self._totals_ns.append(self._totals_ns[-1] + lost_ns)

    def share(self, begin_ns: int, end_ns: int) -> float:
        begin_ns = max(0, begin_ns)
        return min(1.0, (self._total_at(end_ns) - self._total_at(begin_ns)) / max(1, end_ns - begin_ns))

    def was_too_slow(self, begin_ns: int, end_ns: int) -> bool:
        return self.share(begin_ns, end_ns) > LOST_SHARE_MAX

    def _total_at(self, at_ns: int) -> float:
        after = bisect_left(self._times_ns, at_ns, lo=1)
        if after == len(self._times_ns):
            return self._totals_ns[-1]
        begin_ns, end_ns = self._times_ns[after - 1 : after + 1]
        low_ns, high_ns = self._totals_ns[after - 1 : after + 1]
        return low_ns + (high_ns - low_ns) * (at_ns - begin_ns) / max(1, end_ns - begin_ns)

    async def measure(self, node_pids: Callable[[], Iterable[int]]) -> None:
        """Take samples until cancelled."""
        own_thread = f"/proc/{os.getpid()}/task/{os.getpid()}"
        self._new_waits_ns([own_thread])
        self.add(self._clock_ns(), 0)
        pause_ns = SAMPLE_NS
        while True:
            late_ns = 0
            try:
                while (now_ns := self._clock_ns()) < self._times_ns[-1] + pause_ns:
                    try:
                        await asyncio.sleep(TICK_NS / 1e9)
                    finally:
                        late_ns += max(0, self._clock_ns() - now_ns - TICK_NS)
            finally:  # also when cancelled, because the last moments of a run decide its verdict
                now_ns, cpu_ns = self._clock_ns(), time.thread_time_ns()
                own_ns = max([late_ns, *self._new_waits_ns([own_thread])])
                period_ns = now_ns - self._times_ns[-1]
                node_ns = max((self._node_wait_ns(pid, period_ns) for pid in node_pids()), default=0)
                self.add(now_ns, own_ns + node_ns)
                pause_ns = max(SAMPLE_NS, SAMPLE_COST_FACTOR * (time.thread_time_ns() - cpu_ns))

    def _node_wait_ns(self, pid: int, period_ns: int) -> int:
        waits_ns = self._new_waits_ns(_threads(pid))
        # Threads that wait side by side lose the period only once. A single wait is reported when it ends,
        # so it may be longer than the period.
        return min(sum(waits_ns), max([period_ns, *waits_ns]))

    def _new_waits_ns(self, threads: Iterable[str]) -> list[int]:
        """How long each thread has waited for a processor since it was last asked about."""
        waits_ns = []
        for thread in threads:
            with contextlib.suppress(OSError):  # the thread has ended, or this is not Linux
                total_ns = int(Path(thread, "schedstat").read_bytes().split()[1])
                waits_ns.append(max(0, total_ns - self._waits_by_thread.get(thread, 0)))
                self._waits_by_thread[thread] = total_ns
        return waits_ns


def _threads(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            yield str(thread)
            with contextlib.suppress(OSError):
                for child in (thread / "children").read_bytes().split():
                    yield from _threads(int(child))


class Result(msgspec.Struct):
    """The outcome of a run.

    Attributes:
        failure: the rule of the protocol that a node broke, which stopped the run; "" if there is none.
        found: number of anomalies by kind. ``anomalies`` holds only the first few of each kind.
        counts: number of requests by type and outcome (``ok``, ``fail``, or ``info`` for unknown).
        figures: statistics for the report, as label → formatted value.
        doubts: why the run cannot pass even if it shows no violation.
        latencies_ms: quantiles of the time to a successful answer, by type of request. Under ``stable``,
            of the time until every read of a set returned a value.
        messages: those ``between_nodes`` and ``to_services``, and Maelstrom's ``msgs_per_op`` of servers.
    """

    workload: str
    nodes: int
    failure: str = ""
    anomalies: list[Anomaly] = []
    found: dict[str, int] = {}
    counts: dict[str, dict[str, int]] = {}
    figures: dict[str, str] = {}
    remarks: list[str] = []
    doubts: list[str] = []
    latencies_ms: dict[str, dict[str, float]] = {}
    messages: dict[str, float] = {}

    @property
    def verdict(self) -> Literal["ok", "failed", "unknown"]:
        if self.failure or self.anomalies:
            return "failed"
        return "unknown" if self.doubts else "ok"

    @property
    def ok(self) -> bool:
        return self.verdict == "ok"

    def total(self) -> int:
        return sum(sum(count_by_outcome.values()) for count_by_outcome in self.counts.values())


class Progress:
    """Judges whether the nodes made progress.

    A lack of progress is added to ``findings`` as an anomaly or, if the machine was too slow, only as a
    doubt.
    """

    def __init__(self, findings: Findings, lost_time: LostTime) -> None:
        self._findings = findings
        self._lost_time = lost_time
        self._was_load_too_slow = False

    def check_load(self, made: int, planned: float, begin_ns: int, end_ns: int) -> None:
        """Check whether the clients ``made`` enough of the ``planned`` requests. Call this check first.

        If a slow machine kept them from it, the later checks report their findings on progress only as
        doubts.
        """
        if made < REQUEST_SHARE_MIN * planned and self._lost_time.was_too_slow(begin_ns, end_ns):
            self._was_load_too_slow = True
            self.withhold(f"only {made:,} of about {planned:,.0f} requests were made", begin_ns, end_ns)
        elif not made:
            self._findings.doubts.append("no request was made; raise --rate or --time-limit")

    def check_convergence(self, final: Findings, begin_ns: int, end_ns: int) -> None:
        """Report the anomalies of the final reads, ``final``, unless the machine was too slow.

        The period from ``begin_ns`` to ``end_ns`` is the time that the nodes had to converge.
        """
        if not final.anomalies or self._was_load_too_slow:
            return
        if self._lost_time.was_too_slow(begin_ns, end_ns):
            self.withhold("the nodes had not converged at the final reads", begin_ns, end_ns)
        else:
            self._findings.merge(final)

    def check_successes(self, load: Load, misses: Sequence[Miss], required_share: float | None) -> None:
        """Check that each type of request has succeeded, and that ``required_share`` of all requests have.

        ``misses`` are the unsuccessful requests to nodes that were neither killed nor paused.
        """
        for kind, count_by_outcome in load.counts.items():
            if not count_by_outcome["ok"]:
                self._report_no_success(kind, [miss for miss in misses if miss.operation.kind == kind])
        successes = sum(count_by_outcome["ok"] for count_by_outcome in load.counts.values())
        total = successes + len(misses)
        if required_share is None or not total or successes / total >= required_share:
            return
        text = f"{successes:,} of {total:,} requests succeeded; at least {required_share:.1%} should have"
        unexcused = [miss for miss in misses if not self._is_excused(miss)]
        if (total - len(unexcused)) / total < required_share:
            self._findings.add("unavailable", text, unexcused[0].operation)
        else:
            self._withhold_misses(text, misses)

    def _report_no_success(self, kind: str, misses: Sequence[Miss]) -> None:
        text = f"no {kind} succeeded"
        if any(map(self._is_excused, misses)):
            self._withhold_misses(text, misses)
        elif len(misses) <= UNLUCKY_MAX and all(
            miss.operation.reply.get("code") in DATA_ERRORS for miss in misses
        ):
            self._findings.doubts.append(f"{text}, but too few were tried; raise --rate or --time-limit")
        else:
            self._findings.add("no_success", f"{text}, of {len(misses):,}", misses[0].operation)

    def _is_excused(self, miss: Miss) -> bool:
        operation = miss.operation
        if operation.outcome == "fail" and operation.reply["code"] != UNAVAILABLE:
            return False
        return self._was_load_too_slow or self._lost_time.was_too_slow(miss.since_ns, miss.until_ns)

    def _withhold_misses(self, text: str, misses: Sequence[Miss]) -> None:
        if not self._was_load_too_slow:  # which has been said already
            miss = next(filter(self._is_excused, misses))
            self.withhold(text, miss.since_ns, miss.until_ns)

    def withhold(self, text: str, begin_ns: int, end_ns: int) -> None:
        """Report ``text`` as a doubt, which does not fail the run, because the machine was too slow then."""
        share = self._lost_time.share(begin_ns, end_ns)
        self._findings.doubts.append(
            f"the machine was too slow: from {max(0, begin_ns) / 1e9:.1f} s to {end_ns / 1e9:.1f} s, the run "
            f"waited for a processor {share:.0%} of the time. Stop other programs, or lower --rate or "
            f"--node-count. What it showed: {text}"
        )
