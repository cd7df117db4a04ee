"""Messages that migrate accounts from a source cluster to a destination cluster (tags 60–79).

Several messages share these fields:

* ``source`` and ``number`` identify a batch. Each source numbers its batches 1, 2, 3, … in its log.
* ``below``: the source has finished every batch for this destination with a lower number.
* ``audit``: as in the messages of two-phase commit (``txn.py``).
"""

from consensus.protocol.births import Births
from consensus.protocol.messages.base import Message
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, SessionId, Slot


class MovedAccount(Message):
    """An account as the source stores it.

    ``epoch`` counts the account's earlier migrations. The destination adds one when it activates the batch.
    """

    id: AccountId
    balance: int
    version: int
    epoch: int


class MovedSession(Message):
    """A client's outcomes. They migrate with their payers, so that a retry finds them at the new owner.

    * ``outcomes``: encoded as in the ``sessions`` table of a checkpoint.
    """

    id: SessionId
    settled_below: int
    outcomes: bytes


class Retired(Message):
    """What the bank remembers about a retired cluster.

    * ``heir``: the cluster that it retired into, which may have retired since.
    * ``last_slot``: the slot of its log in which it started to retire. No later slot has an outcome.
    * ``origin``: its encoded ``Origin``.
    """

    cluster: ClusterId
    heir: ClusterId
    last_slot: Slot
    origin: bytes


class Bequest(Message):
    """The records that a retiring cluster hands to its heir.

    ``clusters`` has entries for the bank's list of clusters. ``retired`` describes the retiring cluster, and
    those that had retired into it.
    """

    clusters: tuple[Cluster, ...]
    retired: tuple[Retired, ...]


class MoveReserve(Message, tag=60):
    """From the source's leader: announces a batch of ``count`` accounts."""

    source: ClusterId
    number: int
    below: int
    count: int
    audit: int = 0


class MoveInstall(Message, tag=61):
    """From the source's leader: one chunk of the batch's data. Only the last chunk has ``accounts``.

    The copy cannot become stale, because the source refuses transactions on migrating accounts.
    """

    source: ClusterId
    number: int
    below: int
    accounts: list[MovedAccount]
    sessions: list[MovedSession]
    audit: int = 0
    chunk: int = 0
    births: Births = ()
    forwards: tuple[int, ...] | None = None
    """The new owners of accounts that left the source earlier, as in the entry LastInstall.

    It is None except in the last batch of a retiring cluster.
    """


class MoveFlip(Message, tag=62):
    """From the source's leader: the batch now belongs to the destination.

    The message is repeated until the destination has activated the batch.
    """

    source: ClusterId
    number: int
    below: int
    audit: int = 0
    bequest: Bequest | None = None
    """What a retiring source hands over to its heir. It is None except in the source's last batch."""


class MoveActivate(Message, tag=63):
    """From the destination's leader: confirms that the destination has activated the batch and owns it."""

    destination: ClusterId
    source: ClusterId
    number: int
    audit: int = 0


class MoveReply(Message, tag=64):
    """From the destination's leader: reports which :class:`Step` the batch has reached at the destination."""

    destination: ClusterId
    source: ClusterId
    number: int
    step: int
    audit: int = 0
    chunk: int = -1
    """In a reply to a MoveInstall, the number of the chunk that was applied; otherwise -1."""


class MoveRollback(Message, tag=65):
    """From the source's leader: the batch stays at the source.

    The message is repeated until the destination has dropped the batch.
    """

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
    """Announces new owners of accounts. ``rows`` holds flattened (account, cluster, epoch) triples.

    If two announcements name different owners for an account, the one with the higher epoch is newer.
    """

    cluster: ClusterId
    rows: tuple[int, ...]
    audit: int = 0


class Step:
    """How far a batch has progressed at its destination."""

    UNKNOWN = 0
    RESERVED = 1
    INSTALLED = 2
    ACTIVE = 3
    DROPPED = 4


OPEN_STEPS = (Step.RESERVED, Step.INSTALLED)
"""The steps in which a batch is *open*: it still waits for the source's decision."""
STEP_NAMES: dict[int, str] = {
    Step.RESERVED: "reserved",
    Step.INSTALLED: "copied",
    Step.ACTIVE: "active",
    Step.DROPPED: "dropped",
}
"""The name of each step in the trace."""


MigrationMessage = (
    MoveReserve | MoveInstall | MoveFlip | MoveActivate | MoveReply | MoveRollback | MoveResolve | MapNews
)
