"""Records a node's replies to traced transactions, and its slowest replies to the others."""

from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from zlib import crc32

from cachetools import FIFOCache

from consensus.node.clock import read_us
from consensus.node.sampling import SAMPLE_LEVEL, ClassLimits, Sampler, is_kept, level_of
from consensus.protocol.messages.client import Refusal, Refused, Replies, Status, Submit, reason_name
from consensus.protocol.types import SessionId, TxId
from consensus.trace.events import hist_bound_us

SUBMITTED_MAX: Final = 1_000
"""Maximum number of traced transactions that are waiting for a reply."""
SESSIONS_MAX: Final = 1_000
"""For how many sessions the arrival times of ``Submit`` messages are kept; the oldest are dropped first."""
FRAMES_MAX: Final = 64
"""For how many ``Submit`` messages of a session the arrival time is kept; the oldest are dropped first."""
SAMPLES_MIN: Final = 200
"""How many further latencies are measured before the threshold for slow replies is computed anew."""
QUANTILE: Final = 0.99
"""A reply is slow if it is slower than this share of the measured replies."""
TURNED_AWAY_MAX: Final = 4_000
"""The most transactions that are reported per time window for each reason in ``_MOVE_REFUSALS``."""
_MOVE_REFUSALS: Final = (Refusal.MIGRATING, Refusal.WRONG_OWNER)


class ReplyTrace:
    """Records slow replies, replies to traced transactions, and refusals caused by a migrating account.

    Args:
        class_limits: rate limits for two classes of events that are recorded in addition to the sample:
            slow replies ("late") and refusals ("moving").
        note: records an event, given its kind, the minimum watcher level, and its fields.
        drop: counts an event that a rate limit has suppressed, given the event's minimum level.
    """

    def __init__(
        self,
        sampler: Sampler,
        class_limits: ClassLimits,
        note: Callable[[str, int, Mapping[str, Any]], int],
        drop: Callable[[int], None],
    ) -> None:
        self.level = -1
        self.slow = SlowReplies()
        self._sampler = sampler
        self._class_limits = class_limits
        self._record_event = note
        self._count_dropped = drop
        self._arrivals_by_session: dict[SessionId, dict[int, int]] = {}
        """Arrival times of the traced transactions that await a reply, by session and transaction number."""
        self._arrival_count = 0
        self.turned_away: dict[str, set[int]] = {}
        """The transactions that were refused in this telemetry window because of a migration, by reason.

        Each is stored as a checksum, so that it can be counted once. Counting the refusals would give too
        high a number, since a client resends a refused transaction many times, also to other clusters.
        """

    def take_turned_away(self) -> dict[str, list[int]] | None:
        turned_away, self.turned_away = self.turned_away, {}
        return {reason: list(checksums) for reason, checksums in turned_away.items()} or None

    @property
    def looks_for_slow(self) -> bool:
        return self.level >= SAMPLE_LEVEL and not self._sampler.is_thin and not self._sampler.includes_all()

    def expect(self, tx: TxId) -> None:
        """Store the arrival time of the traced transaction ``tx``, so that its reply is recorded."""
        if self._arrival_count >= SUBMITTED_MAX:
            # Evict the oldest session. Its transactions were probably refused, or answered by another node.
            oldest_session = next(iter(self._arrivals_by_session))
            self._arrival_count -= len(self._arrivals_by_session.pop(oldest_session))
        arrivals_by_number = self._arrivals_by_session.setdefault(tx.session, {})
        if tx.number not in arrivals_by_number:
            arrivals_by_number[tx.number] = read_us()
            self._arrival_count += 1

    def submitted(self, message: Submit, now_us: int) -> None:
        """Store the arrival time of a client's transactions, so that slow replies can be detected."""
        if self.looks_for_slow:
            self.slow.submitted(message, now_us)

    def replied(self, message: Replies, now_us: int) -> None:
        """Record outgoing replies that are slow or belong to traced transactions."""
        arrivals_by_number = self._arrivals_by_session.get(message.session)
        if self.looks_for_slow:
            for index, latency_us in self.slow.replied(message, now_us):
                if arrivals_by_number is not None and message.numbers[index] in arrivals_by_number:
                    continue  # it is traced anyway, and recorded below
                if self._class_limits.admits("late"):
                    self._record_reply(message, index, latency_us)
                else:
                    self._count_dropped(SAMPLE_LEVEL)
        if arrivals_by_number is None or arrivals_by_number.keys().isdisjoint(message.numbers):
            return
        for index, number in enumerate(message.numbers):
            arrived_us = arrivals_by_number.pop(number, None)
            if arrived_us is not None:
                self._arrival_count -= 1
                self._record_reply(message, index, now_us - arrived_us)
        if not arrivals_by_number:
            del self._arrivals_by_session[message.session]

    def _record_reply(self, message: Replies, index: int, latency_us: int) -> None:
        tx = str(TxId(message.session, message.numbers[index]))
        outcome = message.outcomes[index]
        is_aborted = outcome.status != Status.COMMITTED
        fields = {
            "tx": tx,
            "outcome": "aborted" if is_aborted else "committed",
            "why": reason_name(outcome.status) if is_aborted else None,
            "ms": round(latency_us / 1e3, 3),
            "s": outcome.slot,
            "b": list(outcome.ballot),
            "keep": is_kept(tx) or None,
        }
        self._record_event("tx.reply", level_of(tx), fields)

    def refused(self, message: Refused) -> None:
        """Record refusals of traced transactions, and others that a migrating account has caused."""
        if self.level >= 0 and message.reason in _MOVE_REFUSALS:
            checksums = self.turned_away.setdefault(Refusal(message.reason).name.lower(), set())
            of_session, room = crc32(message.session), TURNED_AWAY_MAX - len(checksums)
            checksums.update(crc32(b"%d" % number, of_session) for number in message.numbers[:room])
        arrivals_by_number = self._arrivals_by_session.get(message.session, {})
        has_classes = self.level >= SAMPLE_LEVEL and not self._sampler.is_thin
        is_migrating = has_classes and message.reason == Refusal.MIGRATING
        if not arrivals_by_number and not is_migrating:
            return
        for number in message.numbers:
            is_traced = arrivals_by_number.pop(number, None) is not None
            self._arrival_count -= is_traced
            if is_traced or (is_migrating and self._class_limits.admits("moving")):
                tx = str(TxId(message.session, number))
                fields = {"tx": tx, "outcome": "refused", "why": Refusal(message.reason).name.lower()}
                self._record_event("tx.reply", level_of(tx), fields)
            elif is_migrating:
                self._count_dropped(SAMPLE_LEVEL)
        if not arrivals_by_number:
            self._arrivals_by_session.pop(message.session, None)


