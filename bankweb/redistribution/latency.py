"""Computes the current latency and throughput from the statistics that leaders report periodically."""

from __future__ import annotations

import time
from collections import Counter, deque
from functools import cache
from typing import Any, Final

from bankweb.orchestration.node_connections import Listener, connections
from consensus.protocol.types import NodeId
from consensus.trace.events import hist_bound_us

P99_SPAN_S: Final = 2.0
"""The 99th percentile is computed over this many seconds."""
REPLIES_MIN: Final = 50
"""Minimum number of replies needed to compute a 99th percentile."""


class LatencyWatch(Listener):
    """Keeps the latency histograms and commit counts of the last few seconds."""

    def __init__(self) -> None:
        self._intervals: deque[tuple[float, dict[str, int], int]] = deque(maxlen=4_096)
        """One entry per reported interval: arrival time, latency histogram, committed transactions.

        A histogram maps the number of a bucket, as a string, to a count of replies.
        """

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        now = time.monotonic()
        for event in events:
            # "k" is the kind of event. An "agg" (aggregate) holds a leader's statistics for one interval.
            if event.get("k") != "agg":
                continue
            # Latencies are sampled, so an interval with commits can have an empty histogram.
            histogram = event.get("hist") or {}
            commit_count = (event.get("tx") or {}).get("committed", 0)
            if histogram or commit_count:
                self._intervals.append((now, histogram, commit_count))

    def p99_ms(self) -> float | None:
        """The 99th percentile of the latency in the last two seconds; None if there were too few replies."""
        span_start = time.monotonic() - P99_SPAN_S
        replies_by_bucket: Counter[int] = Counter()
        for arrived_at, histogram, _ in self._intervals:
            if arrived_at >= span_start:
                for bucket, count in histogram.items():
                    replies_by_bucket[int(bucket)] += count
        if replies_by_bucket.total() < REPLIES_MIN:
            return None
        # Walk down from the slowest bucket until 1 % of the replies have been skipped.
        replies_to_skip = replies_by_bucket.total() / 100
        for slow_bucket in sorted(replies_by_bucket, reverse=True):
            replies_to_skip -= replies_by_bucket[slow_bucket]
            if replies_to_skip <= 0:
                return round(hist_bound_us(slow_bucket) / 1_000, 2)
        return None

    def tps(self, span_s: float = 1.0, until_s: float = 0.0) -> float:
        """Commits per second, over a period of ``span_s`` seconds that ended ``until_s`` seconds ago."""
        span_end = time.monotonic() - until_s
        total_commits = sum(
            commit_count
            for arrived_at, _, commit_count in self._intervals
            if span_end - span_s <= arrived_at < span_end
        )
        return round(total_commits / span_s, 1)


@cache
def watch() -> LatencyWatch:
    """The process-wide :class:`LatencyWatch`; it starts listening on first use."""
    listener = LatencyWatch()
    connections().listeners.append(listener)
    return listener
