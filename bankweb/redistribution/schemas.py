"""REST bodies of redistributions, the map, the shard map, traffic and partitions."""

from typing import Annotated, Final, Literal

from msgspec import UNSET, Meta, UnsetType, field

from bankweb.benchmarks.schemas import MarkKind
from bankweb.orchestration.schemas import ClusterState
from bankweb.rest.bodies import Body, Document, IsoTime, Page, RequestBody, about, example
from bankweb.runs.records import Status

WAIT_MAX_S: Final = 80.0
"""The longest wait for traffic that a REST client may request."""
NETS_MAX: Final = 60

type State = Literal["traffic", "groups", "plan", "move", "result"]
type Step = Literal["observing", "searching", "waiting", "moving", "measuring", "over"]
type Purpose = Literal["plan", "move", "drain", "fill", "undo"]
type Source = Literal["own", "load", "ambient", "other", "none"]
type TrafficOrigin = Literal["trial", "load", "user"]
Verdict = Literal["too_little", "few", "no_groups", "hubs", "together", "scattered"]
type ClipRole = Literal["first", "slowest", "rolled_back", "fault"]
type Subject = Literal["flowing", "last_traffic", "few", "ambient", "none"]


class PlanOptions(RequestBody):
    """The options of a new plan."""

    dry_run: Annotated[bool, about("If false, the plan is carried out immediately."), example(True)] = True
    max_moves: Annotated[int, Meta(ge=0, le=10_000_000)] | UnsetType = UNSET
    # The number of cross-cluster transactions in the window that a move must save.
    price: Annotated[float, Meta(ge=0, le=1_000)] | UnsetType = UNSET
    # The allowed imbalance of accounts between the clusters, as a fraction.
    epsilon: Annotated[float, Meta(ge=0.001, le=1)] | UnsetType = UNSET
    # The same for their load. If it is null, the load is ignored.
    load_epsilon: Annotated[float, Meta(ge=0.001, le=10)] | UnsetType | None = UNSET
    seed: Annotated[int, Meta(ge=0, le=2**31 - 1)] | UnsetType = UNSET
    wait_s: (
        Annotated[
            float,
            Meta(ge=0, le=WAIT_MAX_S),
            about("The longest wait, in seconds, for enough traffic to plan from."),
        ]
        | UnsetType
    ) = UNSET
    traffic: (
        Annotated[
            Literal["recorded", "auto", "few", "own"],
            about(
                "What to plan from. `recorded` (the default): the recent traffic. `auto`: the same, but if"
                " there is hardly any, the site sends transfers of its own. `own`: it does so in any case."
                " `few`: exactly the `few` of `/api/map/now/`."
            ),
        ]
        | UnsetType
    ) = UNSET
    background: Annotated[bool, about("Answer at once, while the plan is being made.")] | UnsetType = UNSET
    quick: (
        Annotated[
            bool, about("Plan by label propagation and FM. The default until the partitioner is compiled.")
        ]
        | UnsetType
    ) = UNSET
    multilevel: (
        Annotated[bool, about("Use the multilevel search, even if another method would win.")] | UnsetType
    ) = UNSET


class FillOptions(RequestBody):
    dry_run: Annotated[bool, about("Only make the plan, which `apply/` carries out."), example(True)] = False


class NewCluster(RequestBody):
    nodes: (
        Annotated[int, Meta(ge=1, le=30), about("By default, as many as the first cluster has.")] | UnsetType
    ) = UNSET


class DrainOptions(RequestBody):
    into: Annotated[int | None, about("The cluster that gets all accounts, if one should."), example(2)] = (
        None
    )


class Heir(RequestBody):
    into: Annotated[int, about("The cluster that takes over its history and its outcomes."), example(2)]


class Retirement(Body):
    """The result of retiring `cluster`, whose heir is the cluster `into`."""

    cluster: int
    into: int
    nodes: Annotated[list[int], about("They may be switched off. A bank on one machine stops them itself.")]
    detail: str


