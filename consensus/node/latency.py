"""Measures a leader's latency from request to reply for a sample of transactions, as a histogram."""

import time
from collections import Counter
from typing import Any

from consensus.protocol.messages.client import Refused, Replies, Submit
from consensus.protocol.types import SessionId
from consensus.trace.events import hist_bound_us, hist_index


class Latencies:
    """Measures one transaction at a time on each client connection, which costs almost nothing.

    Once that transaction is answered or refused, the first transaction of the next ``Submit`` is measured.

    Attributes:
        since: the time (``time.monotonic``) at which measuring began.
    """

    def __init__(self) -> None:
        self._pending_by_connection: dict[int, tuple[SessionId, int, int]] = {}
        """The transaction that is being measured, as (session, number within the session, arrival time)."""
        self.buckets: Counter[int] = Counter()
        self.sum_us = 0
        self.since = time.monotonic()

    def submitted(self, connection: int, message: Submit, now_us: int) -> None:
        if connection not in self._pending_by_connection and message.items:
            self._pending_by_connection[connection] = (message.session, message.items[0].number, now_us)

    def replied(self, connection: int, message: Replies, now_us: int) -> int:
        """If ``message`` answers the transaction that is being measured, record its latency.

        Returns the histogram bucket of that latency, or -1 if nothing was recorded.
        """
        pending_tx = self._pending_by_connection.get(connection)
        if pending_tx is None:
            return -1
        session, number, arrived_us = pending_tx
        if session != message.session or number not in message.numbers:
            return -1
        del self._pending_by_connection[connection]
        latency_us = now_us - arrived_us
        bucket = hist_index(latency_us)
        self.buckets[bucket] += 1
        self.sum_us += latency_us
        return bucket

    def refused(self, connection: int, message: Refused) -> None:
        """Stop measuring a transaction if ``message`` refuses it, since another node may answer it."""
        pending_tx = self._pending_by_connection.get(connection)
        if pending_tx is None:
            return
        session, number, _ = pending_tx
        if session == message.session and number in message.numbers:
            del self._pending_by_connection[connection]

    def forget(self, connection: int) -> None:
        self._pending_by_connection.pop(connection, None)

    def figures(self) -> dict[str, Any]:
        """The number of measurements, and their mean and percentiles in milliseconds.

        A percentile is the upper bound of a histogram bucket, so it may be up to 19 % too high.
        """
        count = self.buckets.total()
        figures: dict[str, Any] = {"count": count, "mean": self.sum_us / count / 1e3 if count else None}
        for name, fraction in (("p50", 0.5), ("p95", 0.95), ("p99", 0.99)):
            figures[name] = self._latency_ms_at_rank(fraction * count) if count else None
        return figures

    def _latency_ms_at_rank(self, rank: float) -> float:
        cumulative_count = 0
        for bucket, count in sorted(self.buckets.items()):
            cumulative_count += count
            if cumulative_count >= rank:
                return hist_bound_us(bucket) / 1e3
        raise AssertionError("a rank beyond the count")
