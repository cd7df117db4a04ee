"""Starts a redistribution automatically if too much traffic crosses clusters, or the load is uneven.

The trigger checks the traffic one window (period) at a time. Its plan moves nothing unless that is worthwhile
on the newest transactions. Some traffic cannot be improved by any plan, so after a refused plan the trigger
*rests* for some windows. The rest ends early if the share across drops below the lower threshold, or jumps.

The settings also have a *cooldown*: the minimum time between two plans that move accounts. An automatic plan
does not move an account that has already moved within that time.
"""

import asyncio
import contextlib
import datetime
import logging
import time
from functools import cache
from typing import Any, Final

from bankweb.identity import action_log
from bankweb.orchestration.experiments import BENCHMARK, experiments
from bankweb.redistribution import records
from bankweb.redistribution.models import Trigger
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.records import PLANNED
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs

_log = logging.getLogger(__name__)

REST_MAX: Final = 8
"""The most periods that the trigger skips after a plan was refused as not worth its moves.

After the first refusal it skips none, after the second one, and then twice as many each time.
"""
JUMP_POINTS: Final = 10.0
IDLE_S: Final = 5.0
"""The interval at which the settings are read while the trigger is off."""
TRANSACTIONS_MIN: Final = 1_000
"""A window is extended until it has this many transactions, so light traffic gets longer windows."""


class AutomaticTrigger:
    """Starts redistributions automatically. ``decision`` describes the result of the latest check."""

    def __init__(self) -> None:
        self.decision = "off"
        self._windows_to_rest = self._next_rest = 0
        self._last_pct = 100.0
        self._has_changed = asyncio.Event()
        self._cooldown_ends_at = 0.0
        self._jobs = Jobs("automatic trigger")

    @property
    def armed(self) -> bool:
        return not self._windows_to_rest

    async def start_if_enabled(self) -> None:
        """Start the checks when the site starts, if the trigger is switched on.

        The cooldown is restored from the newest automatic redistribution.
        """
        settings = await records.trigger()
        if not settings.on:
            return
        last_automatic = await records.newest_automatic()
        if last_automatic is not None and last_automatic.started is not None:
            age_s = max(0.0, (records.now() - last_automatic.created).total_seconds())
            self._cooldown_ends_at = time.monotonic() + settings.cooldown_s - age_s
        self.start()

    async def change_settings(self, settings: Trigger, actor: str, changes: dict[str, Any]) -> None:
        """Store new settings with their entry in the action log, and act on them.

        ``changes`` holds the settings that the user asked to change, for the action log.
        """
        entry = action_log.entry(actor, "redistribution-automatic", changes, "ok")
        try:
            await records.save_trigger(settings, entry)
        finally:
            # Starting is safe even after a failed write, because the task reads the stored settings.
            self._has_changed.set()
            self.start()

    def start(self) -> None:
        """Start the checks on the event loop, unless they are already running."""
        if not self._jobs:
            self._jobs.start(self._run())

    async def close(self) -> None:
        await self._jobs.close()

    async def _run(self) -> None:
        began_s = time.monotonic()
        while True:
            try:
                self._has_changed.clear()
                settings = await records.trigger()
                if not settings.on:
                    self._wake_up()
                    self.decision = "off"
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(settings.window_s if settings.on else IDLE_S):
                        await self._has_changed.wait()
                if self._has_changed.is_set() or not settings.on:
                    began_s = time.monotonic()
                    continue
                await gatherer().gather(fresh_s=0.0)
                figures = gatherer().figures(time.monotonic() - began_s)
                if figures is not None and figures["window"] >= TRANSACTIONS_MIN:
                    began_s = time.monotonic()
                await self.check_window(settings, figures)
            except Problem as problem:
                self.decision = problem.detail
            except Exception:
                _log.exception("a check of the automatic trigger failed")
                self.decision = "failed; the site's log says why"
                await asyncio.sleep(IDLE_S)

    def _wake_up(self) -> None:
        self._windows_to_rest = self._next_rest = 0

    async def check_window(self, settings: Any, figures: dict[str, Any] | None) -> None:
        """Check the traffic of one period, and start a plan if its share across or imbalance is too high.

        ``figures`` holds the metrics of the period. Its key ``window`` is the number of transactions.

        Raises:
            Problem: a redistribution could not be started.
        """
        if figures is None or figures["window"] < TRANSACTIONS_MIN:
            seen = figures["window"] if figures else 0
            self.decision = f"too little traffic so far: {seen:,} of {TRANSACTIONS_MIN:,} transactions"
            return
        cross_shard_pct, imbalance_pct = figures["cross_shard_pct"], figures["load_imbalance_pct"]
        is_even = imbalance_pct <= settings.load_high_pct
        has_jumped, self._last_pct = cross_shard_pct > self._last_pct + JUMP_POINTS, cross_shard_pct
        if has_jumped or (cross_shard_pct < settings.low_pct and is_even):
            self._wake_up()
        self.decision = f"{cross_shard_pct:.1f} % across, load {imbalance_pct:.1f} % uneven"
        if not self.armed:
            self._windows_to_rest -= 1
            self.decision += ", resting"
            return
        is_fine = cross_shard_pct <= settings.high_pct and is_even
        if is_fine or time.monotonic() < self._cooldown_ends_at or redistributions().active is not None:
            return
        # Wait if any activity other than a benchmark has reserved the bank.
        blocker = next((holder for holder in experiments().holders if holder.what != BENCHMARK), None)
        if blocker is not None:
            self.decision = f"waits: {blocker.title} is using the bank"
            return
        await self._plan(settings, figures["window"])

    async def _plan(self, settings: Trigger, period: int) -> None:
        service = redistributions()
        # A refusal may only mean that a change of the traffic has just begun, so the first costs no rest.
        self._windows_to_rest, self._next_rest = self._next_rest, min(REST_MAX, max(1, 2 * self._next_rest))
        cooldown_start = records.now() - datetime.timedelta(seconds=settings.cooldown_s)
        locked = await records.recently_moved(cooldown_start)
        row = await service.plan({"period": period}, actor="automatic", origin="automatic", locked=locked)
        if row.status == PLANNED:
            self._wake_up()
            self._cooldown_ends_at = time.monotonic() + settings.cooldown_s
            await service.apply(row, "automatic")
            self.decision = f"began redistribution {row.key[:8]}"
        else:
            self.decision = f"plan refused: {row.reason}"


@cache
def trigger() -> AutomaticTrigger:
    return AutomaticTrigger()
