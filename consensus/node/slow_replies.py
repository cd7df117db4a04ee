"""Finds slow replies, which are traced even if their transactions are not in the sample."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from typing import Final, NamedTuple

from consensus.protocol.messages.client import Replies, Submit
from consensus.protocol.types import SessionId
from consensus.trace.events import hist_bound_us

SESSIONS_MAX: Final = 1_000
FRAMES_MAX: Final = 64
"""Maximum number of timed frames per session; the oldest are dropped first."""
SAMPLES_MIN: Final = 200
"""Number of latencies that are measured before the 99th percentile is recomputed."""
QUANTILE: Final = 0.99
"""A reply is slow if it is slower than this share of the measured replies."""


class _Frame(NamedTuple):
    """A frame of transactions. Transaction numbers increase from frame to frame, except for retries."""

    last: int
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
        self._sample_count = 0

    def add_sample(self, bucket: int) -> None:
        """Add a measured latency. ``bucket`` comes from :func:`consensus.trace.events.hist_index`."""
        self._histogram[bucket] += 1
        self._sample_count += 1
        if self._sample_count >= SAMPLES_MIN:
            self.threshold_us = self._quantile_us()
            self._histogram.clear()
            self._sample_count = 0

    def _quantile_us(self) -> int:
        slow_samples_left = self._sample_count * (1 - QUANTILE)
        for bucket in sorted(self._histogram, reverse=True):
            slow_samples_left -= self._histogram[bucket]
            if slow_samples_left < 0:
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
        last = message.items[-1].number
        while frames and frames[0].last < message.settled_below:
            frames.popleft()
        # A frame that has only retries keeps the arrival time of the first attempt.
        if not frames or last > frames[-1].last:
            frames.append(_Frame(last, now_us))

    def replied(self, message: Replies, now_us: int) -> list[tuple[int, int]]:
        """Check outgoing replies. Returns (index in the message, latency in µs) for each slow one."""
        frames = self._frames.get(message.session)
        if not frames or not self.threshold_us or now_us - frames[0].arrived_us <= self.threshold_us:
            return []
        slow = []
        last_numbers = [frame.last for frame in frames]
        for index, number in enumerate(message.numbers):
            frame_index = bisect_left(last_numbers, number)
            if (
                frame_index < len(last_numbers)
                and now_us - frames[frame_index].arrived_us > self.threshold_us
            ):
                slow.append((index, now_us - frames[frame_index].arrived_us))
        return slow

    def forget(self) -> None:
        """Drop all measurements. Called when no operator watches at trace level 1 or above any more."""
        self._frames.clear()
        self._histogram.clear()
        self._sample_count = self.threshold_us = 0
