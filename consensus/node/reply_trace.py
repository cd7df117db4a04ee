"""Records trace events for a node's replies to clients.

Events are recorded for *watchers*, which are connections that subscribe to the node's telemetry. Each watcher
chooses a *level* of detail from 0 to 2, and each event has a minimum level.

A node traces only a sample of the transactions. The exception is a *kept* transaction, such as one sent from
a web form: it is always traced.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus.node.clock import read_us
from consensus.node.sampling import ClassLimits, Sampler, is_kept
from consensus.node.slow_replies import SlowReplies
from consensus.protocol.messages.client import Refusal, Refused, Replies, Status, Submit
from consensus.protocol.types import SessionId, TxId

SUBMITTED_MAX: Final = 1_000
"""Maximum number of traced transactions that are waiting for a reply."""
_SAMPLE_LEVEL: Final = 1
"""The minimum level of all reply events, except those of kept transactions, which have level 0."""


class ReplyTrace:
    """Records slow replies, replies to traced transactions, and refusals caused by a migrating account.

    Args:
        sampler: selects the sample of transactions.
        class_limits: rate limits for two classes of events that are recorded in addition to the sample:
            slow replies ("late") and refusals ("moving").
        note: records an event, given its kind, the minimum watcher level, and its fields.
        drop: counts an event that a rate limit has suppressed, given the event's minimum level.

    Attributes:
        level: the highest level among the watchers, or -1 if there are none.
        slow: finds slow replies.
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
        if self.level >= _SAMPLE_LEVEL and not self._sampler.includes_all():
            self.slow.submitted(message, now_us)

    def replied(self, message: Replies, now_us: int) -> None:
        """Record outgoing replies that are slow or belong to traced transactions."""
        arrivals_by_number = self._arrivals_by_session.get(message.session)
        if self.level >= _SAMPLE_LEVEL and not self._sampler.includes_all():
            for index, latency_us in self.slow.replied(message, now_us):
                if arrivals_by_number is not None and message.numbers[index] in arrivals_by_number:
                    continue  # it is traced anyway, and recorded below
                if self._class_limits.admits("late"):
                    self._record_reply(message, index, latency_us)
                else:
                    self._count_dropped(_SAMPLE_LEVEL)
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
        """Record one of the replies in ``message``."""
        tx = str(TxId(message.session, message.numbers[index]))
        outcome = message.outcomes[index]
        is_kept_tx = is_kept(tx)
        is_aborted = outcome.status != Status.COMMITTED
        fields = {
            "tx": tx,
            "outcome": "aborted" if is_aborted else "committed",
            "why": Status(outcome.status).name.lower() if is_aborted else None,
            "ms": round(latency_us / 1e3, 3),
            "s": outcome.slot,
            "b": list(outcome.ballot),
            "keep": is_kept_tx or None,
        }
        min_level = 0 if is_kept_tx else _SAMPLE_LEVEL
        self._record_event("tx.reply", min_level, fields)

    def refused(self, message: Refused) -> None:
        """Record refusals of traced transactions, and others that a migrating account has caused."""
        arrivals_by_number = self._arrivals_by_session.get(message.session, {})
        is_migrating = self.level >= _SAMPLE_LEVEL and message.reason == Refusal.MIGRATING
        if not arrivals_by_number and not is_migrating:
            return
        for number in message.numbers:
            is_traced = arrivals_by_number.pop(number, None) is not None
            self._arrival_count -= is_traced
            if is_traced or (is_migrating and self._class_limits.admits("moving")):
                tx = str(TxId(message.session, number))
                fields = {"tx": tx, "outcome": "refused", "why": Refusal(message.reason).name.lower()}
                self._record_event("tx.reply", 0 if is_kept(tx) else _SAMPLE_LEVEL, fields)
            elif is_migrating:
                self._count_dropped(_SAMPLE_LEVEL)
        if not arrivals_by_number:
            self._arrivals_by_session.pop(message.session, None)