class Size(RequestBody):
    nodes: Annotated[int, Meta(ge=1, le=30), example(5)]


class AccountsToMove(FillOptions, kw_only=True):
    """Name accounts in `accounts`, in `ranges`, or in both."""

    accounts: Annotated[list[int], example([21, 22])] = field(default_factory=list)
    ranges: Annotated[
        list[Annotated[list[int], Meta(min_length=2, max_length=2)]], about("[first, last], both included.")
    ] = field(default_factory=list)
    to: Annotated[int, about("The cluster that gets them."), example(2)]


class TriggerSettings(RequestBody):
    """Changes to the settings of the trigger, which starts redistributions automatically."""

    on: bool | UnsetType = UNSET
    # The trigger fires above this percentage of cross-cluster transactions.
    high_pct: Annotated[float, Meta(ge=0, le=100)] | UnsetType = UNSET
    # After refused plans it rests for some windows, unless the percentage drops below this value.
    low_pct: Annotated[float, Meta(ge=0, le=100)] | UnsetType = UNSET
    # It also fires above this load imbalance.
    load_high_pct: Annotated[float, Meta(ge=0, le=10_000)] | UnsetType = UNSET
    # The period of traffic that each check covers.
    window_s: Annotated[float, Meta(ge=1, le=3_600)] | UnsetType = UNSET
    # The minimum time between two automatic plans that move accounts.
    cooldown_s: Annotated[float, Meta(ge=0, le=86_400)] | UnsetType = UNSET


class Figures(Body):
    """Metrics of the traffic under one placement of the accounts."""

    cross_shard_pct: Annotated[float, about("Percent of the transactions that touch two clusters.")]
    load_imbalance_pct: Annotated[float, about("Load of the busiest cluster above the mean, in percent.")]
    account_imbalance_pct: float
    window: Annotated[int, about("The number of transactions that these figures are computed from.")]
    throughput_tps: (
        Annotated[
            float | None,
            about("Commits per second; null without traffic. Predicted values assume full load."),
        ]
        | UnsetType
    ) = UNSET
    load: Annotated[str, about("The name of the running benchmark, or empty.")] | UnsetType = UNSET
    processes_per_cpu: (
        Annotated[float, about("The one-minute load average of the site's machine, per CPU.")] | UnsetType
    ) = UNSET


class Prediction(Figures, kw_only=True):
    """The metrics that a plan is expected to achieve.

    The optional fields are present in plans of the bank's own partitioner. Fills and drains have only
    `fitted_pct` and `fitted_until`.
    """

    low_pct: (
        Annotated[float, about("The range of `cross_shard_pct`, if traffic stays alike.")] | UnsetType
    ) = UNSET
    high_pct: float | UnsetType = UNSET
    unseen_pct: (
        Annotated[
            float, about("Percent of the test transactions with an account that the plan has not seen.")
        ]
        | UnsetType
    ) = UNSET
    accounts_seen: Annotated[int, about("The accounts in the window.")] | UnsetType = UNSET
    price: Annotated[float, about("The cost of one move, in cross-cluster transactions.")] | UnsetType = UNSET
    paid_after: (
        Annotated[int | None, about("Transactions until the moves have saved their price; null for never.")]
        | UnsetType
    ) = UNSET
    fitted_pct: (
        Annotated[float, about("The share across clusters of the transactions that the plan was made from.")]
        | UnsetType
    ) = UNSET
    fitted_until: (
        Annotated[IsoTime, about("The plan has seen no transaction after this time.")] | UnsetType
    ) = UNSET
    stays_uneven: (
        Annotated[bool, about("The load stays uneven, because evening it out would split groups.")]
        | UnsetType
    ) = UNSET


class MoveProgress(Body):
    moved: int
    total: int
    eta_s: float | None


