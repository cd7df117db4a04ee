"""Measures a leader's latency from request to reply for a sample of transactions, as a histogram."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any

from consensus.protocol.messages.client import Refused, Replies, Submit
from consensus.protocol.types import SessionId
from consensus.trace.events import hist_bound_us, hist_index


class Latencies:
    """Measures one transaction per connection at a time, which costs almost nothing.

    Once the measured transaction is answered or refused, the first transaction of the next frame is measured.
    """

    def __init__(self) -> None:
        self._measured: dict[int, tuple[SessionId, int, int]] = {}
        """By connection: the session, number and arrival time of the transaction being measured."""
        self.buckets: Counter[int] = Counter()
        self.sum_us = 0
        self.since = time.monotonic()

    def submitted(self, connection: int, message: Submit, now_us: int) -> None:
        """Start to measure the first transaction of ``message``, unless one is being measured already."""
        if connection not in self._measured and message.items:
            self._measured[connection] = (message.session, message.items[0].number, now_us)

    def replied(self, connection: int, message: Replies, now_us: int) -> int:
        """Return the histogram bucket of the measured transaction if these replies answer it, else -1."""
        measured = self._measured.get(connection)
        if measured is None:
            return -1
        session, number, arrived_us = measured
        if session != message.session or number not in message.numbers:
            return -1
        del self._measured[connection]
        latency_us = now_us - arrived_us
        bucket = hist_index(latency_us)
        self.buckets[bucket] += 1
        self.sum_us += latency_us
        return bucket

    def refused(self, connection: int, message: Refused) -> None:
        """Stop measuring a transaction that is being refused, since another node may answer it."""
        measured = self._measured.get(connection)
        if measured is None:
            return
        session, number, _ = measured
        if session == message.session and number in message.numbers:
            del self._measured[connection]

    def forget(self, connection: int) -> None:
        """Drop the measurement of a connection that has closed."""
        self._measured.pop(connection, None)

    def figures(self) -> dict[str, Any]:
        """The number of measurements, and their mean and percentiles in milliseconds.

        A percentile is the upper bound of a histogram bucket, so it may be up to 19 % too high.
        """
        count = self.buckets.total()
        figures: dict[str, Any] = {"count": count, "mean": self.sum_us / count / 1e3 if count else None}
        for name, share in (("p50", 0.5), ("p95", 0.95), ("p99", 0.99)):
            figures[name] = self._percentile(share * count) if count else None
        return figures

    def _percentile(self, rank: float) -> float:
        total = 0
        for bucket, count in sorted(self.buckets.items()):
            total += count
            if total >= rank:
                return hist_bound_us(bucket) / 1e3
        raise AssertionError("a rank beyond the count")
