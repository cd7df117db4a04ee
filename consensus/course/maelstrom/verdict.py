"""Decides a finished Maelstrom run: ok, failed, or no verdict.

A duplicate id or a cycle of transactions is wrong at any speed. A value that has not arrived, or a request
that got no answer, is wrong only if the nodes had their time. Findings of the second sort are withheld if the
machine was too slow while they were due.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from consensus.course.maelstrom.clients import Load, Miss
from consensus.course.maelstrom.machine import LostTime
from consensus.course.maelstrom.operations import Findings
from consensus.verification.checker.verdict import Anomaly

REQUEST_SHARE_MIN: Final = 0.25
"""A machine that was too slow for this share of the planned requests has not run the test."""
UNAVAILABLE: Final = 11
"""The one definite error that a correct node gives because others are slow."""
DATA_ERRORS: Final = (20, 22, 30)
"""No such key, another value, a conflict: errors that a correct node must give to an unlucky request."""
UNLUCKY_MAX: Final = 20
"""Up to this many requests of a type may all get one of ``DATA_ERRORS`` by chance."""


class Result(msgspec.Struct):
    """The outcome of a run.

    Attributes:
        failure: the rule of the protocol that a node broke, which stopped the run; "" if there is none.
        found: number of anomalies by kind. ``anomalies`` holds only the first few of each kind.
        counts: number of requests by type and outcome (``ok``, ``fail``, or ``info`` for unknown).
        figures: statistics for the report, as label → formatted value.
        remarks: observations that are not violations.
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

    def total(self, outcome: str = "") -> int:
        return sum(
            count
            for count_by_outcome in self.counts.values()
            for counted_outcome, count in count_by_outcome.items()
            if not outcome or counted_outcome == outcome
        )


class Progress:
    """Judges whether the nodes made progress, and adds to ``findings`` either an anomaly or a doubt."""

    def __init__(self, findings: Findings, lost_time: LostTime) -> None:
        self._findings = findings
        self._lost_time = lost_time
        self._was_load_too_slow = False

    def check_load(self, made: int, planned: float, begin_ns: int, end_ns: int) -> None:
        """Call this first: if the machine could not carry the load, nothing that depends on time counts."""
        if made < REQUEST_SHARE_MIN * planned and self._lost_time.was_too_slow(begin_ns, end_ns):
            self._was_load_too_slow = True
            self.withhold(f"only {made:,} of about {planned:,.0f} requests were made", begin_ns, end_ns)
        elif not made:
            self._findings.doubts.append("no request was made; raise --rate or --time-limit")

    def check_convergence(self, final: Findings, begin_ns: int, end_ns: int) -> None:
        """``final`` holds what the final reads show. The period is the one that the nodes had to converge."""
        if not final.anomalies or self._was_load_too_slow:
            return
        if self._lost_time.was_too_slow(begin_ns, end_ns):
            self.withhold("the nodes had not converged at the final reads", begin_ns, end_ns)
        else:
            self._findings.merge(final)

    def check_successes(self, load: Load, misses: Sequence[Miss], required_share: float | None) -> None:
        """Each type of request must succeed once, and ``required_share`` of all requests.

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
        """Report ``text`` as the doing of the machine, which was too slow in the period."""
        share = self._lost_time.share(begin_ns, end_ns)
        self._findings.doubts.append(
            f"the machine was too slow: from {max(0, begin_ns) / 1e9:.1f} s to {end_ns / 1e9:.1f} s, the run "
            f"waited for a processor {share:.0%} of the time. Stop other programs, or lower --rate or "
            f"--node-count. What it showed: {text}"
        )