class ObservationProgress(Body):
    """The progress of a plan that is waiting for enough traffic."""

    transactions: Annotated[int, about("Recent transactions that a plan could use.")]
    needed: Annotated[int, about("Transactions that a plan needs, roughly.")]
    eta_s: Annotated[float | None, about("Seconds until there are enough; null if traffic is too light.")]


class OurFigures(Figures, kw_only=True):
    """For comparison with an uploaded partition: what the bank's partitioner achieves on the same traffic."""

    moves: int
    method: Annotated[str, about("Empty if it would refuse to plan.")]


class EffectOnLastTraffic(Body):
    """How the moves change the share across clusters of the last traffic before them.

    That traffic is the sample which `/api/map/now/` showed as `last_traffic` at the time.
    """

    origin: TrafficOrigin
    before_pct: float
    after_pct: Annotated[
        float, about("With all planned moves; once it has ended, with those that were made.")
    ]
    expected_pcts: (
        Annotated[list[float], about("Both figures for new transactions, if a plan was made from these.")]
        | UnsetType
    ) = UNSET


class Costs(Body):
    """What the moves have cost so far. A p99 is measured at the leaders, and is null below 50 samples."""

    batches: Annotated[int, about("Those that are over.")]
    rolled_back: int
    frozen_median_ms: Annotated[float | None, about("The median time for which a move blocked an account.")]
    frozen_longest_ms: float | None
    transfers: Annotated[int, about("Answered while accounts moved, also in bulks.")]
    waited: Annotated[int, about("Transfers outside bulks that were resent because an account was moving.")]
    rerouted: Annotated[int, about("Other transfers that were resent because they went to a former owner.")]
    p99_before_ms: float | None
    p99_during_ms: float | None
    p99_after_ms: float | None


class Redistribution(Body):
    id: str
    plan: Annotated[str, about("Digest of the moves.")]
    status: Literal["planning", "planned", "refused", "running", "paused", "done", "aborted", "failed"]
    reason: Annotated[str | None, about("Why it was refused, or failed, or cannot go on.")]
    origin: Literal["hand", "automatic", "rollback"]  # "hand": requested by a user
    undoes: Annotated[str | None, about("Id of the redistribution that a rollback undoes.")]
    purpose: Annotated[Purpose, about("`plan`: that of the planner, or an uploaded one.")]
    cluster: Annotated[int | None, about("The one that is drained or filled, or that a move goes to.")]
    actor: str
    created: IsoTime
    started: IsoTime | None
    ended: IsoTime | None
    options: Document
    observing: Annotated[ObservationProgress | None, about("Set while the plan waits for traffic.")]
    progress: MoveProgress
    before: Figures | None
    predicted: Annotated[Prediction | None, about("For all moves; estimated on held-out, newest traffic.")]
    observed: Annotated[Figures | None, about("Measured in the seconds after the last move.")]
    speedup: Annotated[
        float | None,
        about(
            "The `observed` throughput divided by that `before`; "
            "null unless the moves explain it, and for the plan of a benchmark, which has its own `ratio`."
        ),
    ]
    costs: Annotated[Costs | None, about("Null before the first move.")]
    state: Annotated[State, about("How far it has come.")]
    step: Step
    continues: Annotated[bool, about("It is planned, and is about to be applied without a request.")]
    own_traffic: Annotated[bool, about("The site sends the transfers that it is planned and measured with.")]
    method: Annotated[
        str | None, about("What found the placement; before release 0.13, perhaps its trial's.")
    ]
    cause: Annotated[
        Literal["too_little", "no_groups", "hubs", "together", "down"] | None,
        about("Why the plan was refused."),
    ]
    ours: Annotated[OurFigures | None, about("For an uploaded partition: to compare with `predicted`.")]
    remarks: Annotated[list[str], about("Sentences with caveats about the figures.")]
    last_traffic: Annotated[
        EffectOnLastTraffic | None,
        about("Set for a move by hand, a drain, a fill, a rollback, or a plan that was cut short."),
    ]
    outlived: Annotated[bool, about("The bank has been reset, restored or replaced since.")]


