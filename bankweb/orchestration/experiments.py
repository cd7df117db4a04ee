"""Lets one experiment at a time use the live bank.

Only a benchmark and a redistribution may run together, because a redistribution needs traffic. In all other
cases, the caller chooses what happens while the bank is in use:

* :meth:`Experiments.turn` waits in a queue.
* :meth:`Experiments.reserve_or_refuse` raises an error that names the running experiment.

Shell commands that use this bank (option ``--bank``) are experiments too. They use the same locks as the site
(:mod:`consensus.supervisor.experiment_lock`).

Pages show the running experiments in a banner. They get the list from the template context, and updates to it
from ``experiment`` events.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from django.conf import settings
from django.urls import reverse

from bankweb.orchestration import schemas
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from consensus.supervisor.experiment_lock import POLL_S, ExperimentLock, claim, commands

_log = logging.getLogger(__name__)

BENCHMARK: Final = "benchmark"
REDISTRIBUTION: Final = "redistribution"
TESTSET: Final = "test set"
SCENARIO: Final = "scenario"
_COMPATIBLE_KINDS: Final = frozenset((BENCHMARK, REDISTRIBUTION))


class Experiment(NamedTuple):
    """An activity that reserves the live bank.

    ``what`` is its kind, such as "benchmark". ``path`` is the URL path of its page, which also identifies it.
    """

    what: str
    title: str
    path: str

    def can_run_with(self, other: Experiment) -> bool:
        return {self.what, other.what} == _COMPATIBLE_KINDS


class Experiments:
    def __init__(self) -> None:
        self.holders: list[Experiment] = []
        self.commands: dict[Experiment, str] = {}
        """The shell commands that were using the live bank when the site last checked, each with its id."""
        self._waiting: list[tuple[Experiment, asyncio.Future[None]]] = []
        self._claims: dict[Experiment, ExperimentLock] = {}
        """The lock that each running experiment holds, so that shell commands cannot use the bank."""
        self._started_scenarios: set[Experiment] = set()
        self._poll_timer: asyncio.TimerHandle | None = None

    @property
    def waiting(self) -> list[Experiment]:
        return [experiment for experiment, _ in self._waiting]

    def blocking_experiment(self, wanted: Experiment) -> Experiment | None:
        return next((holder for holder in self.holders if not wanted.can_run_with(holder)), None)

    def reserve_or_refuse(self, wanted: Experiment) -> None:
        """Reserve the bank without waiting. Release it with :meth:`release_bank`."""
        blocker = self._try_reserve(wanted)
        if blocker is not None:
            path_note = f" ({blocker.path})" if blocker.path else ""
            detail = f"{blocker.title} uses the live bank{path_note}; one experiment at a time"
            raise Problem("conflict", f"{detail}: wait until it is over, or end it")

    def require_reset_allowed(self) -> None:
        """Raise a Problem if an experiment is using the live bank, since a reset would disturb it.

        A scenario that has not begun its first step is exempt, because it resets the bank itself.
        """
        for holder in self.holders:
            if holder.what != SCENARIO or holder in self._started_scenarios:
                advice = f"end it ({holder.path}) or wait until it is over, then reset"
                raise Problem("conflict", f"{holder.title} uses the live bank; {advice}")

    def mark_started(self, experiment: Experiment) -> None:
        """Mark that the first step of a scenario has begun, so that later resets are refused."""
        self._started_scenarios.add(experiment)

    async def wait_and_reserve(self, wanted: Experiment) -> None:
        """Wait for the bank (first come, first served) and reserve it.

        Release it with :meth:`release_bank`.
        """
        if wanted in self.holders:
            return
        if not self._waiting and self._try_reserve(wanted) is None:
            return
        reservation: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        queue_entry = (wanted, reservation)
        self._waiting.append(queue_entry)
        self._start_queued()
        try:
            await reservation
        except asyncio.CancelledError:
            if queue_entry in self._waiting:
                self._waiting.remove(queue_entry)
                self._start_queued()
            else:  # the bank may have been reserved just before the cancellation
                self.release_bank(wanted)
            raise

    @contextlib.asynccontextmanager
    async def turn(self, wanted: Experiment) -> AsyncIterator[None]:
        """Wait for the bank, and reserve it within the block."""
        await self.wait_and_reserve(wanted)
        try:
            yield
        finally:
            self.release_bank(wanted)

    def release_bank(self, experiment: Experiment) -> None:
        """Release the bank. Does nothing if ``experiment`` has not reserved it."""
        if experiment in self.holders:
            self.holders.remove(experiment)
            self._started_scenarios.discard(experiment)
            if lock := self._claims.pop(experiment, None):
                lock.release()
            _emit_event("end", experiment)
            self._start_queued()

    def _try_reserve(self, experiment: Experiment) -> Experiment | None:
        """Reserve the bank and return None, or return the experiment that is in the way."""
        blocker = self.blocking_experiment(experiment) or self._take_lock(experiment)
        if blocker is None:
            self.holders.append(experiment)
            _emit_event("begin", experiment)
        return blocker

    def _take_lock(self, experiment: Experiment) -> Experiment | None:
        """Take the lock that shell commands also use. If it is held, return its holder; otherwise None."""
        try:
            lock_or_holder = claim(Path(settings.BANK_DATA), experiment._asdict())
        except OSError as error:
            _log.warning("commands with --bank cannot be locked out: %s", error)
            return None
        if isinstance(lock_or_holder, ExperimentLock):
            self._claims[experiment] = lock_or_holder
            return None
        return Experiment(lock_or_holder["what"], lock_or_holder["title"], lock_or_holder["path"])

    def _start_queued(self) -> None:
        """Start the first waiting experiment, and further ones that can share the bank with it."""
        while self._waiting:
            experiment, reservation = self._waiting[0]
            if reservation.done():  # its waiter was cancelled
                self._waiting.pop(0)
                continue
            if self._try_reserve(experiment) is not None:
                self._schedule_poll()
                return
            self._waiting.pop(0)
            reservation.set_result(None)

    def _schedule_poll(self) -> None:
        """Retry the queue later, because shell commands do not notify the site when they exit."""
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        self._poll_timer = asyncio.get_running_loop().call_later(POLL_S, self._start_queued)

    def look_for_commands(self) -> None:
        """Check which shell commands use the live bank, and tell the pages if any have begun or ended."""
        before = self.commands
        self.commands = {
            Experiment(about["what"], about["title"], _page_of_command(about["id"])): about["id"]
            for about in commands(Path(settings.BANK_DATA))
        }
        for experiment in before.keys() - self.commands.keys():
            _emit_event("end", experiment)
        for experiment in self.commands.keys() - before.keys():
            _emit_event("begin", experiment)

    async def watch_commands(self) -> None:
        """Poll for shell commands that take or release the bank, since they do not tell the site.

        Runs until cancelled.
        """
        while True:
            self.look_for_commands()
            await asyncio.sleep(2 * POLL_S)

    def row(self) -> schemas.Experiments:
        self.look_for_commands()
        return schemas.Experiments(
            running=[schemas.Experiment(*experiment) for experiment in (*self.holders, *self.commands)],
            waiting=[schemas.Experiment(*experiment) for experiment in self.waiting],
        )


def _page_of_command(command_id: str) -> str:
    return reverse("cluster", query={"command": command_id})


def _emit_event(phase: str, experiment: Experiment) -> None:
    connections().on_event({"k": "experiment", "n": 0, "phase": phase, **experiment._asdict()})


@cache
def experiments() -> Experiments:
    return Experiments()
