"""A client's session: it numbers transactions and tracks which numbers are settled.

A session has an id of 16 random bytes and a counter. Nodes store the outcome of each number until the client
reports it as settled: every Submit message carries ``settled_below``, and the client has the outcomes of all
lower numbers. A number is *open* until it is settled. A transaction whose result is ``unknown`` stays open
until it is resolved. If it were settled, nodes could not distinguish a late copy of it from a new
transaction.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from typing import Final

import msgspec

from consensus.client.results import TxResult
from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import OPEN_NUMBERS_MAX, SESSION_BYTES, ClusterId, NodeId, SessionId

SPAN_MAX: Final = OPEN_NUMBERS_MAX * 3 // 4
"""The client starts a new session when the next number is this far ahead of ``settled_below``.

This is less than the nodes' limit, because a node's copy of ``settled_below`` lags behind the client's.
"""

OnDone = Callable[[TxResult], None]


class Pending(msgspec.Struct, gc=False, eq=False):
    """A transaction without an answer.

    Attributes:
        item: the transaction's part of the message, identical in every attempt.
        session: the session that the transaction belongs to.
        clusters: the clusters of the transaction; the first one coordinates and gets the request.
        on_done: called once, with the result.
        started_s: when it was submitted, on the monotonic clock.
        deadline_s: when the client gives up, on the monotonic clock.
        sent_to: the node of the last attempt; 0 before the first.
        resend_s: when the next attempt is due.
        attempts: number of copies sent.
        unanswered: number of copies sent and not refused. If above 0, the transaction may have run.
        refusal: the last refusal; 0 for none.
        queued: whether it is in its channel's queue or waits for a delay to pass.
        done: whether ``on_done`` was called.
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


class Unsettled(msgspec.Struct, gc=False):
    """A transaction whose result was ``unknown``: the clusters to ask, and its outcome if that came late."""

    clusters: tuple[ClusterId, ...]
    legs: tuple[int, ...]
    stored: Outcome | None = None
    epoch: int = 0


class Session:
    """One session and its open numbers.

    Attributes:
        id: 16 random bytes, which may start with a prefix such as ``types.KEPT_PREFIX``.
        next_number: the number of the next transaction; the first is 1.
        pending: transactions without an answer, ordered by number except for reserved ones.
        unknown: unresolved transactions whose result was ``unknown``, by number.
        opened: clusters that have opened the session.
    """

    __slots__ = (
        "_held",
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
        # Reserved and unknown numbers. They are open, but `settled_below` cannot find them by looking at the
        # first key of `pending`.
        self._held: set[int] = set()
        # The last computed `settled_below`. It is a lower bound, so `full` rarely has to recompute it.
        self._settled_below_cache = 1

    def take_number(self) -> int:
        """Allocate the next number. The caller must add its transaction to ``pending`` immediately."""
        number = self.next_number
        self.next_number = number + 1
        return number

    def reserve(self) -> int:
        """Reserve the next number for a later transaction. The number stays open until it is settled."""
        number = self.take_number()
        self._held.add(number)
        return number

    def is_reserved(self, number: int) -> bool:
        """Whether ``number`` was reserved and is still unused."""
        return number in self._held and number not in self.pending and number not in self.unknown

    def hold_unknown(self, number: int, unsettled: Unsettled) -> None:
        """Keep ``number`` open although the client has given up on it."""
        self.unknown[number] = unsettled
        self._held.add(number)

    def settle(self, number: int) -> None:
        """Settle ``number``, because the client has its outcome or the transaction will never run."""
        self.unknown.pop(number, None)
        if self._held:
            self._held.discard(number)

    @property
    def settled_below(self) -> int:
        """The lowest open number."""
        lowest = next(iter(self.pending), self.next_number)
        if self._held:
            return min(lowest, *self._held)
        return lowest

    @property
    def idle(self) -> bool:
        """Whether no number is open, so that the session can be dropped."""
        return not self.pending and not self._held

    @property
    def full(self) -> bool:
        """Whether the next number would be too far above ``settled_below``."""
        if self.next_number - self._settled_below_cache < SPAN_MAX:
            return False
        self._settled_below_cache = self.settled_below
        return self.next_number - self._settled_below_cache >= SPAN_MAX
