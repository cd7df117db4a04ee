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

from bankweb.decisions import decided, write_until_stored
from bankweb.identity import action_log
from bankweb.orchestration.experiments import Experiment, experiments
from bankweb.rest.problems import Problem
from bankweb.runs.records import CANCELLED, DONE, FAILED, QUEUED, RUNNING, Records, Row, now
from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE
from consensus.supervisor.process_lifetime import ending_with_this

_log = logging.getLogger(__name__)

QUEUE_MAX: Final = 20
OUTPUT_BYTES_MAX: Final = 32 << 20
STDERR_LINES_MAX: Final = 40
"""The number of final stderr lines that are kept to explain a failure."""
STOP_S: Final = 15.0
"""How long to wait for a process to exit after SIGTERM."""


class Processes(Generic[Row]):
    """A queue of runs. Subclasses define the command of a run and its hooks.

    A command prints one JSON document on stdout. On stderr, lines of JSON report its progress, and
    other lines may explain a failure.
    """

    noun = "run"
    """The name of a run in messages."""
    word = "run"
    """The command name under which runs appear in the action log."""

    def __init__(self, records: Records[Row]) -> None:
        self.running: Row | None = None
        self.waiting: deque[Row] = deque()
        self._records = records
        self._process: asyncio.subprocess.Process | None = None
        self._queue_task: asyncio.Task[None] | None = None
        self._cancelled = False
        self._reserving: asyncio.Future[None] | None = None
        """Set while the first run in the queue waits to reserve the bank."""

    # --- hooks of a subclass ---------------------------------------------------------------

    def options(self, row: Row) -> list[str]:
        """The ``manage.py`` command and its options."""
        raise NotImplementedError

    def experiment(self, row: Row) -> Experiment | None:
        """The run as an experiment that reserves the site's bank; None if it does not use that bank."""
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
        """The command has printed a line of progress."""
        raise NotImplementedError

    def on_start(self, row: Row) -> None:
        """The process is about to start."""

    def on_end(self, row: Row) -> None:
        """The process has ended."""

    def extra_fields(self, row: Row) -> dict[str, Any]:
        """Fields to store at the end, besides the progress."""
        return {}

    async def failure_of(self, row: Row, result: dict[str, Any], status: int) -> str:
        """Why the run counts as failed although it has a result; "" if it succeeded.

        An override may also set the fields that :meth:`extra_fields` stores.
        """
        return ""

    # --- requests ----------------------------------------------------------------------

    async def queue(self, row: Row) -> Row:
        """Store a new row with its entry in the action log, and add it to the queue.

        Raises:
            Problem: the queue is full (503).
        """
        if len(self.waiting) >= QUEUE_MAX:
            raise Problem("overloaded", f"{QUEUE_MAX} {self.noun}s wait; cancel one or come back later")
        return await decided(self._queue(row))

    async def _queue(self, row: Row) -> Row:
        row.created, row.status = now(), QUEUED
        await self._records.add(row, action_log.entry(row.actor, *self.log_entry(row), "ok"))
        self.waiting.append(row)
        if self._queue_task is None or self._queue_task.done():
            self._queue_task = asyncio.ensure_future(self._run_queue())
        return row

    async def cancel(self, row: Row, actor: str) -> Row:
        """Stop a run, or remove it from the queue. A finished one does not change."""
        return await decided(self._cancel(row, actor))

    async def _cancel(self, row: Row, actor: str) -> Row:
        entry = await action_log.begin(actor, f"{self.word}-cancel", {"id": row.pk})
        queued = next((other for other in self.waiting if other.pk == row.pk), None)
        if queued is not None:
            if queued is self.waiting[0] and self._reserving is not None:
                self._reserving.cancel()
            self.waiting.remove(queued)
            await write_until_stored(partial(self._records.change, queued, status=CANCELLED, ended=now()))
            row = queued
        elif self.running is not None and self.running.pk == row.pk:
            row = self.running
            if self._process is None or self._process.returncode is None:
                self._cancelled = True
                # Stored before responding: the site may be killed while the command is exiting.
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
        """The row with its newest progress."""
        return self.running if self.running is not None and self.running.pk == row.pk else row

    async def close(self) -> None:
        """Stop the running command; the site marks its run as failed after its next start."""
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
                    continue  # it was cancelled
                self.running = self.waiting.popleft()
                self._cancelled = False
                try:
                    await self._run(row)
                except asyncio.CancelledError:
                    raise
                except Exception:
                    _log.exception("%s %s", self.noun, row.pk)
                    error = "the site's log says why"
                    failed = {"status": FAILED, "error": error, "ended": now()}
                    await write_until_stored(partial(self._records.change, row, **failed))
                finally:
                    self.running = None
                    self._process = None

    async def _reserve_bank(self, stack: contextlib.AsyncExitStack, row: Row, experiment: Experiment) -> bool:
        """Wait for the live bank and reserve it until ``stack`` exits; False if ``row`` was cancelled."""
        reserving = self._reserving = asyncio.ensure_future(
            stack.enter_async_context(experiments().turn(experiment))
        )
        try:
            await asyncio.wait({reserving})
        except asyncio.CancelledError:
            reserving.cancel()
            await asyncio.gather(reserving, return_exceptions=True)
            raise
        finally:
            self._reserving = None
        return not reserving.cancelled() and bool(self.waiting) and self.waiting[0] is row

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
            preexec_fn=ending_with_this(),  # the child dies when the site exits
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
        final_values = {"ended": now(), "progress": row.progress, **self.extra_fields(row)}
        await write_until_stored(partial(self._records.change, row, **final_values, **values))

    async def _read_stderr(self, row: Row, stderr: Any) -> list[str]:
        """Forward progress lines and return the tail of the other output, which may explain a failure."""
        lines: deque[str] = deque(maxlen=STDERR_LINES_MAX)
        while line := await stderr.readline():
            if line.startswith(b"{"):
                self.on_progress(row, msgspec.json.decode(line))
            else:
                lines.append(line.decode("utf-8", "replace").rstrip())
        return list(lines)