class RedistributionDetail(Redistribution):
    moves: Annotated[list[list[int]], about("[account, from, to].")]
    names: Annotated[dict[str, str], about("The names that a replayed file gave to the accounts that move.")]
    table: Annotated[list[Document], about("Figures after the first n moves of the plan, for several n.")]
    series: Annotated[
        list[list[float | None]],
        about(
            "Rows of [seconds since the start, cross-cluster percentage, accounts moved, "
            "commits per second, p99 in ms]."
        ),
    ]


class Move(Body):
    """One move of a plan, with the counts from the window that explain it."""

    account: int
    name: Annotated[str | None, about("What a replayed file calls it.")]
    source: int = field(name="from")
    target: int = field(name="to")
    saved: Annotated[int, about("Transactions that no longer cross clusters.")]
    partners_here: Annotated[int, about("Transactions shared with accounts of its old cluster.")]
    partners_there: Annotated[int, about("Transactions shared with accounts of its new cluster.")]
    load: Annotated[int, about("Accesses to the account.")]


class PartitionerLevels(Body):
    """The steps by which the multilevel partitioner arrived at a plan."""

    method: str | None
    events: Annotated[list[Document], about("Trace events of the kinds hg.level, hg.moves and hg.quality.")]
    snapshot: Annotated[Document | None, about("The busiest accounts (`vertices`) and the heaviest `nets`.")]
    # How the cut and the balance change over the course of the moves.
    course: Annotated[
        list[list[float]],
        about(
            "Rows of [moves made, cut (km1), load imbalance, account imbalance]. An imbalance is the "
            "percentage by which the heaviest cluster exceeds the mean."
        ),
    ]


class Net(Body):
    """A set of accounts, and the number of transactions that had exactly these."""

    accounts: list[int]
    transactions: int


class Picture(Body, kw_only=True):
    """Accounts as dots. `dots`, `owners`, `targets`, `groups` and `loads` have an item for each dot."""

    accounts: int
    clusters: list[int]
    sizes: Annotated[list[int], about("The number of accounts in each cluster.")]
    states: Annotated[list[ClusterState], about("Of each cluster; only in `/api/map/`.")] | UnsetType = UNSET
    dots: Annotated[list[int], about("The account of each dot; at most 20,000.")]
    per_dot: Annotated[int, about("How many accounts a dot with a load stands for.")]
    per_idle_dot: int
    owners: list[int]
    targets: Annotated[list[int] | None, about("The owners after the plan.")]
    order: Annotated[list[int], about("The indexes of the dots that move, in the plan's order.")]
    names: (
        Annotated[dict[str, str], about("Of the hubs, by account, if a replay has named them.")] | UnsetType
    ) = UNSET
    groups: Annotated[
        list[int], about("Each dot's group of trading partners; 0 is the largest, and -1 is none.")
    ]
    loads: Annotated[list[int], about("Transactions in the window.")]
    ties: Annotated[list[list[int]], about("Random transactions, each as two or more indexes into `dots`.")]
    lens: Annotated[list[Net], about("All nets within one group, and its regular outsiders.")] = field(
        default_factory=list
    )
    cut_nets: Annotated[list[Net], about("The heaviest among `dots` that are cut, after any plan.")] = field(
        default_factory=list
    )
    group_count: int
    inside_pct: Annotated[float | None, about("Percent of the transactions that stay inside a group.")]
    transactions: int
    cross_shard_pct: float | None
    verdict: Annotated[
        Verdict, about("What the traffic is like. If its groups are `scattered`, a plan will help.")
    ]


