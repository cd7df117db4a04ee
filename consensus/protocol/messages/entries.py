"""Log entries. They are numbered independently of messages.

A slot's value is an encoded :class:`Batch`. A batch without entries is a no-op. The meaning of an entry
number is fixed forever (docs/protocol/log-entries.md): a changed entry gets a new number.

The ``Move…`` entries migrate a numbered *batch* of accounts, which is unrelated to :class:`Batch`. The
destination reserves and installs it, the source *flips* it to hand over ownership, and the destination
activates it. The field ``below`` means that the source has finished all its batches with lower numbers.
"""

from __future__ import annotations

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.migration import MovedAccount, MovedSession
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxRow
from consensus.protocol.types import AccountId, Ballot, ClusterId, SessionId, Slot


class Item(Message):
    """One transaction of a session.

    ``legs`` is flat: account, delta, account, delta, … (2–16 legs summing to zero).
    ``conditions`` is flat triples: account, kind, value (see ``Condition``).
    """

    number: int
    legs: tuple[int, ...]
    conditions: tuple[int, ...] = ()
    age_us: int = 0
    """For a retry after a lock conflict, the wall-clock time of the first attempt; otherwise 0."""


class Condition:
    """Kinds of conditions on the accounts of a transaction."""

    BALANCE_AT_LEAST = 1
    VERSION_EQUALS = 2


class OpenSession(Message, tag=1):
    """Open a session. No effect if it is already open."""

    session: SessionId


class Transact(Message, tag=2):
    """Transactions of one session that touch only this cluster, in order."""

    session: SessionId
    settled_below: int
    items: list[Item]


class Abort(Message, tag=3):
    """Abort a transaction: store ``aborted(reason)`` unless it has an outcome."""

    session: SessionId
    number: int
    reason: int
    payer: AccountId = 0
    """The account of the first debited leg, or 0 if unknown."""


class ViewSlot(Message):
    """A slot that a new leader proposed again: the ballot in which it was last accepted, and its size."""

    slot: Slot
    accepted: Ballot
    size_bytes: int
    """0 for a gap that was filled with a no-op."""


class NewView(Message, tag=4):
    """The first entry of a new leader. It lists the slots that the leader took over.

    It is stored for the site's page of views and for the course's ``PrintView`` command.
    """

    ballot: Ballot
    watermark: Slot
    slots: list[ViewSlot]
    checkpoint: Slot


class EvictSessions(Message, tag=5):
    """Delete sessions. Their transactions are refused as ``session_expired`` afterwards."""

    sessions: list[SessionId]


class Resolve(Message, tag=6):
    """Store ``aborted(coordinator_timeout)`` for transactions without an outcome.

    ``payers`` has the first debited account of each transaction; 0 or a missing value means unknown.
    """

    session: SessionId
    numbers: list[int]
    payers: tuple[AccountId, ...] = ()


class CrossItem(Message):
    """A transaction across clusters, at its coordinator. ``homes`` has the cluster of each leg.

    ``age_us`` is a point in time, not a duration: when the transaction first arrived at a coordinator.
    """

    number: int
    age_us: int
    legs: tuple[int, ...]
    homes: tuple[ClusterId, ...]
    conditions: tuple[int, ...] = ()


class CrossPrepare(Message, tag=7):
    """Prepare (P) at the coordinator: locks local accounts and applies their deltas until the decision."""

    session: SessionId
    settled_below: int
    items: list[CrossItem]


class PartPrepare(Message, tag=8):
    """Prepare (P) at a participant, for the coordinator's TxPrepare."""

    coordinator: ClusterId
    finished_below: Slot
    rows: list[PrepareRow]


class DecideRow(Message):
    """The decision on one transaction; status 0 commits. ``legs`` and ``parts`` go into its ``Outcome``."""

    session: SessionId
    number: int
    status: int
    legs: tuple[int, ...] = ()
    parts: tuple[int, ...] = ()


class Decide(Message, tag=9):
    """Commit (C) or abort (A) at the coordinator. The first one in the log counts; later ones are no-ops."""

    rows: list[DecideRow]


class PartDecide(Message, tag=10):
    """Commit (C) or abort (A) at a participant, for the coordinator's TxDecision."""

    coordinator: ClusterId
    finished_below: Slot
    rows: list[DecisionRow]


class Finish(Message, tag=11):
    """All participants have acknowledged these decisions: the coordinator deletes them."""

    rows: list[TxRow]


class Audit(Message, tag=12):
    """The marker of audit cut ``number``, a snapshot across clusters. Replicas report their state here."""

    number: int


class MovePrepare(Message, tag=13):
    """At the source: start migrating the ``accounts`` that are owned here and not in use, as one batch.

    (``plan``, ``part``) identifies the request: a repeated one returns the existing batch.
    """

    plan: bytes
    part: int
    destination: ClusterId
    accounts: tuple[AccountId, ...]


class MoveReserve(Message, tag=14):
    """At the destination: expect a batch."""

    source: ClusterId
    number: int
    below: int


class MoveInstall(Message, tag=21):
    """At the destination: install a chunk of sessions with outcomes; the last chunk also has the accounts.

    The destination does not own the accounts yet. Until the last chunk the batch stays reserved. A session
    added by this entry accepts no transactions until its client opens it here.
    """

    source: ClusterId
    number: int
    accounts: list[MovedAccount]
    sessions: list[MovedSession]


class MoveInstallOpen(MoveInstall, tag=15):
    """An earlier release's MoveInstall: sessions that it adds count as opened."""


class MoveFlip(Message, tag=16):
    """At the source: the batch belongs to its destination from this slot on."""

    number: int


class MoveActivate(Message, tag=17):
    """At the destination: the batch is owned here, after the source's flip."""

    source: ClusterId
    number: int
    below: int


class MoveRollback(Message, tag=18):
    """At the source: the batch stays, unless it is flipped already."""

    number: int


class MoveDrop(Message, tag=19):
    """At the destination: the source rolled the batch back."""

    source: ClusterId
    number: int
    below: int


class MoveFinish(Message, tag=20):
    """At the source: the destination has activated or dropped these batches."""

    numbers: list[int]


Entry = (
    OpenSession
    | Transact
    | Abort
    | NewView
    | EvictSessions
    | Resolve
    | CrossPrepare
    | PartPrepare
    | Decide
    | PartDecide
    | Finish
    | Audit
    | MovePrepare
    | MoveReserve
    | MoveInstall
    | MoveInstallOpen
    | MoveFlip
    | MoveActivate
    | MoveRollback
    | MoveDrop
    | MoveFinish
)


class Batch(Message):
    """The value of one slot.

    ``ballot`` is the one in which the batch was first proposed, even when a later leader proposes it again.
    ``stamp_us`` is the first leader's wall clock.
    """

    ballot: Ballot
    stamp_us: int
    entries: list[Entry]
