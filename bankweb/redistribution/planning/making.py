"""Makes one plan: waits for traffic, draws its picture, and runs the partitioner."""

import asyncio
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET

from bankweb.ledger.spared import spared
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.names import names
from bankweb.redistribution.outage import outage
from bankweb.redistribution.planning.conditions import conditions, measured_tps, set_throughput
from bankweb.redistribution.planning.observing import Observing, current_load
from bankweb.redistribution.planning.overfitting import fitted_to
from bankweb.redistribution.planning.own_load import OwnLoad
from bankweb.redistribution.records import ABORTED, PLANNED, REFUSED
from bankweb.redistribution.traffic import FEW_MAX, coverage_of, gatherer, loads, now_ms, without_ambient
from bankweb.rest.problems import Problem
from consensus.redistribution.plans import Placement, PlanError, adopt, make_plan, partition_exactly

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample
    from consensus.redistribution.picture import PictureMembers, Verdict

# The values of the option ``traffic``.
RECORDED: Final = "recorded"
AUTO: Final = "auto"
FEW: Final = "few"
OWN: Final = "own"

DRIFT_PERIODS: Final = 8
"""If the traffic's pattern has changed within the window, the planner splits it into this many periods.

A window of steady traffic is planned as one period.
"""
PERIOD_MIN: Final = 1_000
"""The fewest transactions in each of the periods into which the planner splits changing traffic.

The share across of fewer transactions would depend mostly on chance, or on the order in which the transfers
of one bulk happened to end.
"""
WINDOW_KEPT_MAX: Final = 50_000
"""To explain itself later, a plan stores its trial traffic, or a window of up to this many transactions."""
MISSES_MAX: Final = 10
AUTO_WAIT_S: Final = 300.0
THROUGHPUT_SPAN_S: Final = 5.0
"""The time over which the throughput before a plan is averaged."""
EVENTS_TRACED_MAX: Final = 600
"""At most this many of the partitioner's events are added to the trace. The stored plan has no such limit."""
MOVES_TRACED_MAX: Final = 40
"""An event in the trace lists at most this many moves."""
PARTITIONER_OPTIONS: Final = (
    "max_moves",
    "price",
    "epsilon",
    "load_epsilon",
    "seed",
    "quick",
    "multilevel",
    "period",
)
OBSERVING_STOPPED: Final = "stopped while observing the traffic; there is no plan, and nothing moved"
SEARCH_STOPPED: Final = "stopped while searching for a placement; there is no plan, and nothing moved"
CAUSES: Final = {
    "no_groups": "accounts trade with all others alike, not in groups that a plan could bring together",
    "hubs": "a few hubs trade with everyone, and no cluster has room for all their partners",
    "together": "accounts that trade with each other share a cluster already",
}
UNREACHABLE: Final = "the accounts form groups, but within its limits no plan brings more of them together"

type Plan = dict[str, Any]


def trace(kind: str, row: Redistribution, **fields: Any) -> None:
    connections().on_event({"k": kind, "n": 0, "plan": row.key, **fields})


