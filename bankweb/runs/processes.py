"""Runs ``manage.py`` commands in the background, one process at a time.

Each job (a *run*) has a database row with its status, progress and result.
"""

import asyncio
import contextlib
import os
import signal
import sys
from collections import deque
from functools import partial
from typing import Any, Final

import msgspec
from django.conf import settings
from django.db import models

from bankweb.decisions import carry_out_decision, ends_in_time, write_until_stored
from bankweb.identity import action_log
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs
from bankweb.runs.records import CANCELLED, DONE, FAILED, QUEUED, RUNNING, Records, now
from bankweb.tasks import start
from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

QUEUE_MAX: Final = 20
OUTPUT_BYTES_MAX: Final = 32 << 20
STDERR_LINES_MAX: Final = 40
"""How many of a command's last lines on stderr are kept, to explain why it failed."""
STOP_S: Final = 15.0
"""How long to wait for a process to exit after SIGTERM."""
WITHDRAWN: Final = "the site's database did not store it in time, so it was not run"


class Processes[Row: models.Model]:
    """A queue of runs. Subclasses override the hooks below, which define the command of a run.

    A command prints one JSON document on stdout. On stderr, lines of JSON report its progress, and
    other lines may explain a failure.
    """

    noun = "run"
    word = "run"
    """The command name under which runs appear in the action log."""

    def __init__(self, records: Records[Row]) -> None:
        self.running: Row | None = None
        self.waiting: deque[Row] = deque()
        self._records = records
        self._process: asyncio.subprocess.Process | None = None
        self._jobs = Jobs(self.noun)
        self._turn = asyncio.Lock()
        self._cancelled = False
        """Whether a user has cancelled the current run."""

    # --- hooks of a subclass ---------------------------------------------------------------

    def options(self, row: Row) -> list[str]:
        raise NotImplementedError

    def experiment(self, row: Row) -> Experiment | None:
        """The run's reservation of the site's bank, which keeps other experiments out while it runs.

        Returns None if the run does not use the site's bank.
        """
        return None

    def log_entry(self, row: Row) -> tuple[str, dict[str, Any]]:
        return self.word, row.parameters

    def command(self, row: Row) -> list[str]:
        return [sys.executable, "manage.py", *self.options(row)]

    def reads_input(self, row: Row) -> bool:
        """Whether the command reads lines of standard input (:meth:`send_line`)."""
        return False

    def on_progress(self, row: Row, line: dict[str, Any]) -> None:
        """Called when the command has printed a line of progress."""
        raise NotImplementedError

    async def require_possible(self, row: Row) -> None:
        """A last check before a queued run starts. If this raises a Problem, the run fails instead."""

    def on_start(self, row: Row) -> None:
        """Called just before the process starts."""

    async def wind_up(self, row: Row) -> None:
        """Called when the process has exited, before the run ends. Not called if the site is stopping."""

    def on_end(self, row: Row) -> None:
        """Called when the run's process has ended, for whatever reason."""

    def extra_fields(self, row: Row) -> dict[str, Any]:
        """Further fields of ``row`` to store when the run ends, besides its status and progress."""
        return {}

    async def failure_of(self, row: Row, result: dict[str, Any], status: int) -> str:
        """Why the run counts as failed although it has a result; "" if it succeeded.

        ``status`` is the exit status of the process. An override may also set the fields of ``row`` that
        :meth:`extra_fields` returns.
        """
        return ""

    # --- requests ----------------------------------------------------------------------

    async def queue(self, row: Row) -> Row:
        """Store a new row with its entry in the action log, and add it to the queue."""
        if len(self.waiting) >= QUEUE_MAX:
            raise Problem(
                "overloaded",
                f"no room for another {self.noun}: {QUEUE_MAX} wait; cancel one or come back later",
            )
        withdrawn = asyncio.Event()
        queueing = start(self._queue(row, withdrawn))
        if not await ends_in_time(queueing):
            withdrawn.set()  # only the database can give it an id, and without one nobody could follow it
            raise Problem("unavailable", f"{WITHDRAWN}; send it again")
        return queueing.result()

    async def _queue(self, row: Row, withdrawn: asyncio.Event) -> Row:
        row.created, row.status = now(), QUEUED
        await self._records.add(row, action_log.entry(row.actor, *self.log_entry(row), "ok"))
        if withdrawn.is_set():
            await self._fail(row, WITHDRAWN)
        else:
            self.waiting.append(row)
            self._jobs.start(self._take_turn(row), key=row.pk, on_failure=partial(self._fail, row))
        return row

    async def cancel(self, row: Row, actor: str) -> Row:
        """Stop a run, or remove it from the queue. A finished run does not change."""
        return await carry_out_decision(self._cancel(row, actor), str(row.pk))

    async def _cancel(self, row: Row, actor: str) -> Row:
        entry = await action_log.begin(actor, f"{self.word}-cancel", {"id": row.pk})
        queued_row = next((waiting_row for waiting_row in self.waiting if waiting_row.pk == row.pk), None)
        if queued_row is not None:
            self._jobs.cancel(row.pk)
            self.waiting.remove(queued_row)
            await write_until_stored(partial(self._records.change, queued_row, status=CANCELLED, ended=now()))
            row = queued_row
        elif self.running is not None and self.running.pk == row.pk:
            row = self.running
            if self._process is None or self._process.returncode is None:
                self._cancelled = True
                # Store the status now, because the site may be killed before the command has exited.
                await write_until_stored(partial(self._records.write, row, status=CANCELLED, ended=now()))
                if self._process is not None and self._process.returncode is None:
                    self._process.send_signal(signal.SIGTERM)
        await action_log.end(entry, row.status)
        return row

    def send_line(self, line: str) -> None:
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(f"{line}\n".encode())

    def close_input(self) -> None:
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    def current(self, row: Row) -> Row:
        """``row`` with its newest progress. For the current run, that is the copy in memory."""
        return self.running if self.running is not None and self.running.pk == row.pk else row

    async def close(self) -> None:
        """Stop the running command. When the site starts again, it marks that run as failed."""
        await self._jobs.close()
        self._turn = asyncio.Lock()  # a lock belongs to one event loop
        self.waiting.clear()

    # --- running ---------------------------------------------------------------------

    async def _take_turn(self, row: Row) -> None:
        """Wait for the runs before ``row``, then for the bank if it needs it, and run it."""
        experiment = self.experiment(row)
        async with self._turn, experiments().turn(experiment) if experiment else contextlib.nullcontext():
            self.waiting.remove(row)
            self.running, self._cancelled = row, False
            try:
                await self.require_possible(row)
                await self._run(row)
            finally:
                self.running = self._process = None

    async def _fail(self, row: Row, error: str) -> None:
        await write_until_stored(partial(self._records.change, row, status=FAILED, error=error, ended=now()))

    async def _run(self, row: Row) -> None:
        await write_until_stored(partial(self._records.change, row, status=RUNNING, started=now()))
        self.on_start(row)
        process = self._process = await asyncio.create_subprocess_exec(
            *self.command(row),
            stdin=asyncio.subprocess.PIPE if self.reads_input(row) else None,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            cwd=settings.BASE_DIR,
            limit=OUTPUT_BYTES_MAX,
            preexec_fn=make_die_with_parent_hook(),  # the child dies when the site exits
            # The variable tells the child that the site has already reserved the bank for it.
            env=os.environ if self.experiment(row) is None else {**os.environ, LOCK_HELD_VARIABLE: "1"},
        )
        if self._cancelled:  # cancelled while the process was starting
            process.send_signal(signal.SIGTERM)
        assert process.stdout is not None
        try:
            async with asyncio.TaskGroup() as group:
                stdout_task = group.create_task(process.stdout.read())
                stderr_task = group.create_task(self._read_stderr(row, process.stderr))
            exit_status = await process.wait()
            await self.wind_up(row)
        finally:
            if process.returncode is None:
                process.terminate()
                await asyncio.wait_for(process.wait(), STOP_S)
            self.on_end(row)
        if self._cancelled:
            await self._store_end(row, status=CANCELLED)
            return
        try:
            result = msgspec.json.decode(stdout_task.result())
        except msgspec.DecodeError:
            error = "\n".join(stderr_task.result()) or f"it ended with status {exit_status}"
            await self._store_end(row, status=FAILED, error=error)
            return
        error = await self.failure_of(row, result, exit_status)
        await self._store_end(row, status=FAILED if error else DONE, error=error, result=result)

    async def _store_end(self, row: Row, **values: Any) -> None:
        final_values = {"ended": now(), "progress": row.progress, **self.extra_fields(row)}
        await write_until_stored(partial(self._records.change, row, **final_values, **values))

    async def _read_stderr(self, row: Row, stderr: Any) -> list[str]:
        stderr_tail: deque[str] = deque(maxlen=STDERR_LINES_MAX)
        while line := await stderr.readline():
            if line.startswith(b"{"):
                self.on_progress(row, msgspec.json.decode(line))
            else:
                stderr_tail.append(line.decode("utf-8", "replace").rstrip())
        return list(stderr_tail)
