"""REST bodies of nodes, clusters, links and experiments."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, field

from bankweb.rest.bodies import Ballot, Body, Document, RequestBody, about, example, page_of
from consensus.protocol.faults import LinkFault


class Node(Body):
    id: int
    cluster: int
    host: str
    port: int
    connected: Annotated[bool, about("Whether its control connection to the site is open.")]
    age_s: Annotated[float | None, about("Seconds since its last report.")]
    state: Literal["up", "failed", "paused", "killed", "down"]
    role: Annotated[str, about("leader, follower, candidate, learner; empty if unknown.")]
    ballot: Ballot | None
    leader: Annotated[int, about("The node that it follows; 0 if unknown.")]
    watermark: Annotated[int, about("Highest slot up to which all slots are chosen.")]
    applied: int
    proposed: int
    checkpoint: int
    lag: Annotated[int, about("Chosen slots that it has not applied.")]
    queue: int
    in_flight: int
    sessions: int
    epoch: int
    incarnation: int
    journal_bytes: int
    uptime_s: float
    clock: Annotated[
        Document | None,
        about("Its clock is `offset_ms` ahead of the site's, with an error of at most `within_ms`."),
    ]
    actions: Annotated[list[str], about("The actions that are possible now.")]
    reason: Annotated[str, about("Why it is down; empty in every other state.")]


class NodeDetail(Node):
    slots: Annotated[Document, about("watermark, applied, proposed, checkpoint.")]
    counters: Annotated[Document, about("Counters since their last reset.")]
    note: Annotated[str, about("Why a learner does not vote yet; otherwise empty.")]
    hash_slot: Annotated[int | None, about("Slot that state_hash belongs to.")]
    state_hash: Annotated[str | None, about("Null if the node has no hash for the slot.")]


class Cluster(Body):
    id: int
    first_account: int
    last_account: int
    leader: Annotated[int, about("The leader's id; 0 if unknown.")]
    ballot: Ballot | None
    nodes: list[Node]


class StoredAccount(Body):
    id: int
    balance: int
    version: int
    epoch: int


class NodeDatabase(Body):
    node: int
    applied: int
    results: list[StoredAccount]
    next: str | None


class LogEntry(Body):
    slot: int
    ballot: Ballot
    state: Literal["accepted", "chosen", "applied"]
    stamp_us: Annotated[int | None, about("Clock of the proposing leader, microseconds.")]
    entries: list[Document]


class Lock(Body):
    account: int
    tx: Annotated[str, about("Id of the prepared transaction that holds it.")]
    coordinator: Annotated[int, about("Cluster that decides the transaction.")]


class LockWaiter(Body):
    tx: str
    accounts: list[int]


class NodeLocks(Body):
    node: int
    locks: list[Lock]
    waiting: list[LockWaiter]


class UndoRecord(Body):
    account: int
    delta: Annotated[int, about("The balance change made by the prepare; an abort reverses it.")]
    tx: str
    prepared_in: Annotated[int, about("Slot of the prepare entry.")]


class UnfinishedDecision(Body):
    tx: str
    number: Annotated[int, about("The transaction's number among those of its coordinator.")]
    commit: bool
    participants: Annotated[list[int], about("The ids of the participant clusters.")]


class NodeWal(Body):
    node: int
    records: list[UndoRecord]
    unfinished: list[UnfinishedDecision]


class NodeExport(Body):
    node: int
    cluster: int
    incarnation: int
    applied: Annotated[
        int, about("The slot at which the export began. Under load, later accounts may be newer.")
    ]
    accounts: list[StoredAccount]


class Done(Body):
    result: Annotated[str, about("What happened, in one sentence.")]


class ResetDone(Done):
    incarnation: Annotated[int, about("The bank's new incarnation number.")]


class NewView(Body):
    number: int
    slot: int
    ballot: Ballot
    leader: int
    watermark: int
    checkpoint: int
    slots: Annotated[list[Document], about("Slots that the new leader proposed again.")]


class NodeProgress(Body):
    node: int
    state: str
    role: str
    ballot: Ballot | None
    next_slot: int


class ClusterViews(Body):
    cluster: int
    leader: int
    views: list[NewView]
    nodes: list[NodeProgress]


class Performance(Body):
    clusters: Annotated[list[Document], about("Figures of each cluster's leader.")]
    counters: Annotated[Document, about("Counters of all nodes, added up.")]
    unreachable: Annotated[list[int], about("Nodes that did not answer.")]


class Link(RequestBody, LinkFault, kw_only=True, frozen=True):  # type: ignore[misc]
    source: Annotated[int, Meta(ge=1), about("Node that sends."), example(1)] = field(name="from")
    target: Annotated[int, Meta(ge=1), about("Node that receives."), example(2)] = field(name="to")
    both: Annotated[bool, about("Also in the other direction."), example(True)] = False

    def fault(self) -> LinkFault:
        return LinkFault(**{name: getattr(self, name) for name in LinkFault.__struct_fields__})


class Health(Body):
    status: str


class Readiness(Health):
    clusters: Annotated[list[Document], about("For each cluster, its leader and how many nodes are up.")]
    disks: Annotated[
        list[str], about("Processes whose disk is full; folder and advice only for signed-in users.")
    ]


class Experiment(Body):
    what: Annotated[str, about("benchmark, redistribution, test set or scenario.")]
    title: str
    path: Annotated[str, about("Address of its page.")]


class Experiments(Body):
    running: list[Experiment]
    waiting: list[Experiment]


NodePage = page_of(Node)
ClusterPage = page_of(Cluster)
LogPage = page_of(LogEntry)
ViewsPage = page_of(ClusterViews)