class Division(Body):
    """How the method whose placement a plan uses has divided the accounts of the plan's window."""

    method: str
    transactions: int
    accounts: Annotated[int, about("Those that were searched.")]
    cut_pct: Annotated[float, about("Percent of the transactions that cross clusters before the first step.")]
    km1: Annotated[int, about("The clusters that the transactions then touch, less one for each.")]
    steps: Annotated[
        list[Document],
        about(
            "Each has a `kind` and a `level`. `contract` leaves `vertices` and `nets`, and `onto` has each"
            " dot's vertex, or -1. `place`, `refine` and `settle` have `moved` vertices, their `moves` as"
            " [dot, cluster], and `cut_pct` and `km1` afterwards."
        ),
    ]
    candidates: Annotated[
        list[Document],
        about(
            "The results compared, winner first: `method`, `cut_pct`, `km1`, `moves`, `load_imbalance_pct`."
            " In a trial, `unseen_cut_pct` is the cut of the transactions that it has left out."
        ),
    ]
    compared_on: Annotated[Literal["trial", "window"], about("A trial leaves out the newest transactions.")]
    why: Annotated[str, about("Why the winner won; empty if there was no other candidate.")]


class StoredPicture(Picture):
    search: Annotated[
        list[Document],
        about("Only before release 0.13: each run of a `method`, with its `levels` and `cuts`."),
    ]
    division: Annotated[Division | None, about("Null unless a search has made the plan.")] = None
    ties_after: (
        Annotated[
            list[list[int]],
            about("A sample of the transactions after the moves, like `ties` in `/api/map/now/`."),
        ]
        | UnsetType
    ) = UNSET


class MoveBatch(Body):
    number: int
    source: int = field(name="from")
    target: int = field(name="to")
    phase: Annotated[str, about("`moving`, `flipped`, `rolled_back` or `nothing_taken`.")]
    count: Annotated[int, about("Its accounts; once it has flipped, only those that have moved.")]
    dots: Annotated[list[int], about("Those of them that have a dot, as indexes into the picture's `dots`.")]
    began_us: Annotated[int, about("UTC microseconds.")]
    took_ms: Annotated[float, about("How long its accounts were frozen; without `frozen_us`, an estimate.")]
    frozen_us: Annotated[int | None, about("When that began; null if no node could tell.")]
    phases_ms: Annotated[
        list[float],
        about("Copy, flip and activation, or copy and rollback; empty if the source's leader changed."),
    ]


class TimelineLatency(Body):
    from_us: int
    p50_ms: float
    p99_ms: float


class TimelineMark(Body):
    at_us: int
    kind: MarkKind
    text: str


class BatchClip(Body):
    number: int
    role: Annotated[
        ClipRole, about("Why it is kept. `fault`: it was the slowest batch during the latest fault.")
    ]


class Timeline(Body):
    """The latency, faults and elections while accounts were moving. Times are UTC microseconds."""

    span_us: Annotated[int, about("The time that an item of `latency` covers.")]
    latency: list[TimelineLatency]
    marks: Annotated[list[TimelineMark], about("Faults, recoveries and elections.")]
    clips: Annotated[list[BatchClip], about("The batches that the stage can play.")]


class MoveBatches(Body):
    batches: list[MoveBatch]
    now_us: Annotated[int, about("The site's present time, in UTC microseconds.")]
    next: Annotated[int, about("The first batch that is not over or not listed: ask for it as `after`.")]
    redistribution: Redistribution


class LastTraffic(Body):
    """A stored sample of the last traffic that was not ambient, judged against the present owners."""

    origin: Annotated[TrafficOrigin, about("`load`: a benchmark, a scenario or a test set on this site.")]
    ended: Annotated[IsoTime, about("The time of its newest transaction.")]
    age_s: float
    transactions: Annotated[int, about("The number of transactions that the sample was drawn from.")]
    cross_shard_pct: float
    verdict: Verdict
    newer_ties: Annotated[list[list[int]], about("The few real transactions since then, like `ties`.")]
    is_planned_for: Annotated[
        bool, about("The groups are scattered, but the last plan saw this traffic and could do no better.")
    ]


