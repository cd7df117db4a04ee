"""A client's session: it numbers transactions and tracks which numbers are settled.

If the client gives up waiting for an answer, the transaction's result is ``unknown``. Its number stays open
until the client has resolved it. If the number were settled earlier, nodes could not distinguish a late copy
of the transaction from a new one.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import Final

import msgspec

from consensus.client.results import TxResult
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import OPEN_NUMBERS_MAX, SESSION_BYTES, ClusterId, NodeId, SessionId

SPAN_MAX: Final = OPEN_NUMBERS_MAX * 3 // 4
"""The client starts a new session when the next number is this far ahead of ``settled_below``.

Nodes allow a distance of ``OPEN_NUMBERS_MAX``. The client stays below that limit, because a node's copy of
``settled_below`` lags behind the client's.
"""

OnDone = Callable[[TxResult], None]


class Pending(msgspec.Struct, gc=False, eq=False):
    """A transaction that is waiting for an answer.

    Attributes:
        item: the transaction as it appears in a Submit message, identical in every attempt.
        clusters: the clusters of the transaction; the first one coordinates and gets the request.
        started_s: when the transaction was submitted, on the monotonic clock.
        deadline_s: when the client gives up, on the monotonic clock.
        sent_to: the node that the last attempt was sent to; 0 before the first attempt.
        resend_s: when the next attempt is due.
        unanswered: the number of attempts that were not refused. If above 0, the transaction may have run.
        refusal: the reason of the last refusal; 0 if there was none.
        queued: whether the transaction is waiting to be sent, in its cluster's queue or after a delay.
        bulk: the request, if the transaction is a bulk. ``item`` then has only the number.
    """

    item: Item
    session: Session
    clusters: tuple[ClusterId, ...]
    on_done: OnDone
    started_s: float
    deadline_s: float
    sent_to: NodeId = 0
    resend_s: float = 0.0
    attempts: int = 0
    unanswered: int = 0
    refusal: int = 0
    queued: bool = True
    done: bool = False
    bulk: SubmitBulk | None = None


class Unsettled(msgspec.Struct, gc=False):
    """A transaction whose result was ``unknown``.

    Attributes:
        clusters: the clusters to ask for its outcome.
        stored: its outcome from the log, if an answer arrived after the client had given up.
        epoch: from the same late answer, the number of account ownership changes that the node had applied.
    """

    clusters: tuple[ClusterId, ...]
    legs: tuple[int, ...]
    stored: Outcome | None = None
    epoch: int = 0


class Session:
    """One session and its open numbers.

    Attributes:
        id: 16 bytes: the ``prefix``, followed by random bytes.
        prefix: usually empty. It marks the session's transactions, for example as ones to trace.
        next_number: the number of the next transaction; the first is 1.
        pending: transactions that are waiting for an answer, by number. The keys ascend, except that a number
            from :meth:`reserve` may be added out of order.
        unknown: unresolved transactions whose result was ``unknown``, by number.
        opened: the clusters that have confirmed that they accept transactions of this session.
    """

    __slots__ = (
        "_reserved_or_unknown",
        "_settled_below_cache",
        "id",
        "next_number",
        "opened",
        "pending",
        "prefix",
        "unknown",
    )

    def __init__(self, session_id: SessionId | None = None, *, prefix: bytes = b"") -> None:
        self.prefix = prefix
        if session_id is None:
            session_id = prefix + secrets.token_bytes(SESSION_BYTES - len(prefix))
        self.id: SessionId = session_id
        self.next_number = 1
        self.pending: dict[int, Pending] = {}
        self.unknown: dict[int, Unsettled] = {}
        self.opened: set[ClusterId] = set()
        # The lowest open number is usually the first key of `pending`. These open numbers are the exceptions:
        # they are missing from `pending`, or out of order in it.
        self._reserved_or_unknown: set[int] = set()
        # The last computed `settled_below`. It is a lower bound, which is usually enough to decide `full`.
        self._settled_below_cache = 1

    def take_number(self) -> int:
        """Allocate the next number. The caller must add its transaction to ``pending`` immediately."""
        number = self.next_number
        self.next_number = number + 1
        return number

    def reserve(self) -> int:
        """Reserve the next number for a later transaction. The number stays open until it is settled."""
        number = self.take_number()
        self._reserved_or_unknown.add(number)
        return number

    def is_reserved(self, number: int) -> bool:
        return (
            number in self._reserved_or_unknown and number not in self.pending and number not in self.unknown
        )

    def hold_unknown(self, number: int, unsettled: Unsettled) -> None:
        """Keep ``number`` open although the client has given up on it."""
        self.unknown[number] = unsettled
        self._reserved_or_unknown.add(number)

    def settle(self, number: int) -> None:
        """Settle ``number``, because the client has its outcome or the transaction will never run."""
        self.unknown.pop(number, None)
        if self._reserved_or_unknown:
            self._reserved_or_unknown.discard(number)

    @property
    def settled_below(self) -> int:
        """The lowest open number."""
        lowest = next(iter(self.pending), self.next_number)
        if self._reserved_or_unknown:
            return min(lowest, *self._reserved_or_unknown)
        return lowest

    @property
    def in_doubt(self) -> bool:
        """Whether a transaction may have run whose outcome the client lacks."""
        return bool(self.unknown) or any(pending.unanswered for pending in self.pending.values())

    @property
    def idle(self) -> bool:
        """Whether no number is open, so that the session can be dropped."""
        return not self.pending and not self._reserved_or_unknown

    @property
    def full(self) -> bool:
        """Whether the session can take no more transactions for now; see :data:`SPAN_MAX`."""
        if self.next_number - self._settled_below_cache < SPAN_MAX:
            return False
        self._settled_below_cache = self.settled_below
        return self.next_number - self._settled_below_cache >= SPAN_MAX
