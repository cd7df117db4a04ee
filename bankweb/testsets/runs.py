"""Manages the runs of test sets. A run is one file of sets, which a user runs whole or set by set.

A set runs on a private bank or, with ``run.on_show``, on the live bank. Only one run at a time has a bank.

After a set, the user can call the Print functions on its bank. Most of them print the bank's state, but
PrintReshard moves accounts between clusters.

Runs are stored in the data folder and restored after a restart (:mod:`bankweb.testsets.stored_runs`).
"""

import asyncio
import io
import logging
from collections.abc import Awaitable, Callable
from functools import cache, partial
from typing import Final, Literal, assert_never

from bankweb.identity import action_log
from bankweb.orchestration.bank import topology as live_topology
from bankweb.orchestration.experiments import experiments
from bankweb.rest.problems import Problem, invalid
from bankweb.runs.jobs import Jobs
from bankweb.testsets import stored_runs
from bankweb.testsets.banks import BankHandle, open_bank, open_live_bank
from bankweb.testsets.files import Sizes, read_sets
from bankweb.testsets.run import FinishedSet, Run
from consensus.client.errors import ClientError, OperatorError
from consensus.course.testset.agreement import deviations
from consensus.course.testset.banks import BankSize, on_their_banks, remarks_on
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Topology
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import StartError
from consensus.supervisor.ports import PortBusyError

_log = logging.getLogger(__name__)

STORED_RUNS_MAX: Final = 20
"""Maximum number of stored runs. The oldest one that is not in use is deleted first."""
STORED_COMMANDS_MAX: Final = 300_000
"""The most commands that all stored runs may have together. With their results, they take about 200 MB."""
DEVIATIONS_MAX: Final = 20
PARALLEL_PARSES_MAX: Final = 2
"""How many files may be parsed at the same time. Others wait."""
IDLE_S: Final = 900.0
"""A private bank is stopped after this time without use; the next set starts another."""
LIVE_BANK_IDLE_S: Final = 120.0
"""A run that has not used the live bank for this long releases it.

This is shorter than :data:`IDLE_S` for a private bank, because others may be waiting for the live bank.
"""
PRINT_WIDTH: Final = 100_000
"""The console width for the Print functions. It is so large that no line is wrapped."""
FUNCTIONS: Final = ("printbalance", "printdb", "printview", "printlog", "performance")

_EXPECTED_ERRORS: Final = (
    StartError, FolderError, PortBusyError, OperatorError, ClientError, TimeoutError, OSError,
)  # fmt: skip

type Action = Literal["next", "all", "skip", "stop", "reshard", "release"]

bank_factory: Callable[[Topology], Awaitable[BankHandle]] = open_bank
live_bank_factory: Callable[[Topology], Awaitable[BankHandle]] = open_live_bank
"""The functions that open a private bank and the live bank. Tests replace them with fakes."""


