"""Migration of accounts between clusters (numbers 60–79).

Accounts migrate in *batches*. The destination reserves a batch and installs a copy. The source then *flips*
it, which hands over ownership, or rolls it back. After a flip, the destination activates it.

* ``source`` and ``number`` identify a batch. Each source numbers its batches 1, 2, 3, … in its log.
* ``below``: the source has finished every batch with a lower number, so the destination may forget them.
* ``audit``: the number of the sender's last audit cut (a snapshot across clusters). A receiver that has not
  made this cut makes it before it handles the message.
"""

from __future__ import annotations

from consensus.protocol.messages.base import Message
from consensus.protocol.types import AccountId, ClusterId, SessionId


class MovedAccount(Message):
    """An account as the source holds it. ``epoch`` is the source's; the destination's is one higher."""

    id: AccountId
    balance: int
    version: int
    epoch: int


class MovedSession(Message):
    """Outcomes of transactions whose paying account is in the batch, packed as in a session's row.

    They move with the payer, so that a client's retry finds them at the new owner.
    """

    id: SessionId
    settled_below: int
    outcomes: bytes


class MoveReserve(Message, tag=60):
    """From the source's leader: announces a batch of ``count`` accounts."""

    source: ClusterId
    number: int
    below: int
    count: int
    audit: int = 0


class MoveInstall(Message, tag=61):
    """From the source's leader: a chunk of the batch; the last one has the accounts.

    The accounts refuse transactions at the source during the migration.
    """

    source: ClusterId
    number: int
    below: int
    accounts: list[MovedAccount]
    sessions: list[MovedSession]
    audit: int = 0
    chunk: int = 0


class MoveFlip(Message, tag=62):
    """From the source's leader: the batch belongs to the destination. Repeated until it is activated."""

    source: ClusterId
    number: int
    below: int
    audit: int = 0


class MoveActivate(Message, tag=63):
    """From the destination's leader: the destination owns the batch."""

    destination: ClusterId
    source: ClusterId
    number: int
    audit: int = 0


class MoveReply(Message, tag=64):
    """From the destination's leader: the batch's :class:`Step` there."""

    destination: ClusterId
    source: ClusterId
    number: int
    step: int
    audit: int = 0
    chunk: int = -1
    """The chunk that was applied, if this answers a MoveInstall."""


class MoveRollback(Message, tag=65):
    """From the source's leader: the batch stays at the source. Repeated until it is dropped."""

    source: ClusterId
    number: int
    below: int
    audit: int = 0


class MoveResolve(Message, tag=66):
    """From the destination's leader: asks whether these batches were flipped or rolled back."""

    destination: ClusterId
    source: ClusterId
    numbers: list[int]
    audit: int = 0


class MapNews(Message, tag=67):
    """New owners of accounts, as flat (account, cluster, epoch) triples. The higher epoch wins."""

    cluster: ClusterId
    rows: tuple[int, ...]
    audit: int = 0


class Step:
    """Step of a batch at its destination."""

    UNKNOWN = 0
    RESERVED = 1
    INSTALLED = 2
    ACTIVE = 3
    DROPPED = 4


MigrationMessage = (
    MoveReserve | MoveInstall | MoveFlip | MoveActivate | MoveReply | MoveRollback | MoveResolve | MapNews
)

TRACE_NAMES: dict[type[Message], str] = {
    MoveReserve: "move.reserve",
    MoveInstall: "move.install",
    MoveFlip: "move.flip",
    MoveActivate: "move.activate",
    MoveReply: "move.reply",
    MoveRollback: "move.rollback",
    MoveResolve: "move.resolve",
    MapNews: "map.news",
}
