"""Computes the current latency and throughput from the statistics that leaders report periodically."""

import time
from collections import Counter, deque
from collections.abc import Mapping
from functools import cache
from typing import Any, Final, NamedTuple

from bankweb.orchestration.node_connections import IDLE_HZ, Listener, connections
from consensus.protocol.types import NodeId
from consensus.trace.events import hist_bound_us

P99_SPAN_S: Final = 2.0
"""The 99th percentile is computed over this many seconds."""
REPLIES_MIN: Final = 50
"""Minimum number of replies needed to compute a 99th percentile."""


def quantile[Number: (int, float)](counts: Mapping[Number, int], share: float) -> Number:
    """The least value that ``share`` of all occurrences do not exceed. ``counts`` is a histogram."""
    left = share * sum(counts.values())
    for value in sorted(counts):
        left -= counts[value]
        if left <= 0:
            return value
    raise ValueError("nothing was counted")


def latency_ms(replies_by_bucket: Mapping[int, int], share: float) -> float:
    return round(hist_bound_us(quantile(replies_by_bucket, share)) / 1_000, 2)


def p99_ms_of(replies_by_bucket: Mapping[int, int]) -> float | None:
    return latency_ms(replies_by_bucket, 0.99) if sum(replies_by_bucket.values()) >= REPLIES_MIN else None


class _Interval(NamedTuple):
    """The latencies and commits in one report of a node.

    They happened between the arrival of its previous report (``since``) and of this one (``arrived_at``).
    """

    node: NodeId
    since: float
    arrived_at: float
    histogram: dict[str, int]
    commits: int

    def commits_within(self, start: float, end: float) -> float:
        if start <= self.since and self.arrived_at <= end:
            return self.commits
        overlap_s = min(end, self.arrived_at) - max(start, self.since)
        return self.commits * overlap_s / (self.arrived_at - self.since) if overlap_s > 0 else 0.0


class LatencyWatch(Listener):
    """Keeps the latency histograms and commit counts of the last few seconds."""

    def __init__(self) -> None:
        self._intervals: deque[_Interval] = deque(maxlen=4_096)
        self._reported_at: dict[NodeId, float] = {}

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        now = time.monotonic()
        since, self._reported_at[node] = self._reported_at.get(node, now), now
        for event in events:
            # "k" is the kind of event. An "agg" (aggregate) holds a leader's statistics for one interval.
            if event.get("k") != "agg":
                continue
            # Latencies are sampled, so an interval with commits can have an empty histogram.
            histogram = event.get("hist") or {}
            commit_count = (event.get("tx") or {}).get("committed", 0)
            if histogram or commit_count:
                self._intervals.append(_Interval(node, since, now, histogram, commit_count))

    def p99_ms(self) -> float | None:
        """The 99th percentile of the latency in the last two seconds; None if there were too few replies."""
        span_start = time.monotonic() - P99_SPAN_S
        replies_by_bucket: Counter[int] = Counter()
        for interval in self._intervals:
            if interval.arrived_at >= span_start:
                for bucket, count in interval.histogram.items():
                    replies_by_bucket[int(bucket)] += count
        return p99_ms_of(replies_by_bucket)

    def tps(self, span_s: float = 1.0, until_s: float = 0.0) -> float:
        """Commits per second, over a period of ``span_s`` seconds that ended ``until_s`` seconds ago.

        Nodes report at varying intervals, and the time since a node's last report would count as idle. So
        each node's period is measured back from its last report, unless its next report is overdue.
        """
        overdue_at = time.monotonic() - 1 / IDLE_HZ
        ends = {node: max(at, overdue_at) - until_s for node, at in self._reported_at.items()}
        total_commits = 0.0
        for interval in reversed(self._intervals):
            if interval.arrived_at < overdue_at - until_s - span_s:
                break
            total_commits += interval.commits_within(ends[interval.node] - span_s, ends[interval.node])
        return round(total_commits / span_s, 1)


@cache
def watch() -> LatencyWatch:
    """The process-wide :class:`LatencyWatch`; it starts listening on first use."""
    listener = LatencyWatch()
    connections().listeners.append(listener)
    return listener