class _Frame(NamedTuple):
    """The arrival of one ``Submit`` message, which carries several transactions of a session.

    Transaction numbers increase from frame to frame, except for retries.
    """

    last_number: int
    arrived_us: int


class SlowReplies:
    """Finds replies that are slower than 99 % of the measured ones.

    To measure them cheaply, it stores one arrival time for each ``Submit`` message, not for each transaction.
    """

    def __init__(self) -> None:
        self._frames: FIFOCache[SessionId, deque[_Frame]] = FIFOCache(SESSIONS_MAX)
        self.threshold_us = 0
        """The latency above which a reply is slow; 0 until enough latencies were measured."""
        self._histogram: Counter[int] = Counter()
        self._latency_count = 0

    def add_sample(self, bucket: int) -> None:
        self._histogram[bucket] += 1
        self._latency_count += 1
        if self._latency_count >= SAMPLES_MIN:
            self.threshold_us = self._quantile_us()
            self._histogram.clear()
            self._latency_count = 0

    def _quantile_us(self) -> int:
        slow_latencies_left = self._latency_count * (1 - QUANTILE)
        for bucket in sorted(self._histogram, reverse=True):
            slow_latencies_left -= self._histogram[bucket]
            if slow_latencies_left < 0:
                return int(hist_bound_us(bucket))
        raise AssertionError("the histogram has fewer samples than were counted")

    def submitted(self, message: Submit, now_us: int) -> None:
        if not message.items:
            return
        frames = self._frames.get(message.session)
        if frames is None:
            frames = self._frames[message.session] = deque(maxlen=FRAMES_MAX)
        last_number = message.items[-1].number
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
