"""The exact types of the state in a keyframe, for validating uploaded recordings.

If the oldest events of a recording were deleted, its first keyframe cannot be recomputed from events. That
keyframe must therefore be validated before pages show it.
"""

from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from consensus.trace.schema import (
    Ballot,
    Bins,
    Counts,
    Digits,
    Inherited,
    Int,
    Number,
    Path,
    Text,
    Time,
    Word,
)

type Ints = list[Int]


class Election(Struct):
    """An election in progress, with the candidate ``n``."""

    n: Int
    b: Ballot
    ts: Time


class Cluster(Struct):
    id: Int
    nodes: Ints
    first: Int  # `first` and `last` bound the cluster's initial range of accounts
    last: Int
    leader: Int
    ballot: Ballot
    watermark: Int
    elections: Int  # the number of changes of leader
    election: Election | None
    names: dict[Digits, Word] | UnsetType = UNSET  # the node names of a third-party program
    inherited: list[Inherited] | UnsetType = UNSET


class Timer(Struct):
    """A timer of a node. ``is`` holds its state: "set", "fired" or "cancelled"."""

    is_: Word = field(name="is")
    ts: Time
    due: Int


class Node(Struct):
    id: Int
    cluster: Int
    up: Word  # the state of the process, such as "up", "failed" or "down"
    role: Word
    ballot: Ballot
    leader: Int
    watermark: Int
    applied: Int
    proposed: Int
    checkpoint: Int
    lag: Number  # the number of chosen slots that the node has yet to apply
    queue: Int
    in_flight: Int
    ts: Time
    timers: dict[Word, Timer] = {}
    timeout_ms: Int | UnsetType = UNSET
    unchosen: list[Int] | UnsetType = UNSET


class LinkTraffic(Struct):
    """The messages of one link in one time window; ``m`` counts them by type."""

    m: Counts
    window: Number  # in milliseconds
    ts: Time


class LinkFault(Struct):
    """A faulty link from node ``a`` to node ``b``."""

    a: Int
    b: Int
    delay: Number
    loss: Number
    what: Text = ""  # a description of the fault


class SecondStatistics(Struct):
    ts: Time
    committed: Int
    aborted: Int
    reads: Int
    refused: Int
    hist: Bins


class Transaction(Struct):
    id: Word
    ts: Time
    from_: Int = field(name="from")
    to: Int
    amt: Int  # the amount
    cl: Int  # the cluster
    s: Int
    b: Ballot
    outcome: Word
    why: Text
    ms: Number | None  # the latency of the reply
    n: Int
    applied: Ints  # the nodes that have applied the outcome
    q: Int
    bulk: Int | UnsetType = UNSET  # the number of transfers in a bulk
    paid: Int | UnsetType = UNSET  # how many of them committed


class Check(Struct):
    ok: bool
    detail: Text
    ts: Time


class Experiment(Struct):
    """A running scenario, benchmark or other experiment. ``path`` is the URL path of its page."""

    what: Text
    title: Text
    path: Path
    ts: Time


class Ambient(Struct):
    mode: Word
    rate: Number
    why: Text


class SlotAtNode(Struct):
    """The state of a slot at one node: the times at which it reached each stage, or 0."""

    b: Ballot
    accepted: Int
    chosen: Int
    applied: Int


class Slot(Struct):
    s: Int
    b: Ballot
    ts: Time
    has: list[Word]  # the kinds of log entries in the slot
    count: Int  # the number of transactions in the slot
    tx: list[Word]
    at: dict[Digits, SlotAtNode]  # by node
    value: Word | UnsetType = UNSET  # as applied, or else as accepted in the ballot `b`


class View(Struct):
    """The election for one ballot. ``led`` is the time at which candidate ``n`` became leader, or 0."""

    b: Ballot
    n: Int
    ts: Time
    q: Int
    why: Text
    since_ms: Number  # for how long the candidate had not heard from the previous leader
    silent: Int  # that previous leader
    promised: Ints
    led: Int
    w: Int
    quorum: Ints
    again: Ints  # the slots that the new leader proposed again


class Message(Struct):
    """A message between nodes.

    ``sent`` and ``got`` are the times of sending and receipt, or 0 if not reported. ``lost`` is the reason
    why the message was dropped.
    """

    mid: Word  # the message's id
    m: Word  # the message's type
    n: Int  # the sender
    to: Int
    s: Int
    b: Ballot
    sent: Int
    got: Int
    lost: Text
    w: Int = 0
    again: Ints = []  # in a promise: the slots that are accepted but not known to be chosen
    first: Int = 0  # `first` and `last` bound the slots that a new leader proposes again
    last: Int = 0
    granted: bool = False  # the answer to a pre-vote
    body: Text = ""  # the text of a third-party program's message


class Pace(Struct):
    """The last chosen and the last applied slot of each node at one time."""

    ts: Time
    at: dict[Digits, tuple[Int, Int]]


class Paxos(Struct):
    slots: list[Slot]
    views: list[View]
    messages: list[Message]  # the messages about slots
    elections: list[Message]  # the messages of elections
    pace: list[Pace]


class Plan(Struct):
    """A migration plan's progress. ``flips`` counts the batches that were handed over to a new owner."""

    plan: Word
    state: Word
    batch: Int
    chunks: Int  # the number of parts of batches that were copied
    flips: Int
    why: Text
    ts: Time


class Batch(Struct):
    """Accounts that migrate together between two clusters. ``is`` holds the state of the batch."""

    plan: Word
    batch: Int
    from_: Int = field(name="from")
    to: Int
    accounts: Ints
    is_: Word = field(name="is")
    ts: Time


class Heat(Struct):
    """The accesses in one period: ``uses`` by range of accounts, and ``top`` for the busiest accounts."""

    ts: Time
    uses: Bins
    top: Bins


class Partitioner(Struct):
    """The progress of the partitioner, which computes migration plans. It is empty before the first run."""

    plan: Word = ""
    level: Int = 0
    moved: Int = 0
    km1: Int = 0  # the cost of the partition, to which a transaction that spans k clusters adds k - 1
    imbalance: Number = 0
    vertices: Int = 0
    ts: Time = 0
    is_: Word = field(name="is", default="")
    trial: bool = False  # whether the plan is computed from part of the traffic and evaluated on the rest


class StateSchema(Struct):
    """The schema of the whole state that pages show, as a recording's keyframe stores it.

    The recent events in ``feed`` are validated separately.
    """

    q: Int
    ts: Time
    v: Int  # the schema version
    run: Word
    src: Word  # the source of the recording, such as "live" or "sim"
    inc: Int  # the incarnation
    clusters: dict[Digits, Cluster]
    nodes: dict[Digits, Node]
    links: dict[Word, LinkTraffic]
    cuts: dict[Word, LinkFault]
    series: list[SecondStatistics]
    tx: list[Transaction]
    feed: list[dict[str, Any]]  # the recent notable events
    checks: dict[Word, Check]
    lost: Int  # the number of lost events
    epoch: Int
    plans: list[Plan]
    experiments: list[Experiment] = []
    ambient: Ambient | None = None
    paxos: dict[Digits, Paxos] = {}
    moves: list[Batch] = []
    # The cluster and the epoch (number of moves) of each moved account.
    owners: dict[Digits, tuple[Int, Int]] = {}
    births: list[Int] = []  # the rows of the last ``map.opened``
    heat: list[Heat] = []
    hg: Partitioner | None = None  # "hg" stands for hypergraph


class Keyframe(Struct):
    q: Int
    ts: Time
    state: StateSchema
