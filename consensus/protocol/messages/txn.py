"""Two-phase commit between clusters (numbers 40–59). Each message has one row per transaction.

* ``attempt_slot`` identifies an attempt at a transaction. It is the slot of the prepare entry in the
  coordinator's log.
* ``finished_below`` means that all participants have acknowledged every decision of the sender with a lower
  attempt slot.
* ``audit`` is the number of the sender's last audit cut (a snapshot across clusters). A receiver that has not
  made this cut makes it before it handles the message.
"""

from __future__ import annotations

from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, ClusterId, SessionId, Slot


class PrepareRow(Message):
    """The legs and conditions of a transaction that concern the addressed cluster.

    ``age_us`` is when the transaction first arrived at a coordinator. The older transaction wins a lock
    conflict.
    """

    session: SessionId
    number: int
    attempt_slot: Slot
    age_us: int
    legs: tuple[int, ...]
    conditions: tuple[int, ...] = ()


class TxPrepare(Message, tag=40):
    """From the coordinator's leader: asks for votes on these transactions."""

    coordinator: ClusterId
    finished_below: Slot
    rows: list[PrepareRow]
    audit: int = 0


MOVED = 100
"""Status of a vote or decision if an account is migrating or has left.

The transaction does not fail. The coordinator cancels the attempt and refuses the request as ``migrating``;
the client retries under the same TxId, and the next attempt goes to the new owner.
"""


class VoteRow(Message):
    """A participant's vote: ``status`` is 0 for yes, and otherwise the reason for no.

    ``legs`` has the version and balance of each local account. For a yes vote, these are the values after a
    commit.
    """

    session: SessionId
    number: int
    attempt_slot: Slot
    status: int
    slot: Slot
    index: int
    ballot: Ballot
    legs: tuple[int, ...]


class TxVote(Message, tag=41):
    participant: ClusterId
    rows: list[VoteRow]
    audit: int = 0


class DecisionRow(Message):
    session: SessionId
    number: int
    attempt_slot: Slot
    commit: bool


class TxDecision(Message, tag=42):
    """Decisions of the coordinator. Repeated until acknowledged; also the answer to :class:`TxResolve`."""

    coordinator: ClusterId
    finished_below: Slot
    rows: list[DecisionRow]
    audit: int = 0


class TxRow(Message):
    session: SessionId
    number: int
    attempt_slot: Slot


class TxAck(Message, tag=43):
    """From a participant's leader: these decisions are applied."""

    participant: ClusterId
    rows: list[TxRow]
    audit: int = 0


class TxResolve(Message, tag=44):
    """From a participant's leader: asks the coordinator for the decisions on these transactions."""

    participant: ClusterId
    rows: list[TxRow]
    audit: int = 0


class TxPending(Message, tag=45):
    """From the coordinator's leader: these transactions are not decided yet."""

    coordinator: ClusterId
    rows: list[TxRow]
    audit: int = 0


TxnMessage = TxPrepare | TxVote | TxDecision | TxAck | TxResolve | TxPending

TRACE_NAMES: dict[type[Message], str] = {
    TxPrepare: "tx.prepare",
    TxVote: "tx.vote",
    TxDecision: "tx.decision",
    TxAck: "tx.ack",
    TxResolve: "resolve",
    TxPending: "resolve",
}