class Headline(Body):
    """The share across clusters that the map shows."""

    of: Annotated[
        Subject,
        about(
            "The first of these that exists: a load that is `flowing`, the `last_traffic`, a `few`"
            " transfers of the last ten minutes, `ambient` traffic."
        ),
    ]
    transactions: Annotated[int, about("The number of transactions that the share is computed from.")]
    cross_shard_pct: float | None
    expected_pct: (
        Annotated[
            float, about("The share for new transactions, if a plan, fill or drain was made from these.")
        ]
        | UnsetType
    ) = UNSET


class ClusterChange(Body):
    cluster: int
    text: str
    is_over: bool


class TrafficNow(Body):
    ties: Annotated[list[list[int]], about("Random transactions: the accounts, then the cluster of each.")]
    cross_shard_pct: float | None
    transactions: int
    span_s: Annotated[float, about("The period of these figures.")]
    throughput_tps: float
    source: Annotated[Source, about("Who sends the traffic.")]
    own_window: Annotated[bool, about("The last load was the site's own, so `auto` would send it again.")]
    clusters: list[int]
    sizes: Annotated[list[int], about("The number of accounts in each cluster.")]
    states: Annotated[list[ClusterState], about("The state of each cluster.")]
    adding: Annotated[str | None, about("What the adding of a cluster is doing, if one is under way.")]
    change: Annotated[ClusterChange | None, about("A resize or a retirement, until a minute after its end.")]
    epoch: Annotated[int, about("The number of moves since the last reset.")]
    few: Annotated[Document | None, about("The `transfers` since the last load, if few and some `crossing`.")]
    redistribution: Annotated[Redistribution | None, about("The one that is being planned or carried out.")]
    headline: Headline
    last_traffic: LastTraffic | None
    ambient_ties: Annotated[list[list[int]], about("Like `ties`, of the ambient traffic alone.")]
    needs_trial: Annotated[bool, about("A plan with the traffic `auto` would send trial transfers.")]


class AccountPartners(Body):
    account: int
    name: Annotated[str | None, about("What a replayed file calls it.")]
    cluster: int
    partner_count: int
    transactions: Annotated[int, about("Those that the partners are counted in.")]
    nets: Annotated[list[Net], about(f"Its heaviest nets, {NETS_MAX} at most.")]
    partners: Annotated[list[Document], about("Each has account, name, cluster, transactions.")]
    is_of_plan: Annotated[bool, about("The transactions are those that a plan was made from.")] = False


class EpochCast(Body):
    """The accounts of a replayed file of transfers, as dots on the map.

    `opened`, `first_partners` and `follows` have an item for each dot. In the last two, -1 means no dot.
    """

    accounts: int
    transfers: int
    dots: Annotated[list[int], about("The number of each dot's name; at most 20,000.")]
    opened: Annotated[list[float], about("How far into its epoch the first transfer is, from 0 to 1.")]
    first_partners: list[int]
    hubs: Annotated[list[int], about("Indexes into `dots`, the busiest first.")]
    hub_names: list[str]
    follows: Annotated[list[int], about("The hub that it trades with most.")]


class EpochFrame(Body):
    epoch: int
    owners: Annotated[list[int], about("The cluster of each dot during the epoch; 0 if it is not open yet.")]
    sizes: Annotated[list[int], about("The number of names in each cluster.")]
    loads: Annotated[list[int], about("The accesses to each cluster in the epoch, two for a transfer.")]
    hub_loads: Annotated[list[int], about("The transfers of each hub so far.")]
    ties: Annotated[list[list[int]], about("Random transfers of the epoch, in order, as two dots.")]


class EpochPictures(Body):
    status: Status
    error: str | None
    epoch_count: int
    epochs: Annotated[list[Document], about("The finished ones, as in the benchmark's result.")]
    baselines: list[Document]
    cast: Annotated[EpochCast | None, about("Only with the first frame.")]
    frames: list[EpochFrame]


