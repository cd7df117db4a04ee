"""Makes redistribution plans, one at a time: waits for traffic, runs the partitioner, stores the plan.

A plan lists the accounts that should move to other clusters, so that fewer transactions cross clusters. The
*search* is the run of the hypergraph partitioner that computes it. The *trace* is the stream of events that
the site's pages display.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from abc import ABC, abstractmethod
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from bankweb.decisions import carry_out_decision, write_until_stored
from bankweb.identity import action_log
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import records
from bankweb.redistribution.benefit import set_throughput
from bankweb.redistribution.conditions import conditions
from bankweb.redistribution.groups import likely_refusal
from bankweb.redistribution.latency import watch
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.observing import Observing
from bankweb.redistribution.records import ABORTED, FAILED, PLANNED, PLANNING, REFUSED
from bankweb.redistribution.traffic import coverage_of, gatherer
from bankweb.rest.problems import Problem
from consensus.redistribution.plans import PlanError, is_warm, make_plan, warm

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Sample

_log = logging.getLogger(__name__)

THROUGHPUT_SPAN_S: Final = 5.0
"""The time over which the throughput before a plan is averaged."""
EVENTS_TRACED_MAX: Final = 600
"""At most this many of the partitioner's events are added to the trace. The stored plan has no such limit."""
MOVES_TRACED_MAX: Final = 40
"""An event in the trace lists at most this many moves."""
PARTITIONER_OPTIONS: Final = ("max_moves", "price", "epsilon", "load_epsilon", "seed")
OBSERVING_STOPPED: Final = "stopped while observing the traffic; there is no plan, and nothing moved"
SEARCH_STOPPED: Final = "stopped while searching for a placement; there is no plan, and nothing moved"

_PlanAndEvents = tuple[dict[str, Any], list[dict[str, Any]]]
"""The result of a search: the plan, and the events that the partitioner sent."""


def trace(kind: str, row: Redistribution, **fields: Any) -> None:
    """Add an event about ``row`` to the trace. ``k`` is its kind, and ``n`` its node; 0 means the site."""
    connections().on_event({"k": kind, "n": 0, "plan": row.key, **fields})


