"""Trace events of a node's replies to clients.

A *watcher* is an operator connection that receives telemetry; its *level* (0 to 2) selects the detail. A
*kept* transaction is always traced, whether or not it is in the sample.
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
"""Maximum number of traced submissions without a reply."""


class ReplyTrace:
    """Records replies to traced transactions, slow replies, and refusals because of a migrating account.

    Args:
        sampler: the sample of transactions.
        class_limits: rate limits for replies that are traced although they are not in the sample.
        note: records an event, given its kind, the minimum watcher level, and its fields.
        drop: counts an event above a limit as dropped; its argument is the event's level.

    Attributes:
        level: the highest level of a watcher, -1 without watchers.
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
        self._note = note
        self._drop = drop
        self._arrivals: dict[SessionId, dict[int, int]] = {}
        """Arrival times of traced transactions without a reply, by session and number."""
        self._arrival_count = 0

    def expect(self, tx: TxId) -> None:
        """Note the arrival of ``tx``, so that its reply is recorded."""
        if self._arrival_count >= SUBMITTED_MAX:
            # Evict the oldest session. Its transactions were probably refused, or answered by another node.
            oldest_session = next(iter(self._arrivals))
            self._arrival_count -= len(self._arrivals.pop(oldest_session))
        arrivals = self._arrivals.setdefault(tx.session, {})
        if tx.number not in arrivals:
            arrivals[tx.number] = read_us()
            self._arrival_count += 1

    def submitted(self, message: Submit, now_us: int) -> None:
        """Note the arrival of a client's transactions, so that slow replies can be detected."""
        if self.level > 0 and not self._sampler.includes_all():
            self.slow.submitted(message, now_us)

    def replied(self, message: Replies, now_us: int) -> None:
        """Record outgoing replies that are slow or belong to traced transactions."""
        arrivals = self._arrivals.get(message.session)
        if self.level > 0 and not self._sampler.includes_all():
            for index, latency_us in self.slow.replied(message, now_us):
                if arrivals is not None and message.numbers[index] in arrivals:
                    continue  # it is traced anyway, and recorded below
                if self._class_limits.admits("late"):
                    self._record_reply(message, index, latency_us)
                else:
                    self._drop(1)
        if arrivals is None or arrivals.keys().isdisjoint(message.numbers):
            return
        for index, number in enumerate(message.numbers):
            arrived_us = arrivals.pop(number, None)
            if arrived_us is not None:
                self._arrival_count -= 1
                self._record_reply(message, index, now_us - arrived_us)
        if not arrivals:
            del self._arrivals[message.session]

    def _record_reply(self, message: Replies, index: int, latency_us: int) -> None:
        """Record the reply at index ``index`` of a message."""
        tx, outcome = str(TxId(message.session, message.numbers[index])), message.outcomes[index]
        kept = is_kept(tx)
        aborted = outcome.status != Status.COMMITTED
        fields = {
            "tx": tx,
            "outcome": "aborted" if aborted else "committed",
            "why": Status(outcome.status).name.lower() if aborted else None,
            "ms": round(latency_us / 1e3, 3),
            "s": outcome.slot,
            "b": list(outcome.ballot),
            "keep": kept or None,
        }
        self._note("tx.reply", 0 if kept else 1, fields)

    def refused(self, message: Refused) -> None:
        """Record transactions that were refused because of a migrating account."""
        if self.level < 1 or message.reason != Refusal.MIGRATING:
            return
        for number in message.numbers:
            if self._class_limits.admits("moving"):
                tx = str(TxId(message.session, number))
                self._note("tx.reply", 1, {"tx": tx, "outcome": "refused", "why": "migrating"})
            else:
                self._drop(1)
