"""Messages between a client and a node (numbers 80–119)."""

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
    """Consistency level of a read; docs/protocol.md defines each."""

    LINEARIZABLE = 0
    LEASE = 1
    RYW = 2
    BOUNDED = 3
    EVENTUAL = 4


class Outcome(Message):
    """Result of an applied transaction. It is stored in the session and never changes.

    ``legs`` is flat: version and balance of each leg's account, in leg order. These are the new values for a
    commit, and the unchanged ones for an abort. It is empty if an account is unknown. ``index`` is the
    position among the transactions of the slot, and ``ballot`` is the ballot in which the batch was first
    proposed. For a transaction across clusters, slot, index and ballot are those of the coordinator's
    decision, and ``parts`` is a flat list with each participant's prepare entry: cluster, slot, index, round
    and node of the ballot. ``payer`` is the account of the first debited leg (0: unknown). Its owner stores
    the outcome, which moves with the account.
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
    """Transactions to run. ``settled_below``: the client has the outcome of every lower number."""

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
    """The node refused transactions ``numbers``; if empty, all open ones of the session.

    ``owners``: flat triples account, cluster, epoch of moved accounts, from the node's shard map.
    """

    session: SessionId
    numbers: list[int]
    reason: int
    leader: NodeId = 0
    retry_after_ms: int = 0
    owners: tuple[int, ...] = ()


class ReadItem(Message):
    """One read of one or more accounts of this cluster.

    ``bound``: for BOUNDED, the maximum age in ms. ``versions``: for RYW, the minimum version of each account,
    in the same order; a version that the account never had is refused as VERSION_UNKNOWN. ``wait_ms``: how
    long the node may wait before it answers (0: as long as two-phase commit waits for votes).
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
    """The node refused reads. ``reason``: a :class:`Refusal`, or a negated :class:`Status` (final)."""

    requests: list[int]
    reason: int
    leader: NodeId = 0
    owners: tuple[int, ...] = ()


class ResolveRequest(Message, tag=88):
    """Abort these transactions unless they have an outcome, and report the outcomes.

    ``payers``: the account of the first debited leg of each; 0 or missing: unknown. Its owner must be asked.
    """

    session: SessionId
    numbers: list[int]
    payers: tuple[AccountId, ...] = ()


class WhoLeads(Message, tag=90):
    """Ask a node for the leader of its cluster."""


class Leads(Message, tag=91):
    """The leader of a cluster; 0: none known. Nodes also send it to their clients when the leader changes.

    ``minority``: the node and the members it can reach, if they have been fewer than a majority for longer
    than an election takes; else empty.
    """

    cluster: ClusterId
    ballot: Ballot
    leader: NodeId
    minority: tuple[NodeId, ...] = ()


ClientRequest = Open | Submit | Read | ResolveRequest | WhoLeads
ClientReply = Opened | Replies | Refused | ReadReplies | ReadRefused | Leads