class Planning:
    """Computes the plan of the redistribution ``row``.

    Args:
        locked: accounts that must not move.
        given: an uploaded partition, which becomes the plan in place of the partitioner's result.
    """

    def __init__(self, row: Redistribution, locked: set[int] | None = None, given: Ids | None = None) -> None:
        self.row = row
        self.load = OwnLoad()
        self.observing: Observing | None = None
        """The wait for enough traffic, while it is in progress; otherwise None."""
        self.picture: PictureMembers | None = None
        """The data from which the map draws the accounts; None until their groups are found."""
        self._locked, self._given = locked or set(), given
        traffic = row.options.get("traffic", RECORDED)
        self._traffic = AUTO if traffic == OWN else traffic
        row.own_traffic = traffic == OWN
        self._events: list[dict[str, Any]] = []
        self._search_task: asyncio.Future[dict[str, Any]] | None = None
        self._is_stopped = False

    def stop(self) -> None:
        self._is_stopped = True
        if self.observing is not None:
            self.observing.stop()
        if self._search_task is not None:
            self._search_task.cancel()

    async def run(self) -> dict[str, Any]:
        """Collect traffic and compute the plan. Returns the values to store in the redistribution's row.

        Raises a Problem (503) if the partitioner fails.
        """
        sample = await self._collect_traffic()
        if self._is_stopped:
            return {"status": ABORTED, "reason": OBSERVING_STOPPED, "ended": records.now()}
        self._search_task = asyncio.ensure_future(self._search(sample))
        try:
            return await self._search_task
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if task is None or task.cancelling():  # the site is shutting down
                raise
            return {"status": ABORTED, "reason": SEARCH_STOPPED, "ended": records.now()}
        except PlanError as error:
            raise Problem("unavailable", str(error)) from error

    async def _collect_traffic(self) -> Sample:
        traffic, options = gatherer(), self.row.options
        seed = int(options.get("seed", 0))
        wait_s = float(options.get("wait_s") or (AUTO_WAIT_S if self._traffic == AUTO else 0.0))
        await traffic.gather(fresh_s=0.0)
        if self._traffic == FEW:
            return traffic.few_transfers()
        if options.get("period"):
            return await traffic.whole_window()
        if self._traffic == AUTO:
            loads().forget_scripts()
        if (self._traffic == AUTO or self._given is not None) and loads().is_own and current_load() is None:
            self.row.own_traffic = True  # the window is of our own load, which must also measure the plan
        if not wait_s or self._is_stopped:
            return await traffic.window(seed)
        self.observing = Observing(wait_s, seed, self.load if self._traffic == AUTO else None)
        if self.row.own_traffic:
            self.load.start()
        try:
            sample = await self.observing.wait()
        finally:
            self.observing = None
            self.row.own_traffic |= self.load.is_running
        await traffic.gather(fresh_s=0.0)  # accounts may have moved since the nodes last reported
        return sample

    async def _search(self, sample: Sample) -> dict[str, Any]:
        from consensus.redistribution.picture import Picture  # it needs NumPy

        placement, serving, taken_ms = gatherer().placement.frozen(), gatherer().serving(), now_ms()
        sample = sample.among(placement.accounts)
        span_s = min(THROUGHPUT_SPAN_S, max(1.0, (now_ms() - loads().flowing_ms) / 1_000))
        is_flowing = without_ambient(gatherer().traffic.since(now_ms(), span_s)).count > 0
        current_tps = measured_tps(self.load, span_s) if is_flowing and self._traffic != FEW else 0.0
        current_conditions = conditions(self.load)
        self.load.pause()  # it would only take the processor from the planner
        name_of = await asyncio.to_thread(names)
        picture = await asyncio.to_thread(
            Picture, sample, placement.blocks, placement.clusters, is_few=self._traffic == FEW, names=name_of
        )
        document = await asyncio.to_thread(picture.document)
        self.picture = document
        cause = ""
        if self._given is not None:
            plan = await self._plan_given(sample, serving, self._given)
        elif self._traffic == FEW:
            plan, cause = await _plan_few(sample, serving), "together" if sample.count else "too_little"
        elif (self._traffic == AUTO or refusal_of(sample)) and (down := outage()):
            reason = f"{down}, so the traffic is not complete"
            plan, cause = _refused_plan(reason, gatherer().figures_of(sample)), "down"
        elif sample.count <= FEW_MAX and (refusal := refusal_of(sample)):
            plan, cause = _refused_plan(refusal, gatherer().figures_of(sample)), "too_little"
        else:
            trace("hg.snapshot", self.row, vertices=coverage_of(sample).active, nets=sample.count)
            plan = await self._plan_for(sample, serving, document["dots"])
            if plan["status"] == "refused":
                cause, plan["reason"] = _why_it_would_not_pay(plan, picture.verdict, sample)
            if picture.groups.max() >= 0 and _stays_uneven(plan, sample, self.row.options):
                plan["predicted"]["stays_uneven"] = True
        # A reset ends the names, but not this plan.
        plan["names"] = {str(move[0]): name_of[move[0]] for move in plan["moves"] if move[0] in name_of}
        plan["clusters"] = gatherer().serving().clusters
        if sample.count <= WINDOW_KEPT_MAX or self.row.own_traffic:
            # One text, since lists would slow down every reading of the plan.
            plan["window"] = await asyncio.to_thread(
                lambda: msgspec.json.encode(sample.transactions()).decode()
            )
        is_refused = plan["status"] == "refused"
        set_throughput(plan["before"], plan["predicted"], current_tps)
        plan["before"] |= current_conditions
        if not is_refused:
            document = await asyncio.to_thread(picture.document, plan["moves"])
            if sample.count > FEW_MAX:
                target = placement.after(plan["moves"])
                plan["predicted"] |= await asyncio.to_thread(fitted_to, sample, target, taken_ms)
        return {
            "status": REFUSED if is_refused else PLANNED,
            "reason": plan["reason"],
            "cause": cause if is_refused else "",
            "method": plan.get("method", ""),
            "digest": plan["id"],
            "total": len(plan["moves"]),
            "before": plan["before"],
            "predicted": plan["predicted"],
            "ours": plan.pop("ours", None),
            "picture": records.packed({**document, "search": [], "division": plan.pop("division", None)}),
            "plan": await asyncio.to_thread(records.packed, plan),
            "events": records.packed(self._events),
            "ended": records.now() if is_refused else None,
        }

    async def _plan_for(self, sample: Sample, placement: Placement, dots: list[int]) -> Plan:
        from bankweb.redistribution.planning.earlier_groups import earlier_groups  # they need NumPy
        from consensus.redistribution.partitioner.request import PRICE
        from consensus.redistribution.reservations import has_drifted, is_steady, reservations

        asked = self.row.options
        options = {name: asked[name] for name in PARTITIONER_OPTIONS if name in asked}
        options["dots"] = [account - 1 for account in dots]
        is_made_up = self.row.own_traffic or loads().is_own
        locked = self._locked | (spared().accounts() if is_made_up else set())
        options["locked"] = sorted(account - 1 for account in locked if account <= placement.accounts)
        options["groups"] = await earlier_groups(self.row.incarnation, sample.vertices)
        may_be_unsteady = sample.count > FEW_MAX and "period" not in options
        if may_be_unsteady and not await asyncio.to_thread(is_steady, sample, placement.blocks):
            is_drifting = await asyncio.to_thread(has_drifted, sample, placement.blocks)
            options["period"] = (
                max(sample.count // DRIFT_PERIODS, PERIOD_MIN) if is_drifting else sample.count
            )
        if "period" in options:
            options["misses"] = await _misses()
        plan, self._events = await make_plan(sample, placement, options, self._on_search_event)
        if plan["status"] == "planned" and "period" not in options and sample.count:
            target, price = placement.after(plan["moves"]), options.get("price", PRICE)
            plan["predicted"] |= await asyncio.to_thread(reservations, sample, target, plan, price)
        return plan

    async def _plan_given(self, sample: Sample, placement: Placement, given: Ids) -> Plan:
        """Make a plan from the uploaded partition ``given``, and compare it with our partitioner's plan.

        Both are measured on the newest transactions, which neither partitioner has seen.
        """
        shown, held_back = (part.among(placement.accounts) for part in await gatherer().shown_and_held_back())
        plan = await adopt(sample, placement, given)
        ours, _ = await make_plan(shown, placement, {"period": shown.count} if refusal_of(shown) else {})

        def figures_after(moves: list[list[int]]) -> dict[str, Any]:
            return held_back.figures(placement.after(moves), len(placement.clusters))

        return {
            **plan,
            "method": "uploaded",
            "before": figures_after([]),
            "predicted": figures_after(plan["moves"]),
            "ours": {**figures_after(ours["moves"]), "moves": len(ours["moves"]), "method": ours["method"]},
        }

    def _on_search_event(self, event: dict[str, Any]) -> None:
        self._events.append(event)
        if len(self._events) <= EVENTS_TRACED_MAX:
            fields = {name: value for name, value in event.items() if name != "k"}
            if event["k"] == "hg.moves":
                fields |= {"moves": event["moves"][:MOVES_TRACED_MAX], "count": len(event["moves"])}
            trace(event["k"], self.row, **fields)


async def _plan_few(sample: Sample, placement: Placement) -> Plan:
    """Plan the best moves for a few transfers by an exact search, like the course's command PrintReshard."""
    traffic, transfers = gatherer(), sample.transactions()
    if not transfers:
        reason = "this plan needs a few transfers since the last load, and there are none or too many"
        return _refused_plan(reason, traffic.figures_of(sample))
    moves, _, _ = await partition_exactly(transfers, placement)
    if not moves:
        reason = "no move would leave fewer of these transfers across clusters"
        return _refused_plan(reason, traffic.figures_of(sample))
    plan = await adopt(sample, placement, placement.after(moves))
    return {**plan, "method": "exact", "transfers": transfers}


async def _misses() -> list[float]:
    """By how many points each recent plan's measured share across has exceeded its prediction.

    Rollbacks and plans for the site's demonstration traffic are left out.
    """
    rows = [row for row in await records.newest(MISSES_MAX) if not (row.own_traffic or row.undoes)]
    return [
        figures.observed.cross_shard_pct - figures.predicted.cross_shard_pct
        for figures in (records.figures(row) for row in rows if not row.is_cut_short)
        if figures.observed and figures.predicted and figures.predicted.low_pct is not UNSET
    ]


def refusal_of(sample: Sample) -> str:
    """Why ``sample`` is too small for a plan; "" if it is large enough."""
    coverage = coverage_of(sample)
    return "" if coverage.is_enough else coverage.refusal


def _stays_uneven(plan: Plan, sample: Sample, options: dict[str, Any]) -> bool:
    """Whether the clusters' loads will stay more uneven than the default limit and chance would allow.

    It is false if the user has set a limit on the plan, since the imbalance is then the user's choice.
    """
    from consensus.redistribution.partitioner.load_slack import LoadSlack  # they need NumPy
    from consensus.redistribution.partitioner.request import DEFAULT_LIMIT, Limit

    slack = LoadSlack.of(Limit(DEFAULT_LIMIT, is_set=False), sample, len(gatherer().serving().clusters))
    load_pct = plan["predicted" if plan["moves"] else "before"]["load_imbalance_pct"]
    return not options.keys() & {"load_epsilon", "max_moves", "price"} and load_pct > 100 * slack.tolerated


def _why_it_would_not_pay(plan: Plan, verdict: Verdict, sample: Sample) -> tuple[str, str]:
    """A short code and a sentence that say why a plan is refused as not worth its moves.

    They follow ``verdict``, the map's assessment of the traffic, so that the two agree. The planner's own
    sentence is replaced because it quotes the figures of its trial, which differ from those on the page.
    """
    from consensus.redistribution.partitioner.request import MORE_TRAFFIC, NOTHING_TO_GAIN, TOO_THIN

    coverage = coverage_of(sample)
    before_pct, after_pct = plan["before"]["cross_shard_pct"], plan["predicted"]["cross_shard_pct"]
    figures = (
        f"{before_pct:.1f} % of the transactions cross clusters now, and with the best plan found"
        f" {after_pct:.1f} % would"
    )
    if plan["reason"].startswith(NOTHING_TO_GAIN):  # the share and the load would cancel out
        return "together" if verdict == "together" else "", plan["reason"]
    if verdict == "too_little":
        return (
            verdict,
            f"{TOO_THIN}: {figures}; {MORE_TRAFFIC}: it takes about {coverage.needed} transactions",
        )
    if verdict == "scattered":
        return "", f"{NOTHING_TO_GAIN}: {figures}; {UNREACHABLE}"
    if verdict == "no_groups" and coverage.may_hide_groups:
        return verdict, f"no structure: {figures}; the window is thin, and {MORE_TRAFFIC}"
    prefix = NOTHING_TO_GAIN if verdict == "together" else "no structure"
    return verdict, f"{prefix}: {figures}; {CAUSES[verdict]}"


def _refused_plan(reason: str, figures: dict[str, Any]) -> Plan:
    plan = {"id": "", "status": "refused", "reason": reason, "moves": [], "table": [], "method": ""}
    return {**plan, "before": dict(figures), "predicted": dict(figures)}
