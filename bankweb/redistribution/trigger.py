"""Starts a redistribution automatically when a metric is too high in two successive time windows.

The metrics are the share of cross-cluster transactions and the load imbalance between the clusters. After the
trigger has fired, it is disarmed until the share drops below a lower threshold and the load is balanced
again.

The settings also have a *cooldown*: the minimum time between two automatic plans. An automatic plan does not
move an account that has already moved within that time.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
import time
from functools import cache
from typing import Any, Final

from bankweb.identity import action_log
from bankweb.orchestration.experiments import BENCHMARK, experiments
from bankweb.redistribution import records
from bankweb.redistribution.models import Trigger
from bankweb.redistribution.records import PLANNED
from bankweb.redistribution.service import redistributions
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs

_log = logging.getLogger(__name__)

HIGH_WINDOWS_MIN: Final = 2
"""How many successive windows must be above a threshold before the trigger fires."""
IDLE_S: Final = 5.0
"""The interval at which the settings are read while the trigger is off."""
TRANSACTIONS_MIN: Final = 1_000
"""A window with fewer transactions is ignored."""


class AutomaticTrigger:
    """Starts redistributions automatically. ``decision`` describes the result of the latest check."""

    def __init__(self) -> None:
        self.armed = True
        self.high_windows = 0
        """The number of successive windows in which a metric was too high."""
        self.decision = "off"
        self._cooldown_ends_at = 0.0
        self._jobs = Jobs("automatic trigger")

    async def start_if_enabled(self) -> None:
        """Start the checks when the site starts, if the trigger is switched on.

        The cooldown and ``armed`` are restored from the newest automatic redistribution.
        """
        settings = await records.trigger()
        if not settings.on:
            return
        last_automatic = await records.newest_automatic()
        if last_automatic is not None:
            age_s = (records.now() - last_automatic.created).total_seconds()
            self._cooldown_ends_at = time.monotonic() + settings.cooldown_s - age_s
            # Only a plan that was carried out disarms the trigger.
            self.armed = last_automatic.started is None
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
            self.start()

    def start(self) -> None:
        """Start the checks on the event loop, unless they are already running."""
        if not self._jobs:
            self._jobs.start(self._run())

    async def close(self) -> None:
        await self._jobs.close()

    async def _run(self) -> None:
        while True:
            try:
                settings = await records.trigger()
                if not settings.on:
                    self.armed, self.high_windows, self.decision = True, 0, "off"
                    await asyncio.sleep(IDLE_S)
                    continue
                await asyncio.sleep(settings.window_s)
                await gatherer().gather(fresh_s=0.0)
                await self.check_window(settings, gatherer().figures(settings.window_s))
            except Problem as problem:
                self.decision = problem.detail
            except Exception:
                _log.exception("a check of the automatic trigger failed")
                self.decision = "failed; the site's log says why"
                await asyncio.sleep(IDLE_S)

    async def check_window(self, settings: Any, figures: dict[str, Any] | None) -> None:
        """Check one window. The second window in a row that is above a threshold fires the trigger.

        ``figures`` holds the metrics of the window. Its key ``window`` is the number of transactions.

        Raises:
            Problem: a redistribution could not be started.
        """
        if figures is None or figures["window"] < TRANSACTIONS_MIN:
            self.high_windows = 0
            self.decision = "too little traffic"
            return
        cross_shard_pct, imbalance_pct = figures["cross_shard_pct"], figures["load_imbalance_pct"]
        if cross_shard_pct < settings.low_pct and imbalance_pct <= settings.load_high_pct:
            self.armed = True
        is_too_high = cross_shard_pct > settings.high_pct or imbalance_pct > settings.load_high_pct
        self.high_windows = self.high_windows + 1 if is_too_high else 0
        self.decision = f"{cross_shard_pct:.1f} % across, load {imbalance_pct:.1f} % uneven"
        if not self.armed:
            self.decision += ", not armed"
        if (
            not self.armed
            or self.high_windows < HIGH_WINDOWS_MIN
            or time.monotonic() < self._cooldown_ends_at
        ):
            return
        service = redistributions()
        if service.active is not None:
            return
        # Wait if any activity other than a benchmark has reserved the bank.
        blocker = next((holder for holder in experiments().holders if holder.what != BENCHMARK), None)
        if blocker is not None:
            self.decision = f"waits: {blocker.title} is using the bank"
            return
        self.high_windows = 0
        self._cooldown_ends_at = time.monotonic() + settings.cooldown_s
        cooldown_start = records.now() - datetime.timedelta(seconds=settings.cooldown_s)
        recently_moved = await records.recently_moved(cooldown_start)
        row = await service.plan({}, actor="automatic", origin="automatic", locked=recently_moved)
        if row.status == PLANNED:
            self.armed = False
            await service.apply(row, "automatic")
            self.decision = f"began redistribution {row.key[:8]}"
        else:
            self.decision = f"plan refused: {row.reason}"


@cache
def trigger() -> AutomaticTrigger:
    return AutomaticTrigger()
