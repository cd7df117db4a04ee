"""Computes the current latency and throughput from the statistics that leaders report periodically."""

from __future__ import annotations

import time
from collections import Counter, deque
from functools import cache
from typing import Any, Final

from bankweb.orchestration.node_connections import connections
from consensus.protocol.types import NodeId
from consensus.trace.events import hist_bound_us

P99_SPAN_S: Final = 2.0
REPLIES_MIN: Final = 50
"""Minimum number of replies needed to compute a 99th percentile."""


class LatencyWatch:
    """Keeps the latency histograms and commit counts of the last few seconds.

    It is a :class:`bankweb.orchestration.node_connections.Listener`.
    """

    def __init__(self) -> None:
        self._intervals: deque[tuple[float, dict[str, int], int]] = deque(maxlen=4_096)
        """One entry per reported interval: arrival time, latency histogram, committed transactions."""

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        now = time.monotonic()
        for event in events:
            if event.get("k") != "agg":  # "agg" events hold a leader's statistics for one interval
                continue
            # Latencies are sampled, so an interval may have none, but its committed transactions count.
            hist, committed = event.get("hist") or {}, (event.get("tx") or {}).get("committed", 0)
            if hist or committed:
                self._intervals.append((now, hist, committed))

    def on_connect(self, node: NodeId) -> None: ...

    def on_disconnect(self, node: NodeId) -> None: ...

    def on_event(self, event: dict[str, Any]) -> None: ...

    def p99_ms(self) -> float | None:
        """The 99th percentile of the last two seconds; None if there were too few answers."""
        since = time.monotonic() - P99_SPAN_S
        counts: Counter[int] = Counter()
        for at, hist, _ in self._intervals:
            if at >= since:
                for bucket, count in hist.items():
                    counts[int(bucket)] += count
        if counts.total() < REPLIES_MIN:
            return None
        # Walk down from the slowest bucket until 1 % of the replies have been passed.
        tail_left = counts.total() / 100
        for slow_bucket in sorted(counts, reverse=True):
            tail_left -= counts[slow_bucket]
            if tail_left <= 0:
                return round(hist_bound_us(slow_bucket) / 1_000, 2)
        return None

    def tps(self, span_s: float = 1.0, until_s: float = 0.0) -> float:
        """Committed per second in the ``span_s`` seconds that ended ``until_s`` ago."""
        until = time.monotonic() - until_s
        counted = sum(committed for at, _, committed in self._intervals if until - span_s <= at < until)
        return round(counted / span_s, 1)


@cache
def watch() -> LatencyWatch:
    """The process-wide :class:`LatencyWatch`; it starts listening on first use."""
    listener = LatencyWatch()
    connections().listeners.append(listener)
    return listener
