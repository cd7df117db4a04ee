"""Finds slow replies, so that a node can trace them.

Normally a node traces only a sample of its transactions. Slow replies are traced in addition to that sample.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from typing import Final, NamedTuple

from consensus.protocol.messages.client import Replies, Submit
from consensus.protocol.types import SessionId
from consensus.trace.events import hist_bound_us

SESSIONS_MAX: Final = 1_000
"""Maximum number of client sessions whose frames are timed; the oldest are dropped first."""
FRAMES_MAX: Final = 64
"""Maximum number of timed frames per session; the oldest are dropped first."""
SAMPLES_MIN: Final = 200
"""Number of latencies that are measured before the 99th percentile is recomputed."""
QUANTILE: Final = 0.99
"""A reply is slow if it is slower than this share of the measured replies."""


class _Frame(NamedTuple):
    """The arrival of one ``Submit`` message, which carries several transactions of a session.

    Transaction numbers increase from frame to frame, except for retries.
    """

    last_number: int
    """The highest transaction number in the frame."""
    arrived_us: int


class SlowReplies:
    """Finds replies that are slower than 99 % of the measured ones.

    It stores one arrival time per frame, not per transaction.
    """

    def __init__(self) -> None:
        self._frames: dict[SessionId, deque[_Frame]] = {}
        self.threshold_us = 0
        """The latency above which a reply is slow; 0 until enough latencies were measured."""
        self._histogram: Counter[int] = Counter()
        self._latency_count = 0

    def add_sample(self, bucket: int) -> None:
        """Add a measured latency. ``bucket`` is its histogram bucket, from ``trace.events.hist_index``."""
        self._histogram[bucket] += 1
        self._latency_count += 1
        if self._latency_count >= SAMPLES_MIN:
            self.threshold_us = self._quantile_us()
            self._histogram.clear()
            self._latency_count = 0

    def _quantile_us(self) -> int:
        """The upper bound of the histogram bucket that contains the 99th percentile."""
        slow_latencies_left = self._latency_count * (1 - QUANTILE)
        for bucket in sorted(self._histogram, reverse=True):
            slow_latencies_left -= self._histogram[bucket]
            if slow_latencies_left < 0:
                return int(hist_bound_us(bucket))
        raise AssertionError("the histogram has fewer samples than were counted")

    def submitted(self, message: Submit, now_us: int) -> None:
        """Record the arrival time of a frame of transactions."""
        if not message.items:
            return
        frames = self._frames.get(message.session)
        if frames is None:
            if len(self._frames) >= SESSIONS_MAX:
                del self._frames[next(iter(self._frames))]  # the oldest session
            frames = self._frames[message.session] = deque(maxlen=FRAMES_MAX)
        last_number = message.items[-1].number
        # The client already has the outcome of every number below ``settled_below``.
        while frames and frames[0].last_number < message.settled_below:
            frames.popleft()
        # A frame with only retries is not stored, so retries are timed from their first attempt.
        if not frames or last_number > frames[-1].last_number:
            frames.append(_Frame(last_number, now_us))

    def replied(self, message: Replies, now_us: int) -> list[tuple[int, int]]:
        """Check outgoing replies. Returns (index in the message, latency in µs) for each slow one."""
        frames = self._frames.get(message.session)
        if not frames or not self.threshold_us:
            return []
        if now_us - frames[0].arrived_us <= self.threshold_us:  # even the oldest frame is recent
            return []
        slow_replies = []
        last_numbers = [frame.last_number for frame in frames]
        for index, number in enumerate(message.numbers):
            frame_index = bisect_left(last_numbers, number)
            if frame_index < len(last_numbers):
                latency_us = now_us - frames[frame_index].arrived_us
                if latency_us > self.threshold_us:
                    slow_replies.append((index, latency_us))
        return slow_replies

    def forget(self) -> None:
        """Drop all measurements. Called when slow replies are no longer traced."""
        self._frames.clear()
        self._histogram.clear()
        self._latency_count = self.threshold_us = 0