class ShardMap(Body):
    """Which cluster owns which accounts. For display, consecutive accounts are grouped into cells."""

    epoch: int
    moved: Annotated[int, about("Accounts that have changed their owner.")]
    accounts: int
    clusters: list[Document]
    ranges: Annotated[list[list[int]], about("[first account, last account, cluster].")]
    per_cell: Annotated[int, about("The number of accounts per cell.")]
    cells: Annotated[list[int], about("Cluster of each cell.")]
    heat: Annotated[list[int], about("The number of recent accesses to each cell.")]
    recent_s: Annotated[float, about("The period that `heat` covers, in seconds.")]
    moving: Annotated[list[Document], about("Accounts being moved: account, from, to.")]


class AccessStats(Body):
    """Statistics of a sample of recent transactions. Older ones are dropped from it at random."""

    half_life_s: Annotated[
        float, about("The sample's half-life: 60 s, more for light traffic, or 0 if nothing is dropped.")
    ]
    transactions: Annotated[int, about("The number of transactions in the sample.")]
    active: Annotated[int, about("The number of accounts in these transactions.")]
    reads: int
    silent: Annotated[list[int], about("Nodes that did not answer; their traffic is missing.")]
    missed: Annotated[int, about("Traffic records that nodes dropped before the site read them.")]
    cross_shard_pct: float | None
    clusters: list[Document]
    recent_s: float  # the period that `hot` covers
    hot: Annotated[list[Document], about("The most accessed accounts: account, cluster, count.")]
    history: Annotated[
        Document, about("Access counts: a row per interval, newest first; a column per account range.")
    ]


class MoveReason(Body):
    """Why a plan moves an account, and what happened to that move."""

    account: int
    name: str | None
    source: int = field(name="from")
    target: int = field(name="to")
    place: Annotated[int, about("Position of the move in the plan, starting at 1.")]
    of: int  # the number of moves in the plan
    saved: Annotated[int, about("Transactions of the window that no longer cross clusters.")]
    partners_here: Annotated[int, about("Transactions shared with accounts of its old cluster.")]
    partners_there: Annotated[int, about("The same for its new cluster, at the time of its move.")]
    load: Annotated[int, about("Accesses to the account.")]
    window: int | None  # the number of transactions in the window
    partners: Annotated[list[Document], about("The accounts that it shares most transactions with.")]
    from_plan: Annotated[bool, about("False if the plan has not stored `partners`, which is then empty.")]
    load_pct: Annotated[
        list[Document] | None, about("Each cluster's load in percent, before and after the move.")
    ]
    undoes: str | None  # for a rollback, the id of the redistribution that it undoes
    part: int | None  # the number of the batch in which the account moves
    phase: str | None  # the state of that batch
    moved: bool
    pending: Annotated[bool, about("It has not moved, but its plan may still move it.")]
    began_us: Annotated[int | None, about("UTC microseconds.")]
    took_ms: float | None
    together: Annotated[int, about("The number of accounts in its batch (`part`).")]


class Partition(Body):
    """A job that partitions the hypergraph in an uploaded file."""

    id: int
    name: Annotated[str, about("Name of the file.")]
    status: Status
    error: str | None
    actor: str
    created: IsoTime
    started: IsoTime | None
    ended: IsoTime | None
    parameters: Annotated[
        Document,
        about("The options (parts, imbalance_pct, seed) and the size of the file (vertices, nets, pins)."),
    ]
    progress: Annotated[
        Document, about("How many searches are done, their total, and the lowest cut (km1) so far.")
    ]
    result: Annotated[Document | None, about("The output of `partition --json`.")]


class Trigger(Body):
    """The settings and the state of the trigger, which starts redistributions automatically."""

    on: bool
    high_pct: float
    low_pct: float
    load_high_pct: float
    window_s: float
    cooldown_s: float
    armed: bool  # false while it rests after refused plans
    said: Annotated[str, about("The trigger's decision after its latest check.")]


class RedistributionPage(Page[Redistribution]): ...


class MovePage(Page[Move]): ...


class PartitionPage(Page[Partition]): ...
