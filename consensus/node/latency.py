"""A leader's latency from request to reply, as a histogram of a sample."""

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
        self._followed: dict[int, tuple[SessionId, int, int]] = {}
        self.buckets: Counter[int] = Counter()
        self.sum_us = 0
        self.since = time.monotonic()

    def submitted(self, connection: int, message: Submit, now_us: int) -> None:
        """A frame of transactions arrived."""
        if connection not in self._followed and message.items:
            self._followed[connection] = (message.session, message.items[0].number, now_us)

    def replied(self, connection: int, message: Replies, now_us: int) -> int:
        """Handle outgoing replies. Returns the measured transaction's bucket if it is included, else -1."""
        followed = self._followed.get(connection)
        if followed is None or followed[0] != message.session or followed[1] not in message.numbers:
            return -1
        del self._followed[connection]
        took = now_us - followed[2]
        bucket = hist_index(took)
        self.buckets[bucket] += 1
        self.sum_us += took
        return bucket

    def refused(self, connection: int, message: Refused) -> None:
        """Stop measuring a transaction that is being refused, since another node may answer it."""
        followed = self._followed.get(connection)
        if followed is not None and followed[0] == message.session and followed[1] in message.numbers:
            del self._followed[connection]

    def forget(self, connection: int) -> None:
        """The connection has ended."""
        self._followed.pop(connection, None)

    def figures(self) -> dict[str, Any]:
        """The number of measurements, their mean and percentiles in ms (percentiles up to 19 % too high)."""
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
