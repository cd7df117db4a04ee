"""Runs a benchmark that compares the throughput before and after a redistribution.

The benchmark's process sends one continuous load. At each of its progress reports, this module checks whether
the present phase is over. A phase ends after a number of transfers, because in a fixed time a fast machine
would empty the accounts.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from django.dispatch import receiver

from bankweb.benchmarks.comparison import POINTS_MAX
from bankweb.benchmarks.course import Course, Totals
from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.service import redistributing
from bankweb.orchestration.bank import topology
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.service import redistributions, require_clusters_to_plan_for
from bankweb.redistribution.outage import outage
from bankweb.redistribution.planning.conditions import speedup
from bankweb.redistribution.planning.making import RECORDED
from bankweb.redistribution.records import DONE, PAUSED, PLANNED, PLANNING, REFUSED, RUNNING
from bankweb.rest.problems import Problem
from consensus.benchmark.gain import STAY_MOVED, Gain, Phase

TRANSFERS_PER_ACCOUNT: Final = 4.5
"""The number of transfers per account in a phase of the run.

That is enough for a good plan, and accounts with a balance of 10 seldom run out of money.
"""
TRANSFERS_USUAL: Final = 40_000
"""The number of transfers to measure before the plan, if a small bank would otherwise get fewer.

Fewer transfers give unsteady rates. The number is reduced if it would empty the accounts.
"""
TRANSFERS_RANGE: Final = (1_000, 450_000)
SPEEDUP_MIN: Final = 1.1
"""A plan that predicts a smaller speed-up is not applied.

