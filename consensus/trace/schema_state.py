"""The exact types of the state in a keyframe, for validating uploaded recordings.

A keyframe is a snapshot of the state that :mod:`consensus.trace.fold` computes from events. A truncated
recording starts with a keyframe. That keyframe cannot be recomputed from events, so it must be validated
before pages show it. :mod:`consensus.trace.events` explains the short field names.
"""

from __future__ import annotations

from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from consensus.trace.schema import Ballot, Bins, Counts, Digits, Int, Number, Path, Text, Time, Word

Ints = list[Int]


class Election(Struct):
    n: Int
    b: Ballot
    ts: Time


class Cluster(Struct):
    id: Int
    nodes: Ints
    first: Int
    last: Int
    leader: Int
    ballot: Ballot
    watermark: Int
    elections: Int
    election: Election | None
    names: dict[Digits, Word] | UnsetType = UNSET


class Timer(Struct):
    is_: Word = field(name="is")
    ts: Time
    due: Int


class Node(Struct):
    id: Int
    cluster: Int
    up: Word
    role: Word
    ballot: Ballot
    leader: Int
    watermark: Int
    applied: Int
    proposed: Int
    checkpoint: Int
    lag: Number
    queue: Int
    in_flight: Int
    ts: Time
    timers: dict[Word, Timer] = {}


class Messages(Struct):
    """The messages of one link in one time window; ``m`` counts them by type."""

    m: Counts
    window: Number
    ts: Time


class Cut(Struct):
    """A faulty link from node ``a`` to node ``b``."""

    a: Int
    b: Int
    delay: Number
    loss: Number
    what: Text = ""


class Second(Struct):
    """The counts and the latency histogram of one second."""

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
    amt: Int
    cl: Int
    s: Int
    b: Ballot
    outcome: Word
    why: Text
    ms: Number | None
    n: Int
    applied: Ints
    q: Int


class Check(Struct):
    ok: bool
    detail: Text
    ts: Time


class Experiment(Struct):
    what: Text
    title: Text
    path: Path
    ts: Time


class Ambient(Struct):
    """The status of the site's background transfers."""

    mode: Word
    rate: Number
    why: Text


class Cell(Struct):
    """The state of a slot at one node."""

    b: Ballot
    accepted: Int
    chosen: Int
    applied: Int


class Slot(Struct):
    s: Int
    b: Ballot
    ts: Time
    has: list[Word]
    count: Int
    tx: list[Word]
    at: dict[Digits, Cell]


class View(Struct):
    """The election for one ballot. ``led`` is the time at which candidate ``n`` became leader, or 0."""

    b: Ballot
    n: Int
    ts: Time
    q: Int
    why: Text
    since_ms: Number
    silent: Int
    promised: Ints
    led: Int
    w: Int
    quorum: Ints
    again: Ints


class Message(Struct):
    """A message between nodes. ``sent`` and ``got`` are times, or 0; ``lost`` is why it was dropped."""

    mid: Word
    m: Word
    n: Int
    to: Int
    s: Int
    b: Ballot
    sent: Int
    got: Int
    lost: Text
    w: Int = 0
    again: Ints = []
    first: Int = 0
    last: Int = 0
    granted: bool = False
    body: Text = ""


class Pace(Struct):
    """The last chosen and the last applied slot of each node at one time."""

    ts: Time
    at: dict[Digits, tuple[Int, Int]]


class Paxos(Struct):
    slots: list[Slot]
    views: list[View]
    messages: list[Message]
    elections: list[Message]
    pace: list[Pace]


class Plan(Struct):
    """A migration plan's progress. ``flips`` counts the batches that were handed over to a new owner."""

    plan: Word
    state: Word
    batch: Int
    chunks: Int
    flips: Int
    why: Text
    ts: Time


class Batch(Struct):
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
    """The partitioner's progress. All fields are absent before its first run."""

    plan: Word = ""
    level: Int = 0
    moved: Int = 0
    km1: Int = 0
    imbalance: Number = 0
    vertices: Int = 0
    ts: Time = 0
    is_: Word = field(name="is", default="")
    trial: bool = False


class StateSchema(Struct):
    """A whole state. The events in ``feed`` are checked separately."""

    q: Int
    ts: Time
    v: Int
    run: Word
    src: Word
    inc: Int
    clusters: dict[Digits, Cluster]
    nodes: dict[Digits, Node]
    links: dict[Word, Messages]
    cuts: dict[Word, Cut]
    series: list[Second]
    tx: list[Transaction]
    feed: list[dict[str, Any]]
    checks: dict[Word, Check]
    lost: Int
    epoch: Int
    plans: list[Plan]
    experiments: list[Experiment] = []
    ambient: Ambient | None = None
    paxos: dict[Digits, Paxos] = {}
    moves: list[Batch] = []
    owners: dict[Digits, tuple[Int, Int]] = {}
    heat: list[Heat] = []
    hg: Partitioner | None = None


class Keyframe(Struct):
    q: Int
    ts: Time
    state: StateSchema