class Runs:
    def __init__(self) -> None:
        self._runs: dict[int, Run] = {}
        self._last_run_number = 0
        self._idle_timer: asyncio.TimerHandle | None = None
        self._sets = Jobs("run of test sets")
        """The background task that runs a set or PrintReshard for each run, by the run's id."""
        self._chores = Jobs("upkeep of test sets")
        """The background tasks that store runs on disk or stop banks.

        When the site stops, it waits for these tasks, whereas it cancels a running set.
        """
        self._parse_semaphore = asyncio.Semaphore(PARALLEL_PARSES_MAX)
        self._write_turn = asyncio.Lock()

    def restore(self) -> None:
        for stored_run, sets, stored_results in stored_runs.read_all():
            try:
                topology = live_topology() if stored_run.on_show else stored_run.sizes.topology()
                self._runs[stored_run.number] = Run.from_stored(stored_run, sets, stored_results, topology)
            except Problem as problem:
                _log.warning("run %d cannot be restored: %s", stored_run.number, problem.detail)
            self._last_run_number = stored_run.number

    def _write_in_background(self, write: Callable[[], None]) -> None:
        """Run ``write`` in a thread, after all earlier writes.

        If it fails, the error is logged and the run continues in memory.
        """

        async def write_in_turn() -> None:
            try:
                async with self._write_turn:
                    await asyncio.to_thread(write)
            except OSError as error:
                _log.error(
                    "a run of test sets cannot be stored, and will be lost when the site stops: %s", error
                )

        self._chores.start(write_in_turn())

    def newest_first(self) -> list[Run]:
        return list(reversed(self._runs.values()))

    def get(self, number: int) -> Run:
        if number not in self._runs:
            raise Problem("not_found", f"there is no run {number}; the last {STORED_RUNS_MAX} are kept")
        return self._runs[number]

    async def add(self, name: str, data: bytes, sizes: Sizes, *, on_show: bool = False) -> Run:
        """Create the run of a file. With ``on_show`` it uses the live bank, and ``sizes`` is ignored."""
        if on_show and (gone := live_topology().why_first_are_gone()):
            raise Problem("conflict", f"a test set cannot run on the live bank: {gone}")
        if on_show:
            sizes = Sizes.of(live_topology())
        topology = live_topology() if on_show else sizes.topology()
        async with self._parse_semaphore:
            sets = await read_sets(data)
        if on_show:
            sets = [test_set.on(topology.nodes) for test_set in sets]
        else:
            sets = on_their_banks(sets, BankSize(sizes.clusters, sizes.nodes))
        self._make_room(sum(len(test_set.commands) for test_set in sets))
        self._last_run_number += 1
        run = Run(self._last_run_number, name, sizes, topology, sets, on_show=on_show)
        self._runs[run.id] = run
        self._write_in_background(partial(stored_runs.store_new_run, run.to_stored(), sets))
        return run

    def _make_room(self, new_command_count: int) -> None:
        """Delete the oldest runs until there is room for one more that has this many commands."""
        stored_command_count = sum(run.command_count for run in self._runs.values())
        while self._runs and (
            len(self._runs) >= STORED_RUNS_MAX
            or stored_command_count + new_command_count > STORED_COMMANDS_MAX
        ):
            oldest_unused = next(
                (run for run in self._runs.values() if run.bank is None and not run.busy), None
            )
            if oldest_unused is None:
                raise Problem("conflict", "all stored runs are in use")
            stored_command_count -= oldest_unused.command_count
            del self._runs[oldest_unused.id]
            self._write_in_background(partial(stored_runs.forget, oldest_unused.id))

    async def act(self, run: Run, action: Action, actor: str) -> None:
        """Do what a user has asked for on a page or over REST, and log it."""
        logged = {"run": run.id}
        match action:
            case "next" | "all":
                self._next(run, whole=action == "all")
            case "skip":
                test_set = self._require_next_set(run)
                self._finish_set(run, FinishedSet(test_set, None, run.topology))
                logged["set"] = test_set.number
            case "stop":
                await self._stop(run)
            case "reshard":
                bank = self._require_bank(run)
                run.state, run.error, run.resharded = "resharding", "", ""
                self._sets.start(self._reshard(run, bank), key=run.id, on_failure=partial(self._fail, run))
            case "release":
                if run.busy:
                    raise Problem("conflict", "a set of this run is in progress")
                await self._stop_bank(run)
            case _:
                assert_never(action)
        await action_log.record(actor, f"testset-{action}", logged, "ok")

    def _next(self, run: Run, *, whole: bool) -> None:
        """Run the next set in the background, or with ``whole`` all the rest. A bank is started if needed."""
        self._require_next_set(run)
        busy_run = next((other_run for other_run in self._runs.values() if other_run.busy), None)
        if busy_run is not None:
            raise Problem("conflict", f"run {busy_run.id} is in progress; only one can run at a time")
        if run.on_show and run.experiment not in experiments().holders:
            experiments().reserve_or_refuse(run.experiment)
        run.state = "running" if run.bank else "starting"
        run.error = run.resharded = ""
        run.commands_finished, run.is_whole = 0, whole
        self._sets.start(self._run_sets(run), key=run.id, on_failure=partial(self._fail_set, run))

    def _finish_set(self, run: Run, finished: FinishedSet) -> None:
        run.finished_sets.append(finished)
        run.guess, run.commands_finished = None, 0
        self._write_in_background(partial(stored_runs.store_result, run.id, finished.to_stored()))

    async def _stop(self, run: Run) -> None:
        """Stop the running set or PrintReshard, and release the bank. The stopped set can be run again."""
        if not run.busy or run.state == "stopping":
            raise Problem("conflict", "this run has nothing to stop")
        run.state = "stopping"
        await asyncio.shield(self._chores.start(self._cancel_and_stop_bank(run)))

    async def _cancel_and_stop_bank(self, run: Run) -> None:
        await self._sets.stop(run.id)
        await self._stop_bank(run)
        run.state, run.commands_finished = "ready", 0

    async def print(self, run: Run, function: str, argument: str = "") -> str:
        """The output of one of :data:`FUNCTIONS` for the run's bank after its last set."""
        bank = self._require_bank(run)
        succeeded, text = await self._run_shell_command(run, bank, f"{function} {argument}".strip())
        if not succeeded:
            raise invalid("argument", text.removeprefix("error: "))
        return text

    async def _reshard(self, run: Run, bank: BankHandle) -> None:
        succeeded, text = await self._run_shell_command(run, bank, "printreshard")
        if succeeded:
            run.state, run.resharded = "ready", text
        else:
            await self._fail(run, text.rpartition("error: ")[2])

    async def _fail(self, run: Run, error: str) -> None:
        run.state, run.error = "failed", error

    async def _fail_set(self, run: Run, error: str) -> None:
        await self._fail(run, error)
        await self._stop_bank(run)

    def _require_bank(self, run: Run) -> BankHandle:
        if run.busy:
            raise Problem("conflict", "a set is in progress")
        if run.bank is None:
            raise Problem("conflict", "this run has no bank at the moment; the next set starts one")
        self._restart_idle_timer(run)
        return run.bank

    async def _run_shell_command(self, run: Run, bank: BankHandle, command_line: str) -> tuple[bool, str]:
        """Run a bankshell command on the run's bank; returns whether it succeeded, and its output."""
        # Imported here, since only this function needs the console and the shell.
        from rich.console import Console

        from consensus.cli.shell.commands import Shell

        output = io.StringIO()
        shell = Shell(bank.backend, Console(file=output, width=PRINT_WIDTH, highlight=False))
        shell.last_report = run.last_report  # some commands use the report of the last set
        succeeded = await shell.execute(command_line)
        return succeeded, "\n".join(line.rstrip() for line in output.getvalue().splitlines())

    async def close(self) -> None:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        await self._sets.close()
        await self._chores.join()
        for run in self._runs.values():
            await self._stop_bank(run)

    def _require_next_set(self, run: Run) -> TestSet:
        if run.busy:
            raise Problem("conflict", "a set of this run is in progress")
        if run.upcoming is None:
            raise Problem("conflict", "that was the last set of the file; start the file again to repeat it")
        return run.upcoming

    async def _run_sets(self, run: Run) -> None:
        try:
            while (test_set := run.upcoming) is not None:
                self._finish_set(run, await self._run_set(run, test_set))
                if not run.is_whole:
                    break
        except (*_EXPECTED_ERRORS, Problem) as error:
            await self._fail_set(run, str(error) or type(error).__name__)
        else:
            run.state = "ready"
            self._restart_idle_timer(run)

    async def _run_set(self, run: Run, test_set: TestSet) -> FinishedSet:
        bank, note = await self._bank_for_set(run, test_set)

        def on_progress(finished_commands: int) -> None:
            run.commands_finished = finished_commands

        report = await bank.run(test_set, on_progress)
        sizes = Sizes.at_first(run.topology)
        remarks = remarks_on(test_set, BankSize(sizes.clusters, sizes.nodes), sizes.accounts)
        report.notes[:0] = [remark.replace("--accounts", "accounts =") for remark in remarks]
        if note:
            report.notes.insert(0, note)
        found = await asyncio.to_thread(deviations, report, test_set, run.topology)
        return FinishedSet(test_set, report, run.topology, run.guess, found and found[:DEVIATIONS_MAX])

    async def _bank_for_set(self, run: Run, test_set: TestSet) -> tuple[BankHandle, str]:
        """Return the bank for a set, starting a new one if the run's current bank does not fit.

        Also returns a note for the report, which is empty unless the bank's sizes differ from those that
        the user chose.
        """
        topology, note = run.topology_for(test_set)
        if run.bank is not None and topology == run.topology:
            return run.bank, note
        run.state, run.topology = "starting", topology
        for other_run in list(self._runs.values()):
            if other_run.bank is not None:
                await self._stop_bank(other_run)
        factory = live_bank_factory if run.on_show else bank_factory
        run.bank = await factory(topology)
        run.state = "running"
        return run.bank, note

    def _restart_idle_timer(self, run: Run) -> None:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        self._idle_timer = asyncio.get_running_loop().call_later(
            LIVE_BANK_IDLE_S if run.on_show else IDLE_S, self._on_idle_timeout, run
        )

    def _on_idle_timeout(self, run: Run) -> None:
        if run.busy:
            self._restart_idle_timer(run)
        else:
            self._chores.start(self._stop_bank(run))

    async def _stop_bank(self, run: Run) -> None:
        bank, run.bank = run.bank, None
        try:
            if bank is not None:
                await bank.close()
        except Problem as problem:  # live bank only: a node could not be recovered
            run.error = problem.detail
        finally:
            experiments().release_bank(run.experiment)


@cache
def runs() -> Runs:
    return Runs()


async def close() -> None:
    """Stop the running set and its bank. The runs stay in the data folder."""
    if runs.cache_info().currsize:
        closing = runs()
        runs.cache_clear()
        await closing.close()
