"""Messages between a client and a node (numbers 80–119).

A transaction is identified by its client's ``session`` and a ``number``. A *leg* is one account and the
change to its balance. An account's *epoch* counts its changes of owner.
"""

from __future__ import annotations

from enum import IntEnum

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import AccountId, Ballot, ClusterId, NodeId, SessionId, Slot


class Status(IntEnum):
    """Final outcome of a transaction. 0 is committed; the others are abort reasons."""

    COMMITTED = 0
    INSUFFICIENT_FUNDS = 1
    UNKNOWN_ACCOUNT = 2
    INVALID = 3
    LOCK_TIMEOUT = 4
    LOCK_CONFLICT = 5
    COORDINATOR_TIMEOUT = 6
    PARTICIPANT_UNAVAILABLE = 7
    CONDITION_FAILED = 8


class Refusal(IntEnum):
    """Why a node refused a request. Refusals are not stored; the client may retry under the same TxId."""

    NOT_LEADER = 1
    OVERLOADED = 2
    WRONG_OWNER = 3
    MIGRATING = 4
    IN_DOUBT = 5
    UNAVAILABLE = 6
    SESSION_EXPIRED = 7
    SESSION_UNKNOWN = 8
    UNSUPPORTED = 9
    LOCKED = 10
    VERSION_UNKNOWN = 11


class Level(IntEnum):
    """Consistency level of a read; docs/protocol/reads.md defines each."""

    LINEARIZABLE = 0
    LEASE = 1
    RYW = 2
    BOUNDED = 3
    EVENTUAL = 4


class Outcome(Message):
    """Result of an applied transaction. It is stored in the session and never changes.

    * ``slot``, ``index``, ``ballot``: the transaction's slot, its position in that slot, and the ballot in
      which the slot's value was first proposed. Across clusters, they refer to the coordinator's decision.
    * ``legs``: version and balance of each leg's account, flattened in leg order. These are the new values
      for a commit, and the unchanged ones for an abort. The tuple is empty if an account is unknown.
    * ``parts``: the position of each participant's prepare entry, flattened as cluster, slot, index, ballot
      round, ballot node.
    * ``payer``: the account of the first debited leg, or 0 if unknown. Its owner stores the outcome, which
      migrates with the account.
    """

    status: int
    slot: Slot
    index: int
    ballot: Ballot
    legs: tuple[int, ...]
    parts: tuple[int, ...] = ()
    payer: AccountId = 0


class Open(Message, tag=80):
    """Open a session in the node's cluster. No effect if it is already open."""

    session: SessionId


class Opened(Message, tag=81):
    """The session exists in ``cluster``. ``settled_below`` is the value stored there."""

    session: SessionId
    cluster: ClusterId
    settled_below: int


class Submit(Message, tag=82):
    """Transactions to run. The client has the outcome of every number below ``settled_below``."""

    session: SessionId
    settled_below: int
    items: list[Item]


class Replies(Message, tag=83):
    """Outcomes, in apply order. ``epoch`` counts batches of accounts that left or joined the cluster."""

    session: SessionId
    numbers: list[int]
    outcomes: list[Outcome]
    epoch: int = 0


class Refused(Message, tag=84):
    """The node refused these transactions. Empty ``numbers`` means all open transactions of the session.

    ``owners`` holds flat (account, cluster, epoch) triples for moved accounts, from the node's shard map.
    """

    session: SessionId
    numbers: list[int]
    reason: int
    leader: NodeId = 0
    retry_after_ms: int = 0
    owners: tuple[int, ...] = ()


class ReadItem(Message):
    """One read of one or more accounts of this cluster.

    * ``bound``: for BOUNDED, the maximum age in ms.
    * ``versions``: for RYW (read your writes), the minimum version of each account, in the same order. A
      version that the account never had is refused as VERSION_UNKNOWN.
    * ``wait_ms``: how long the node may wait before it answers. With 0, it uses the two-phase-commit timeout.
    """

    request: int
    accounts: tuple[AccountId, ...]
    level: int = Level.LINEARIZABLE
    bound: int = 0
    versions: tuple[int, ...] = ()
    wait_ms: int = 0


class Read(Message, tag=85):
    items: list[ReadItem]


class ReadResult(Message):
    """Result of one read at applied slot ``slot``. ``values`` is flat: version, balance per account."""

    request: int
    slot: Slot
    values: tuple[int, ...]


class ReadReplies(Message, tag=86):
    results: list[ReadResult]
    epoch: int = 0


class ReadRefused(Message, tag=87):
    """The node refused reads. ``reason`` is a :class:`Refusal`, or a negated :class:`Status` if final."""

    requests: list[int]
    reason: int
    leader: NodeId = 0
    owners: tuple[int, ...] = ()


class ResolveRequest(Message, tag=88):
    """Abort these transactions unless they have an outcome, and report the outcomes.

    ``payers`` has the first debited account of each transaction; 0 or a missing value means unknown. The
    request must go to the cluster that owns that account.
    """

    session: SessionId
    numbers: list[int]
    payers: tuple[AccountId, ...] = ()


class WhoLeads(Message, tag=90):
    """Ask a node for the leader of its cluster."""


class Leads(Message, tag=91):
    """The leader of a cluster, or 0 if unknown. Nodes also send it to their clients when the leader changes.

    ``minority`` is normally empty. If the node has been unable to reach a majority for longer than an
    election takes, it lists the node and the members that it does reach.
    """

    cluster: ClusterId
    ballot: Ballot
    leader: NodeId
    minority: tuple[NodeId, ...] = ()


ClientRequest = Open | Submit | Read | ResolveRequest | WhoLeads
ClientReply = Opened | Replies | Refused | ReadReplies | ReadRefused | Leads
