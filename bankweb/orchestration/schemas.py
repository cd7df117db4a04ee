"""The bodies of REST requests and responses about nodes, clusters, network links and experiments."""

from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import UNSET, Meta, UnsetType, defstruct, field

from bankweb.rest.bodies import Ballot, Body, Document, Page, RequestBody, about, example
from consensus.protocol.faults import STATES, LinkFault
from consensus.protocol.messages.node_status import FIGURES


class _NodeInBrief(Body):
    id: int
    cluster: int
    host: str
    port: int
    connected: Annotated[bool, about("Whether its control connection to the site is open.")]
    age_s: Annotated[float | None, about("Seconds since its last report.")]
    state: Literal[STATES]  # type: ignore[valid-type]
    role: Annotated[str, about("One of leader, follower, candidate and learner; empty if unknown.")]
    ballot: Ballot | None


if TYPE_CHECKING:

    class _NodeWithFigures(_NodeInBrief):
        """For mypy, which cannot read ``FIGURES``: the figures that the site's code uses by name."""

        watermark: int
        applied: int
        proposed: int
        checkpoint: int
        incarnation: int

else:
    _NodeWithFigures = defstruct(
        "_NodeWithFigures",
        [(name, Annotated[int, about(text)] if text else int) for name, text, *_ in FIGURES],
        bases=(_NodeInBrief,),
        module=__name__,
    )


class NodeHistory(Body):
    """The node's copy of its cluster's history of transfers."""

    filling: Annotated[bool, about("Whether it still fetches parts from its peers.")]
    missing_slots: int
    bytes: int
    trouble: Annotated[str, about("Why it could not read or write its files; otherwise empty.")]
    gives_way: Annotated[bool, about("Whether it has stopped growing, because the disk is nearly full.")] = (
        False
    )


class Node(_NodeWithFigures):
    uptime_s: float
    clock: Annotated[
        Document | None,
        about("Its clock is `offset_ms` ahead of the site's, with an error of at most `within_ms`."),
    ]
    actions: Annotated[list[str], about("The actions that are possible now.")]
    reason: Annotated[str, about("Why it is down; empty in every other state.")]
    history: Annotated[NodeHistory | None, about("Null until it has reported.")]


class NodeDetail(Node):
    slots: Annotated[Document, about("Repeats `watermark`, `applied`, `proposed` and `checkpoint`.")]
    counters: Annotated[Document, about("The node's counters, since they were last reset.")]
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
    bank: Annotated[
        str | None, about("The bank's identity; empty while it has none, and null until a node has reported.")
    ]


type ClusterState = Literal["active", "draining", "drained"]


class ClusterStanding(Cluster):
    accounts: Annotated[int, about("How many accounts it owns now.")]
    state: Annotated[
        ClusterState,
        about(
            "The site moves accounts only into `active` clusters. A `drained` one owns nothing, and no other"
            " cluster waits for its decision."
        ),
    ]
    known: Annotated[
        bool,
        about(
            "False until a node has told the site where the accounts are. `accounts` and `state` then assume"
            " that none has moved."
        ),
    ]


class StoredAccount(Body):
    id: int
    balance: int
    version: Annotated[int, about("Number of committed changes to the account.")]
    epoch: Annotated[int, about("How many times the account has moved to another cluster.")]


class NodeDatabase(Body):
    node: int
    applied: int
    results: list[StoredAccount]
    next: Annotated[str | None, about("URL of the next page; null on the last page.")]


class LogEntry(Body):
    slot: int
    ballot: Ballot
    state: Literal["accepted", "chosen", "applied"]
    stamp_us: Annotated[int | None, about("The proposing leader's clock, in microseconds.")]
    proposed_in: Annotated[Ballot | None, about("The ballot under which its value was first proposed.")]
    entries: list[Document]
    note: Annotated[str, about("Why its value cannot be decoded.")] | UnsetType = UNSET


class Lock(Body):
    account: int
    tx: Annotated[str, about("Id of the prepared transaction that holds the lock.")]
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
    number: Annotated[int, about("The number that the coordinator gave to the transaction.")]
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
        int,
        about("The last applied slot when the export began. Accounts read later may include newer changes."),
    ]
    accounts: list[StoredAccount]


class Done(Body):
    result: Annotated[str, about("What happened, in one sentence.")]


class ResetOptions(RequestBody):
    start_over: (
        Annotated[
            str,
            Meta(max_length=100),
            about("To drop the added clusters too: the bank's present identity, `bank` in `/api/clusters/`."),
        ]
        | UnsetType
    ) = UNSET
    forget_keys: Annotated[
        bool, about("Also forget all users' Idempotency-Keys of payments, so that an old key pays anew.")
    ] = False


class ResetDone(Done):
    incarnation: Annotated[int, about("The bank's new incarnation number.")]
    bank: Annotated[str, about("With `start_over`: the new bank's identity.")] | UnsetType = UNSET


class NewView(Body):
    """The announcement of a new leader. It begins a view, which is that leader's term."""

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
    clusters: Annotated[list[Document], about("Metrics from each cluster's leader.")]
    counters: Annotated[Document, about("Counters of all nodes, added up.")]
    unreachable: Annotated[list[int], about("Nodes that did not answer.")]


class Link(RequestBody, LinkFault, kw_only=True, frozen=True):  # type: ignore[misc]
    source: Annotated[int, Meta(ge=1), about("Node that sends."), example(1)] = field(name="from")
    target: Annotated[int, Meta(ge=1), about("Node that receives."), example(2)] = field(name="to")
    both: Annotated[bool, about("Whether the fault also applies in the other direction."), example(True)] = (
        False
    )

    def fault(self) -> LinkFault:
        return LinkFault(**{name: getattr(self, name) for name in LinkFault.__struct_fields__})


class ActiveFault(Body):
    kind: Annotated[str, about("`failed`, `paused`, `killed` or `link`.")]
    node: Annotated[int, about("For a link, the node that sends.")]
    to: Annotated[int | None, about("For a link, the node that receives.")]
    text: str


class FaultPage(Page[ActiveFault]): ...


class Health(Body):
    status: str


class Readiness(Health):
    clusters: Annotated[list[Document], about("For each cluster, its leader and how many nodes are up.")]
    disks: Annotated[
        list[str],
        about("Processes whose disk is full. Only signed-in users also see the folder and what to do."),
    ]


class Experiment(Body):
    """An activity that needs exclusive use of the bank."""

    what: Annotated[str, about("The kind of experiment: benchmark, redistribution, test set or scenario.")]
    title: str
    path: Annotated[str, about("URL path of its page.")]


class Experiments(Body):
    running: list[Experiment]
    waiting: list[Experiment]


class NodePage(Page[Node]): ...


class ClusterPage(Page[ClusterStanding]):
    scope: Annotated[str, about("Stands for you in this site's database. The client library's keys name it.")]


class LogEntryPage(Page[LogEntry]): ...


class ClusterViewsPage(Page[ClusterViews]): ...