class Planning(ABC):
    """The part of :class:`bankweb.redistribution.service.Redistributions` that makes plans."""

    def __init__(self) -> None:
        self.planning: Redistribution | None = None
        """The redistribution whose plan is being made."""
        self.observing: Observing | None = None
        """Set while the current plan waits for traffic."""
        self.search_began = records.now()
        """When the wait for traffic ended; if there was no wait, when the current plan was requested."""
        self.compiling = False
        """Whether the current plan is waiting for the partitioner to compile (once per installation)."""
        self.search_events: list[dict[str, Any]] = []
        """The partitioner's events for the current plan, so far."""
        self._search_task: asyncio.Future[_PlanAndEvents] | None = None
        """The running partitioner."""
        self._tasks: set[asyncio.Task[Any]] = set()

    @abstractmethod
    def _require_idle(self) -> None:
        """Raise a 409 Problem if a redistribution is in progress, or if a node's topology differs."""

    @abstractmethod
    async def apply(self, row: Redistribution, actor: str) -> None:
        """Carry out a plan exactly as it is stored."""

    async def plan(
        self, options: dict[str, Any], actor: str, origin: str = "hand", locked: set[int] | None = None
    ) -> Redistribution:
        """Make a plan and wait for it. The accounts in ``locked`` must not move.

        ``origin`` records what asked for the plan: ``hand`` (a user) or ``automatic`` (the trigger).

        Raises:
            Problem: another plan is being made or carried out (409), or planning failed (503).
        """
        row = await self.begin_plan(options, actor, origin)
        # The plan is completed even if the client disconnects or the request times out.
        await asyncio.shield(self._start(self._plan_and_log(row, locked or set())))
        return row

    async def begin_plan(self, options: dict[str, Any], actor: str, origin: str = "hand") -> Redistribution:
        """Store a row with the status ``planning``, which pages show while the plan is being made."""
        self._require_idle()
        row = Redistribution(
            key=secrets.token_hex(16),
            status=PLANNING,
            origin=origin,
            actor=actor,
            created=records.now(),
            options=options,
        )
        self.planning = row
        self.search_events = []
        self.search_began = records.now()
        try:
            await records.add(row)
        except BaseException:
            self.planning = None
            raise
        return row

    def stop_planning(self) -> bool:
        """Cancel planning; returns False if neither a wait for traffic nor a search is in progress."""
        if self.observing is not None:
            self.observing.stop()
            return True
        return self._search_task is not None and self._search_task.cancel()

    def start_background_plan(self, row: Redistribution, apply_as: str | None = None) -> None:
        """Make the plan of ``row`` in the background.

        If ``apply_as`` names a user, the finished plan is applied on behalf of that user.
        """
        self._start(self._plan_in_background(row, apply_as))

    async def _plan_in_background(self, row: Redistribution, apply_as: str | None) -> None:
        try:
            await self._plan_and_log(row, set())
            if apply_as is not None and row.status == PLANNED:
                await self.apply(row, apply_as)
        except Problem as problem:
            _log.warning("plan %s: %s", row.key, problem.detail)
        except Exception:
            _log.exception("plan %s failed", row.key)

    async def _plan_and_log(self, row: Redistribution, locked_accounts: set[int]) -> None:
        """Make the plan of ``row``, and record its result in the action log."""
        try:
            await self._make_and_store_plan(row, locked_accounts)
        finally:
            if row.status != PLANNING:
                arguments = {"id": row.key, "moves": row.total}
                await action_log.record(row.actor, "redistribution-plan", arguments, row.status)

    async def _make_and_store_plan(self, row: Redistribution, locked_accounts: set[int]) -> None:
        traffic = gatherer()
        try:
            sample = await self._collect_traffic(row)
            if sample is None:
                await _end_without_plan(row, ABORTED, OBSERVING_STOPPED)
                return
            current_tps = watch().tps(THROUGHPUT_SPAN_S)
            current_conditions = conditions()
            refusal = refusal_of(sample)
            result: _PlanAndEvents | None
            if refusal:
                result = _refused_plan(refusal, traffic.figures_of(sample)), []
            else:
                result = await self._run_search(row, sample, locked_accounts)
            if result is None:
                await _end_without_plan(row, ABORTED, SEARCH_STOPPED)
                return
        except PlanError as error:
            await _end_without_plan(row, FAILED, str(error))
            raise Problem("unavailable", str(error)) from error
        except Problem as problem:
            await _end_without_plan(row, FAILED, problem.detail)
            raise
        except Exception:
            await _end_without_plan(row, FAILED, "the site's log says why")
            raise
        finally:
            self.planning = None
            if self.compiling:
                # Planning compiled only the functions that it called. Compile the others now.
                self.compiling = False
                self._start(self._compile_remaining_functions())
        plan, events = result
        is_refused = plan["status"] == "refused"
        set_throughput(plan["before"], plan["predicted"], current_tps)  # adds the throughput to both
        plan["before"] |= current_conditions
        await _update_row(
            row,
            status=REFUSED if is_refused else PLANNED,
            reason=plan["reason"],
            digest=plan["id"],
            total=len(plan["moves"]),
            before=plan["before"],
            predicted=plan["predicted"],
            plan=records.packed(plan),
            events=records.packed(events),
            ended=records.now() if is_refused else None,
        )
        if not is_refused:
            trace("mig.plan", row, moves=row.total)

    async def _run_search(
        self, row: Redistribution, sample: Sample, locked_accounts: set[int]
    ) -> _PlanAndEvents | None:
        """Run the partitioner; returns its plan document and its events, or None if it was stopped."""
        options = {name: row.options[name] for name in PARTITIONER_OPTIONS if name in row.options}
        # The partitioner numbers accounts from 0.
        options["locked"] = sorted(account - 1 for account in locked_accounts)
        trace("hg.snapshot", row, vertices=coverage_of(sample).active, nets=sample.count)
        self.compiling = not await is_warm()
        placement = gatherer().placement
        self._search_task = search = asyncio.ensure_future(
            make_plan(sample, placement, options, self._on_search_event)
        )
        try:
            await asyncio.wait((search,))
        finally:
            self._search_task = None
            if not search.done():  # the site is shutting down: kill the partitioner's process first
                search.cancel()
                await asyncio.gather(search, return_exceptions=True)
        if search.cancelled():
            return None
        plan, events = search.result()
        if plan["status"] == "refused":
            # Pages show the result of likely_refusal() before planning. Report the same cause here.
            plan["cause"] = await asyncio.to_thread(
                likely_refusal, sample, placement.blocks, len(placement.clusters)
            )
        return plan, events

    async def _compile_remaining_functions(self) -> None:
        try:
            await warm()
        except PlanError as error:
            _log.warning("%s", error)

    async def _collect_traffic(self, row: Redistribution) -> Sample | None:
        """Return the traffic for a plan, or None if a user stopped the wait.

        If there is too little traffic, this waits for more. The option ``wait_s`` limits the wait.
        """
        wait_s = float(row.options.get("wait_s", 0.0))
        seed = int(row.options.get("seed", 0))
        if not wait_s:
            await gatherer().gather(fresh_s=0.0)
            return await gatherer().window(seed)
        self.observing = observing = Observing(wait_s, seed)
        try:
            sample = await observing.wait()
        finally:
            self.observing = None
            self.search_began = records.now()
        if observing.stopped:
            return None
        # Force a new read of the shard map: accounts may have moved since the nodes last reported.
        await gatherer().gather(fresh_s=0.0)
        return sample

    def _on_search_event(self, event: dict[str, Any]) -> None:
        """Keep an event of the partitioner, and add it to the trace in a short form."""
        self.search_events.append(event)
        if self.planning is None or len(self.search_events) > EVENTS_TRACED_MAX:
            return
        fields = {name: value for name, value in event.items() if name != "k"}
        if event["k"] == "hg.moves":
            fields |= {"moves": event["moves"][:MOVES_TRACED_MAX], "count": len(event["moves"])}
        trace(event["k"], self.planning, **fields)

    def _start(self, work: Any) -> asyncio.Task[Any]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def refusal_of(sample: Sample) -> str:
    """Why ``sample`` is too small for a plan; "" if it is large enough. This needs no search."""
    coverage = coverage_of(sample)
    return "" if coverage.is_enough else coverage.refusal


def _refused_plan(reason: str, figures: dict[str, Any]) -> dict[str, Any]:
    """A refused plan, in the form in which the planner returns one."""
    plan = {"id": "", "status": "refused", "reason": reason, "moves": [], "table": [], "method": ""}
    return {**plan, "before": dict(figures), "predicted": dict(figures)}


async def _update_row(row: Redistribution, **values: Any) -> None:
    """Update ``row``, retrying until the database accepts it.

    Raises:
        Problem: the database has not confirmed it in time (503). The retries continue.
    """
    await carry_out_decision(write_until_stored(partial(records.change, row, **values)))


async def _end_without_plan(row: Redistribution, status: str, reason: str) -> None:
    await _update_row(row, status=status, reason=reason, ended=records.now())
