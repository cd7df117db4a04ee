"""Runs ``manage.py`` commands in the background, one process at a time.

Each job (a *run*) has a database row with its status, progress and result.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import sys
from collections import deque
from functools import partial
from typing import Any, Final, Generic

import msgspec
from django.conf import settings

from bankweb.decisions import carry_out_decision, write_until_stored
from bankweb.identity import action_log
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.rest.problems import Problem
from bankweb.runs.records import CANCELLED, DONE, FAILED, QUEUED, RUNNING, Records, Row, now
from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

_log = logging.getLogger(__name__)

QUEUE_MAX: Final = 20
OUTPUT_BYTES_MAX: Final = 32 << 20
STDERR_LINES_MAX: Final = 40
"""The number of final stderr lines that are kept to explain a failure."""
STOP_S: Final = 15.0
"""How long to wait for a process to exit after SIGTERM."""


class Processes(Generic[Row]):
    """A queue of runs. Subclasses override the hooks below, which define the command of a run.

    A command prints one JSON document on stdout. On stderr, lines of JSON report its progress, and
    other lines may explain a failure.
    """

    noun = "run"
    """What a run is called in messages."""
    word = "run"
    """The command name under which runs appear in the action log."""

    def __init__(self, records: Records[Row]) -> None:
        self.running: Row | None = None
        self.waiting: deque[Row] = deque()
        self._records = records
        self._process: asyncio.subprocess.Process | None = None
        self._queue_task: asyncio.Task[None] | None = None
        self._cancelled = False
        """Whether a user has cancelled the current run."""
        self._reservation_task: asyncio.Future[None] | None = None
        """Set while the first run in the queue waits to reserve the bank."""

    # --- hooks of a subclass ---------------------------------------------------------------

    def options(self, row: Row) -> list[str]:
        """The ``manage.py`` command and its options."""
        raise NotImplementedError

    def experiment(self, row: Row) -> Experiment | None:
        """The run's reservation of the site's bank, which keeps other experiments out while it runs.

        Returns None if the run does not use the site's bank.
        """
        return None

    def log_entry(self, row: Row) -> tuple[str, dict[str, Any]]:
        """Command and arguments of the run's entry in the action log."""
        return self.word, row.parameters

    def command(self, row: Row) -> list[str]:
        return [sys.executable, "manage.py", *self.options(row)]

    def reads_input(self, row: Row) -> bool:
        """Whether the command reads lines of standard input (:meth:`send_line`)."""
        return False

    def on_progress(self, row: Row, line: dict[str, Any]) -> None:
        """Called when the command has printed a line of progress."""
        raise NotImplementedError

    def on_start(self, row: Row) -> None:
        """Called just before the process starts."""

    def on_end(self, row: Row) -> None:
        """Called when the process has exited."""

    def extra_fields(self, row: Row) -> dict[str, Any]:
        """Fields of the row to store when the run ends, in addition to its progress."""
        return {}

    async def failure_of(self, row: Row, result: dict[str, Any], status: int) -> str:
        """Why the run counts as failed although it has a result; "" if it succeeded.

        ``status`` is the exit status of the process. An override may also set the fields of ``row`` that
        :meth:`extra_fields` returns.
        """
        return ""

    # --- requests ----------------------------------------------------------------------

    async def queue(self, row: Row) -> Row:
        """Store a new row with its entry in the action log, and add it to the queue.

        Raises:
            Problem: the queue is full (503).
        """
        if len(self.waiting) >= QUEUE_MAX:
            raise Problem(
                "overloaded",
                f"no room for another {self.noun}: {QUEUE_MAX} wait; cancel one or come back later",
            )
        return await carry_out_decision(self._queue(row))

    async def _queue(self, row: Row) -> Row:
        row.created, row.status = now(), QUEUED
        await self._records.add(row, action_log.entry(row.actor, *self.log_entry(row), "ok"))
        self.waiting.append(row)
        if self._queue_task is None or self._queue_task.done():
            self._queue_task = asyncio.ensure_future(self._run_queue())
        return row

    async def cancel(self, row: Row, actor: str) -> Row:
        """Stop a run, or remove it from the queue. A finished run does not change."""
        return await carry_out_decision(self._cancel(row, actor))

    async def _cancel(self, row: Row, actor: str) -> Row:
        entry = await action_log.begin(actor, f"{self.word}-cancel", {"id": row.pk})
        queued_row = next((waiting_row for waiting_row in self.waiting if waiting_row.pk == row.pk), None)
        if queued_row is not None:
            if queued_row is self.waiting[0] and self._reservation_task is not None:
                self._reservation_task.cancel()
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
        """Write a line to the running command, if it reads lines."""
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(f"{line}\n".encode())

    def close_input(self) -> None:
        """Close the standard input of the running command."""
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    def current(self, row: Row) -> Row:
        """``row`` with its newest progress. For the current run, that is the copy in memory."""
        return self.running if self.running is not None and self.running.pk == row.pk else row

    async def close(self) -> None:
        """Stop the running command. When the site starts again, it marks that run as failed."""
        if self._queue_task is not None:
            self._queue_task.cancel()
            await asyncio.gather(self._queue_task, return_exceptions=True)
            self._queue_task = None
        self.waiting.clear()

    # --- running ---------------------------------------------------------------------

    async def _run_queue(self) -> None:
        while self.waiting:
            row = self.waiting[0]
            experiment = self.experiment(row)
            async with contextlib.AsyncExitStack() as stack:
                if experiment is not None and not await self._reserve_bank(stack, row, experiment):
                    continue  # the run was cancelled while it waited for the bank
                self.running = self.waiting.popleft()
                self._cancelled = False
                try:
                    await self._run(row)
                except asyncio.CancelledError:
                    raise
                except Exception:
                    _log.exception("%s %s", self.noun, row.pk)
                    error = "the site's log says why"
                    failure_values = {"status": FAILED, "error": error, "ended": now()}
                    await write_until_stored(partial(self._records.change, row, **failure_values))
                finally:
                    self.running = None
                    self._process = None

    async def _reserve_bank(self, stack: contextlib.AsyncExitStack, row: Row, experiment: Experiment) -> bool:
        """Wait until the site's bank is free, and reserve it until ``stack`` exits.

        Returns False if ``row`` was cancelled in the meantime.
        """
        reservation_task = self._reservation_task = asyncio.ensure_future(
            stack.enter_async_context(experiments().turn(experiment))
        )
        try:
            await asyncio.wait({reservation_task})
        except asyncio.CancelledError:
            reservation_task.cancel()
            await asyncio.gather(reservation_task, return_exceptions=True)
            raise
        finally:
            self._reservation_task = None
        is_still_first = bool(self.waiting) and self.waiting[0] is row
        return not reservation_task.cancelled() and is_still_first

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
        """Store the outcome of a run: ``values``, the end time and the last progress."""
        final_values = {"ended": now(), "progress": row.progress, **self.extra_fields(row)}
        await write_until_stored(partial(self._records.change, row, **final_values, **values))

    async def _read_stderr(self, row: Row, stderr: Any) -> list[str]:
        """Pass progress lines to :meth:`on_progress`, and return the last few of the other lines."""
        stderr_tail: deque[str] = deque(maxlen=STDERR_LINES_MAX)
        while line := await stderr.readline():
            if line.startswith(b"{"):
                self.on_progress(row, msgspec.json.decode(line))
            else:
                stderr_tail.append(line.decode("utf-8", "replace").rstrip())
        return list(stderr_tail)
