"""Lets one experiment at a time use the live bank (the bank that this site shows).

An experiment is a benchmark, a redistribution, a test set or a scenario. Only a benchmark and a
redistribution may share the bank, because a redistribution needs traffic. Any other experiment either waits
in a queue (:meth:`Experiments.turn`) or is refused with an error that names the running one
(:meth:`Experiments.take`).

Shell commands that use this bank (option ``--bank``) are experiments too. They use the same locks as the site
(:mod:`consensus.supervisor.experiment_lock`). Pages show the running experiments in a banner, which they get
from the template context and from ``experiment`` events.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.conf import settings

from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from consensus.supervisor.experiment_lock import POLL_S, ExperimentLock, claim

_log = logging.getLogger(__name__)

BENCHMARK: Final = "benchmark"
REDISTRIBUTION: Final = "redistribution"
TESTSET: Final = "test set"
SCENARIO: Final = "scenario"
_COMPATIBLE_KINDS: Final = frozenset((BENCHMARK, REDISTRIBUTION))


class Experiment(NamedTuple):
    """An experiment.

    ``what`` is one of the kinds above. ``path`` is the URL path of its page, which also identifies it.
    """

    what: str
    title: str
    path: str

    def goes_with(self, other: Experiment) -> bool:
        """Whether both may use the bank at the same time."""
        return {self.what, other.what} == _COMPATIBLE_KINDS


class Experiments:
    """The running and waiting experiments."""

    def __init__(self) -> None:
        self.holders: list[Experiment] = []
        self._waiting: list[tuple[Experiment, asyncio.Future[None]]] = []
        self._claims: dict[Experiment, ExperimentLock] = {}
        self._started_scenarios: set[Experiment] = set()
        self._poll: asyncio.TimerHandle | None = None

    @property
    def waiting(self) -> list[Experiment]:
        return [experiment for experiment, _ in self._waiting]

    def hindrance(self, wanted: Experiment) -> Experiment | None:
        """The running experiment that cannot share the bank with ``wanted``, or None."""
        return next((holder for holder in self.holders if not wanted.goes_with(holder)), None)

    def take(self, wanted: Experiment) -> None:
        """Reserve the bank without waiting. Release it with :meth:`give`.

        Raises:
            Problem: another experiment uses it (409).
        """
        blocker = self._try_reserve(wanted)
        if blocker is not None:
            where = f" ({blocker.path})" if blocker.path else ""
            detail = f"{blocker.title} uses the live bank{where}; one experiment at a time"
            raise Problem("conflict", f"{detail}: wait until it is over, or cancel it")

    def require_reset_allowed(self) -> None:
        """Check that no experiment prevents a reset. A scenario may reset the bank before its first step.

        Raises:
            Problem: an experiment uses the bank (409).
        """
        for holder in self.holders:
            if holder.what != SCENARIO or holder in self._started_scenarios:
                advice = f"cancel it ({holder.path}) or wait until it is over, then reset"
                raise Problem("conflict", f"{holder.title} uses the live bank; {advice}")

    def mark_started(self, experiment: Experiment) -> None:
        """Mark that the first step of a scenario has begun, so that later resets are refused."""
        self._started_scenarios.add(experiment)

    async def have(self, wanted: Experiment) -> None:
        """Wait for the bank (first come, first served) and reserve it. Release it with :meth:`give`."""
        if wanted in self.holders:
            return
        if not self._waiting and self._try_reserve(wanted) is None:
            return
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        entry = (wanted, granted)
        self._waiting.append(entry)
        self._start_queued()
        try:
            await granted
        except asyncio.CancelledError:
            if entry in self._waiting:
                self._waiting.remove(entry)
                self._start_queued()
            else:
                self.give(wanted)
            raise

    @contextlib.asynccontextmanager
    async def turn(self, wanted: Experiment) -> AsyncIterator[None]:
        """Wait for the bank, and reserve it within the block."""
        await self.have(wanted)
        try:
            yield
        finally:
            self.give(wanted)

    def give(self, experiment: Experiment) -> None:
        """Release the bank. Does nothing if ``experiment`` has not reserved it."""
        if experiment in self.holders:
            self.holders.remove(experiment)
            self._started_scenarios.discard(experiment)
            if lock := self._claims.pop(experiment, None):
                lock.release()
            _emit_event("end", experiment)
            self._start_queued()

    def _try_reserve(self, wanted: Experiment) -> Experiment | None:
        """Reserve the bank and return None, or return the experiment that prevents that."""
        blocker = self.hindrance(wanted) or self._take_lock(wanted)
        if blocker is None:
            self.holders.append(wanted)
            _emit_event("begin", wanted)
        return blocker

    def _take_lock(self, wanted: Experiment) -> Experiment | None:
        """Take the lock shared with command-line experiments and return None, or return its holder."""
        try:
            result = claim(Path(settings.BANK_DATA), wanted._asdict())
        except OSError as error:
            _log.warning("commands with --bank cannot be locked out: %s", error)
            return None
        if isinstance(result, ExperimentLock):
            self._claims[wanted] = result
            return None
        return Experiment(result["what"], result["title"], result["path"])

    def _start_queued(self) -> None:
        """Start the first waiting experiment, and further ones that can share the bank with it."""
        while self._waiting:
            wanted, granted = self._waiting[0]
            if granted.done():  # its waiter was cancelled
                self._waiting.pop(0)
                continue
            if self._try_reserve(wanted) is not None:
                self._schedule_poll()
                return
            self._waiting.pop(0)
            granted.set_result(None)

    def _schedule_poll(self) -> None:
        """Poll again later, since commands do not notify the site when they exit."""
        if self._poll is not None:
            self._poll.cancel()
        self._poll = asyncio.get_running_loop().call_later(POLL_S, self._start_queued)

    def row(self) -> dict[str, Any]:
        """The running and waiting experiments, for REST and pages."""
        return {
            "running": [experiment._asdict() for experiment in self.holders],
            "waiting": [experiment._asdict() for experiment in self.waiting],
        }


def _emit_event(phase: str, experiment: Experiment) -> None:
    connections().on_event({"k": "experiment", "n": 0, "phase": phase, **experiment._asdict()})


@cache
def experiments() -> Experiments:
    """The experiments of this process."""
    return Experiments()
