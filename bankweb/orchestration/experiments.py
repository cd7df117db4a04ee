"""Lets one experiment at a time use the live bank; others wait in a queue.

Only a benchmark and a redistribution may share the bank, because a redistribution needs a load. Every other
experiment waits for its turn (:meth:`Experiments.turn`) or is refused with the name of the running one
(:meth:`Experiments.take`). Commands with ``--bank`` are experiments, too; they and the site share locks
(:mod:`consensus.supervisor.experiment_lock`). Pages show the running experiments in a banner, from the
context and from ``experiment`` events.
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
_TOGETHER: Final = frozenset((BENCHMARK, REDISTRIBUTION))


class Experiment(NamedTuple):
    """``what``: one of the kinds above. ``title``: its name. ``path``: its page, which also identifies it."""

    what: str
    title: str
    path: str

    def goes_with(self, other: Experiment) -> bool:
        """Whether both may use the bank at the same time."""
        return {self.what, other.what} == _TOGETHER


class Experiments:
    """The running and waiting experiments."""

    def __init__(self) -> None:
        self.holders: list[Experiment] = []
        self._waiting: list[tuple[Experiment, asyncio.Future[None]]] = []
        self._claims: dict[Experiment, ExperimentLock] = {}
        self._under_way: set[Experiment] = set()
        self._poll: asyncio.TimerHandle | None = None

    @property
    def waiting(self) -> list[Experiment]:
        return [experiment for experiment, _ in self._waiting]

    def hindrance(self, wanted: Experiment) -> Experiment | None:
        """The running experiment that cannot share the bank with ``wanted``, or None."""
        return next((holder for holder in self.holders if not wanted.goes_with(holder)), None)

    def take(self, wanted: Experiment) -> None:
        """Reserve the bank until :meth:`give`.

        Raises:
            Problem: another experiment uses it (409).
        """
        held = self._begin(wanted)
        if held is not None:
            where = f" ({held.path})" if held.path else ""
            detail = f"{held.title} uses the live bank{where}; one experiment at a time"
            raise Problem("conflict", f"{detail}: wait until it is over, or cancel it")

    def require_reset(self) -> None:
        """Check that no experiment prevents a reset. Scenarios begin with a reset themselves.

        Raises:
            Problem: an experiment uses the bank (409).
        """
        for holder in self.holders:
            if holder.what != SCENARIO or holder in self._under_way:
                where = f"cancel it ({holder.path}) or wait until it is over, then reset"
                raise Problem("conflict", f"{holder.title} uses the live bank; {where}")

    def goes_on(self, experiment: Experiment) -> None:
        """Mark that the first step of a scenario has begun, so that later resets are refused."""
        self._under_way.add(experiment)

    async def have(self, wanted: Experiment) -> None:
        """Wait for the bank (first come, first served), and reserve it until :meth:`give`."""
        if wanted in self.holders:
            return
        if not self._waiting and self._begin(wanted) is None:
            return
        entry: tuple[Experiment, asyncio.Future[None]] = (wanted, asyncio.get_running_loop().create_future())
        self._waiting.append(entry)
        self._next()
        try:
            await entry[1]
        except asyncio.CancelledError:
            if entry in self._waiting:
                self._waiting.remove(entry)
                self._next()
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
            self._under_way.discard(experiment)
            if claimed := self._claims.pop(experiment, None):
                claimed.release()
            _record("end", experiment)
            self._next()

    def _begin(self, wanted: Experiment) -> Experiment | None:
        """Reserve the bank, or return the experiment that uses it."""
        held = self.hindrance(wanted) or self._claim(wanted)
        if held is None:
            self.holders.append(wanted)
            _record("begin", wanted)
        return held

    def _claim(self, wanted: Experiment) -> Experiment | None:
        """Lock the bank against commands on this machine, or return the experiment that holds the lock."""
        try:
            found = claim(Path(settings.BANK_DATA), wanted._asdict())
        except OSError as error:
            _log.warning("commands with --bank are not kept off: %s", error)
            return None
        if isinstance(found, ExperimentLock):
            self._claims[wanted] = found
            return None
        return Experiment(found["what"], found["title"], found["path"])

    def _next(self) -> None:
        """Start the first waiting experiment, and further ones that can share the bank with it."""
        while self._waiting:
            wanted, freed = self._waiting[0]
            if freed.done():
                self._waiting.pop(0)
                continue
            if self._begin(wanted) is not None:
                self._schedule_poll()
                return
            self._waiting.pop(0)
            freed.set_result(None)

    def _schedule_poll(self) -> None:
        """Poll again later, since commands do not notify the site when they exit."""
        if self._poll is not None:
            self._poll.cancel()
        self._poll = asyncio.get_running_loop().call_later(POLL_S, self._next)

    def row(self) -> dict[str, Any]:
        """The running and waiting experiments, for REST and pages."""
        return {
            "running": [experiment._asdict() for experiment in self.holders],
            "waiting": [experiment._asdict() for experiment in self.waiting],
        }


def _record(phase: str, experiment: Experiment) -> None:
    connections().on_event({"k": "experiment", "n": 0, "phase": phase, **experiment._asdict()})


@cache
def experiments() -> Experiments:
    """The experiments of this process."""
    return Experiments()