Its gain would vanish in the measurement's error.
"""
UNSERVED_SHARE_MAX: Final = 0.05


class NoRatioError(Exception):
    """The throughput before and after the moves cannot be compared. The message says why."""


def transfers_before() -> int:
    """How many transfers to send before the plan: enough to plan from, without emptying the accounts.

    With random transfers of 1, a balance takes a random walk. The number of transfers until it reaches 0
    therefore grows with the square of the initial balance.
    """
    bank = topology()
    for_a_plan = TRANSFERS_PER_ACCOUNT * bank.accounts
    affordable = for_a_plan * (bank.initial_balance / 10) ** 2
    least, most = TRANSFERS_RANGE
    return round(min(most, max(least, for_a_plan, min(TRANSFERS_USUAL, affordable))))


class BeforeAndAfter:
    """Takes the benchmark ``row`` through its phases: measure, plan, move the accounts, and measure again.

    It implements :class:`bankweb.benchmarks.service.Conductor`.
    """

    def __init__(self, row: Benchmark) -> None:
        self.actor = row.actor
        self._row = row
        self._gain = Gain()
        self._plan: Redistribution | None = None
        self._totals = self._phase_began = Totals()
        self._phase = "before"
        self._count = 0
        """The number of transfers after which the benchmark's present phase ends; 0 if no count ends it."""
        self._has_load = True
        self._news = asyncio.Event()

    async def require_possible(self) -> None:
        redistributions().require_idle()
        await require_clusters_to_plan_for()
        if down := outage():
            raise Problem("unavailable", f"{down}, and a redistribution needs every cluster")

    def on_progress(self, progress: Mapping[str, Any]) -> dict[str, Any]:
        self._totals = Totals.of(progress)
        self._news.set()
        done, total = self._in_phase.ended, self._count
        if self._phase == "moving" and self._plan is not None:
            done, total = self._plan.moved, self._plan.total
        return {"phase": self._phase, "done": min(done, total), "of": total, "plan": self._gain.plan}

    def on_load_ended(self) -> None:
        self._has_load = False
        self._news.set()

    async def conduct(self, course: Course) -> Gain:
        """Go through all phases, and return what the redistribution gained, or why that is not known.

        If this is cancelled, the site is stopping, and its next start resumes the moves.
        """
        try:
            with redistributions().without_compiling():
                await self._go_through_phases(course)
        except NoRatioError as error:
            self._gain.reason = str(error)
        except Problem as problem:
            self._gain.reason = f"The accounts could not be redistributed: {problem.detail}."
        if self._plan is not None:
            await self._end(self._plan)
            if self._gain.reason and self._plan.started:
                self._gain.reason += f" {STAY_MOVED}"
        return self._gain

    async def _go_through_phases(self, course: Course) -> None:
        gain, count = self._gain, self._row.parameters.get("transactions") or transfers_before()
        gain.before = await self._measure(course, "before", count)

        self._begin(course, "planning")
        planning_began = self._totals
        options = {"traffic": RECORDED, "benchmark": self._row.pk}
        plan = self._plan = await redistributions().begin(options, self.actor)
        gain.plan = plan.key
        await self._until(lambda: plan.status != PLANNING)
        _require_worthwhile(plan)

        self._begin(course, "moving")
        await redistributions().apply(plan, self.actor)
        await self._until(lambda: plan.status != RUNNING or not _is_moving(plan))
        if plan.status not in (RUNNING, DONE):
            ending = "paused" if plan.status == PAUSED else "stopped"
            raise NoRatioError(f"The moves were {ending} before their end.")
        gain.during = _phase(planning_began, self._totals)
        await self._measure(course, "settling", count // 4)  # as any run has a warm-up

        # It is about twice as fast, so twice the transfers take as long.
        gain.after = await self._measure(course, "after", count + min(count, TRANSFERS_USUAL))
        if plan.ended is None:  # it takes its own measurement, which needs the load
            self._begin(course, "done")
            await self._until(lambda: plan.ended is not None)
        gain.moved = plan.moved
        _require_comparable(gain.before, gain.after)

    async def _measure(self, course: Course, name: str, count: int) -> Phase:
        self._begin(course, name, count)
        await self._until(lambda: self._in_phase.ended >= count)
        return _phase(self._phase_began, self._totals)

    def _begin(self, course: Course, name: str, count: int = 0) -> None:
        self._phase, self._count, self._phase_began = name, count, self._totals
        course.mark_second(self._totals.seconds, "redistribution", name)

    @property
    def _in_phase(self) -> Totals:
        return self._totals.since(self._phase_began)

    async def _until(self, is_over: Callable[[], bool]) -> None:
        """Wait for the first report of the load at which ``is_over`` holds."""
        while True:
            await self._news.wait()
            self._news.clear()
            if disturbance := self._disturbance():
                raise NoRatioError(disturbance)
            if is_over():
                return

    def _disturbance(self) -> str:
        if not self._has_load:
            self._news.set()
            return "The load ended before the last phase was over."
        if down := outage():
            return f"{down.capitalize()}, so the run was stopped."
        for mark in self._row.marks:
            if mark["seconds"] > 0 and mark["kind"] in ("fault", "recovery"):
                return f"The bank changed during the run ({mark['text']}), so its phases cannot be compared."
        if self._totals.refused + self._totals.unknown > UNSERVED_SHARE_MAX * self._totals.ended:
            return "Many transfers were refused or got no answer, so the run was stopped."
        active = redistributions().active
        if active is not None and active.key != self._gain.plan:
            return "Another redistribution began during the run, so the run was stopped."
        return ""

    async def _end(self, plan: Redistribution) -> None:
        """Abort ``plan`` if it is still being planned or carried out, so that no further batch begins.

        A plan that a user has paused, or applied by hand, is left to that user.
        """
        is_under_way = plan.status == PLANNING or (plan.status == RUNNING and _is_moving(plan))
        if is_under_way and redistributions().active is plan:
            await redistributions().run_command(plan, "abort", self.actor)


@receiver(redistributing)
def _conductor_for(row: Benchmark, **_: Any) -> BeforeAndAfter:
    return BeforeAndAfter(row)


def _is_moving(plan: Redistribution) -> bool:
    execution = redistributions().execution
    return execution is not None and execution.row is plan and execution.phase == "migrate"


def _phase(began: Totals, ended: Totals) -> Phase:
    totals = ended.since(began)
    failed_pct = round(100 * (totals.ended - totals.succeeded) / max(1, totals.ended), 1)
    rate = totals.per_second(totals.succeeded)
    return Phase(began.seconds, ended.seconds, totals.ended, rate, totals.across_pct, failed_pct)


def _require_worthwhile(plan: Redistribution) -> None:
    if plan.status not in (PLANNED, REFUSED):
        raise NoRatioError(f"No plan was made: {plan.reason}.")
    before_pct, predicted_pct = plan.before["cross_shard_pct"], plan.predicted["cross_shard_pct"]
    well_placed = f"The bank is already well placed: {before_pct:.0f} % of these transfers cross clusters"
    if plan.cause == "together":
        raise NoRatioError(f"{well_placed}. Nothing moved.")
    if plan.status == REFUSED:
        raise NoRatioError(f"The plan was refused, and nothing moved. {plan.reason.capitalize()}.")
    if speedup(before_pct, predicted_pct) < 1:
        raise NoRatioError("The plan is expected to slow the bank, so it was not applied.")
    if speedup(before_pct, predicted_pct) < SPEEDUP_MIN:
        raise NoRatioError(f"{well_placed}, and the best plan predicts {predicted_pct:.0f} %. Nothing moved.")


def _require_comparable(before: Phase, after: Phase) -> None:
    if not (before.throughput_tps and after.throughput_tps):
        raise NoRatioError("Nothing succeeded in one of the phases.")
    if abs(after.failed_pct - before.failed_pct) > POINTS_MAX:
        raise NoRatioError(
            f"{before.failed_pct:.1f} % of the transfers did not commit before the moves, and "
            f"{after.failed_pct:.1f} % after them, so a ratio of the rates would mislead."
        )
