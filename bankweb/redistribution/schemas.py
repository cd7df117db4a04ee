"""REST bodies of redistributions, the shard map, traffic and partitions."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import UNSET, Meta, UnsetType, field

from bankweb.redistribution.observing import WAIT_MAX_S
from bankweb.rest.bodies import Body, Document, RequestBody, Time, about, example, page_of


class PlanOptions(RequestBody):
    dry_run: Annotated[bool, about("If false, the plan is carried out immediately."), example(True)] = True
    max_moves: Annotated[int, Meta(ge=0, le=10_000_000)] | UnsetType = UNSET
    price: Annotated[float, Meta(ge=0, le=1_000)] | UnsetType = UNSET
    epsilon: Annotated[float, Meta(ge=0.001, le=1)] | UnsetType = UNSET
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


class TriggerSettings(RequestBody):
    on: bool | UnsetType = UNSET
    high_pct: Annotated[float, Meta(ge=0, le=100)] | UnsetType = UNSET
    low_pct: Annotated[float, Meta(ge=0, le=100)] | UnsetType = UNSET
    load_high_pct: Annotated[float, Meta(ge=0, le=10_000)] | UnsetType = UNSET
    window_s: Annotated[float, Meta(ge=1, le=3_600)] | UnsetType = UNSET
    cooldown_s: Annotated[float, Meta(ge=0, le=86_400)] | UnsetType = UNSET


class Figures(Body):
    cross_shard_pct: Annotated[float, about("Percent of the transactions that touch two clusters.")]
    load_imbalance_pct: Annotated[float, about("Load of the busiest cluster above the mean, in percent.")]
    account_imbalance_pct: float
    window: Annotated[int, about("Transactions that these figures are computed from.")]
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


class MoveProgress(Body):
    moved: int
    total: int
    eta_s: float | None


class ObservationProgress(Body):
    transactions: Annotated[int, about("Recent transactions that a plan could use.")]
    needed: Annotated[int, about("Transactions that a plan needs, roughly.")]
    eta_s: Annotated[float | None, about("Seconds until there are enough; null if this rate is too low.")]


class Redistribution(Body):
    id: str
    plan: Annotated[str, about("Digest of the moves.")]
    status: Literal["planning", "planned", "refused", "running", "paused", "done", "aborted", "failed"]
    reason: Annotated[str | None, about("Why it was refused, or failed.")]
    origin: Literal["hand", "automatic", "rollback"]
    undoes: Annotated[str | None, about("Id of the redistribution that a rollback undoes.")]
    actor: str
    created: Time
    started: Time | None
    ended: Time | None
    options: Document
    observing: Annotated[ObservationProgress | None, about("Set while the plan waits for traffic.")]
    progress: MoveProgress
    before: Figures | None
    predicted: Annotated[Figures | None, about("Estimated on held-out traffic, which planning did not use.")]
    observed: Annotated[Figures | None, about("Measured in the seconds after the last move.")]


class RedistributionDetail(Redistribution):
    moves: Annotated[list[list[int]], about("[account, from, to].")]
    table: Annotated[list[Document], about("Figures after the first n moves, for several n.")]
    series: Annotated[
        list[list[float | None]],
        about(
            "Rows of [seconds since the start, cross-cluster percentage, accounts moved, "
            "commits per second, p99 in ms]."
        ),
    ]


class Move(Body):
    account: int
    source: int = field(name="from")
    target: int = field(name="to")
    saved: Annotated[int, about("Transactions that no longer cross clusters.")]
    partners_here: Annotated[int, about("Transactions shared with accounts of its old cluster.")]
    partners_there: Annotated[int, about("Transactions shared with accounts of its new cluster.")]
    load: Annotated[int, about("Accesses to the account.")]


class PartitionerLevels(Body):
    method: str | None
    events: Annotated[list[Document], about("Trace events of the kinds hg.level, hg.moves and hg.quality.")]
    snapshot: Annotated[Document | None, about("The busiest accounts (`vertices`) and the heaviest `nets`.")]
    course: Annotated[
        list[list[float]],
        about(
            "Rows of [moves made, cut (km1), load imbalance, account imbalance]. An imbalance is the "
            "percentage by which the heaviest cluster exceeds the mean."
        ),
    ]


class ShardMap(Body):
    epoch: int
    moved: Annotated[int, about("Accounts that have changed their owner.")]
    accounts: int
    clusters: list[Document]
    ranges: Annotated[list[list[int]], about("[first, last, cluster].")]
    per_cell: Annotated[int, about("The number of accounts per cell.")]
    cells: Annotated[list[int], about("Cluster of each cell.")]
    heat: Annotated[list[int], about("Accesses of each cell.")]
    recent_s: Annotated[float, about("Seconds that heat covers.")]
    moving: Annotated[list[Document], about("Accounts being moved: account, from, to.")]


class AccessStats(Body):
    half_life_s: Annotated[float, about("Age at which traffic has half weight: 60 s, or more at low rates.")]
    transactions: Annotated[int, about("Transactions in the sample, which thins out with age.")]
    active: Annotated[int, about("The number of accounts in these transactions.")]
    reads: int
    silent: Annotated[list[int], about("Nodes that did not answer; their traffic is missing.")]
    missed: Annotated[int, about("Entries that nodes dropped before the site read them.")]
    cross_shard_pct: float | None
    clusters: list[Document]
    recent_s: float
    hot: Annotated[list[Document], about("The most accessed accounts: account, cluster, count.")]
    history: Annotated[
        Document, about("Access counts: a row per interval, newest first; a column per account range.")
    ]


class MoveReason(Body):
    account: int
    place: Annotated[int, about("Place in the order of moves, from 1.")]
    of: int  # the number of moves in the plan
    saved: Annotated[int, about("Transactions of the window that no longer cross clusters.")]
    partners_here: Annotated[int, about("Transactions shared with accounts of its old cluster.")]
    partners_there: Annotated[int, about("The same for its new cluster, at the time of its move.")]
    load: Annotated[int, about("Accesses to the account.")]
    window: int | None
    partners: Annotated[list[Document], about("The accounts that it shares most transactions with.")]
    from_plan: Annotated[bool, about("False if `partners` comes from current traffic, not from the plan.")]
    load_pct: Annotated[
        list[Document] | None, about("Each cluster's load in percent, before and after the move.")
    ]
    undoes: str | None
    part: int | None
    phase: str | None
    moved: bool
    began_us: Annotated[int | None, about("UTC microseconds.")]
    took_ms: float | None
    together: Annotated[int, about("The number of accounts in its batch (`part`).")]


class Partition(Body):
    id: int
    name: Annotated[str, about("Name of the file.")]
    status: Literal["queued", "running", "done", "failed", "cancelled"]
    error: str | None
    actor: str
    created: Time
    started: Time | None
    ended: Time | None
    parameters: Annotated[Document, about("parts, imbalance_pct, seed; vertices, nets and pins of the file.")]
    progress: Annotated[Document, about("Searches done, their total, and the lowest cut (km1) so far.")]
    result: Annotated[Document | None, about("The output of `partition --json`.")]


class Trigger(Body):
    on: bool
    high_pct: float
    low_pct: float
    load_high_pct: float
    window_s: float
    cooldown_s: float
    armed: bool
    said: Annotated[str, about("The trigger's decision after its latest check.")]


RedistributionPage = page_of(Redistribution)
MovePage = page_of(Move)
PartitionPage = page_of(Partition)
