"""Runs a student's bank program as a subprocess, and exchanges requests and answers with it.

Requests go to its standard input and answers come from its standard output, one JSON object per line
(:mod:`~consensus.course.judge.protocol`). The tail of its standard error is kept for error reports.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import signal
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any, Final

import msgspec
import psutil

from consensus.course.judge.descendants import Descendants
from consensus.course.judge.protocol import (
    ANSWER_S,
    FIRST_RESET_S,
    LATE,
    NODE_START_S,
    RESET_S,
    Head,
    Reply,
    decode,
    read_reply,
)
from consensus.course.judge.remarks import Remarks
from consensus.course.judge.witness import Witness, now_us

LINE_MAX: Final = 8 << 20
"""Maximum bytes per answer; ``print_db`` of 9,000 accounts on nine nodes takes about 1 MB."""
STRAY_LINES_MAX: Final = 1_000
STRAY_BYTES_MAX: Final = 16 << 20
"""The program is stopped if its stray output (anything but answers) exceeds either limit."""
STDERR_TAIL_BYTES: Final = 64 << 10
"""Bytes kept from the tail of standard error."""
EXCERPT_BYTES: Final = 80
_GRACE_S: Final = 0.1
_DRAIN_S: Final = 0.5
"""How long to keep reading output after the process has exited."""
_POLL_S: Final = 0.05


class ProgramError(Exception):
    """The program cannot answer any more; the text says why, and what to do."""


OnLine = Callable[[str, str], None]
"""Called with ``>`` or ``<`` and each line that is sent or received."""


class Program:
    """Sends requests to a program that :func:`running` has started.

    ``witness`` observes every request and answer, and may be replaced at any time.
    """

    def __init__(
        self, process: asyncio.subprocess.Process, descendants: Descendants, remarks: Remarks, on_line: OnLine
    ) -> None:
        self.remarks = remarks
        self.descendants = descendants
        self.witness = Witness()
        self._process = process
        self._on_line = on_line
        self._ids = itertools.count(1)
        self._waiting: dict[int, tuple[str, asyncio.Future[Reply]]] = {}
        self._answered_ids: dict[int, None] = {}
        self._timed_out_ids: dict[int, None] = {}
        """Both dicts are ordered sets of recent request ids."""
        self._stray_lines = self._stray_bytes = 0
        self._stderr_tail = bytearray()
        self._failure = ""
        """Why the program can no longer answer; empty while it can."""
        self._was_reset = False
        self._tasks = [asyncio.create_task(work) for work in (self._read(), self._read_errors())]

    async def ask(self, op: str, **fields: Any) -> Reply:
        """Send a request and wait for its answer; on a timeout, the reply's error is ``LATE``.

        Raises:
            ProgramError: the program has exited or was killed.
        """
        timeout_s = ANSWER_S
        if op == "reset":
            node_count = fields.get("clusters", 1) * fields.get("nodes", 1)
            timeout_s = RESET_S if self._was_reset else max(FIRST_RESET_S, NODE_START_S * node_count)
            self._was_reset = True
        if self._failure:
            raise ProgramError(self._failure)
        request_id = next(self._ids)
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[Reply] = loop.create_future()
        self._waiting[request_id] = op, answer
        line, sent_us = msgspec.json.encode({"id": request_id, "op": op, **fields}), now_us()
        reply = Reply(error=LATE, text=f"no answer to {op}")  # what the witness gets if the wait raises
        self._on_line(">", line.decode())
        self._send(line)

        def time_out() -> None:
            if not answer.done():
                _remember_id(self._timed_out_ids, request_id)
                answer.set_result(Reply(error=LATE, text=f"no answer to {op} within {timeout_s:g} s"))

        # If this process stalled, an answer may be waiting unread at the timeout, so add a grace period.
        timer = loop.call_later(timeout_s, lambda: answer.done() or loop.call_later(_GRACE_S, time_out))
        try:
            reply = await answer
            return reply
        finally:
            timer.cancel()
            self.witness.on_answer(op, fields, sent_us, reply)
            self._waiting.pop(request_id, None)

    def _send(self, line: bytes) -> None:
        """Write a request. The few pending requests fit in the buffer even if the program does not read."""
        assert self._process.stdin is not None
        # If the program has just exited, the task that reads its output detects that.
        with contextlib.suppress(ConnectionError, RuntimeError):
            self._process.stdin.write(line + b"\n")

    def node_processes(self, pids: Sequence[int], nodes: int) -> list[psutil.Process]:
        """The nodes' processes, in order.

        The result is empty unless ``pids`` names one process per node, each started by the program.
        """
        descendants = {
            process.pid: process for process in self.descendants.alive() if process.pid != self._process.pid
        }
        if not pids:
            self.remarks.add("reset returned no pids, so no node's process was killed or paused")
        elif len(set(pids)) != nodes or not descendants.keys() >= set(pids):
            rule = "pids must name a process for each node, started by the program; none was killed or paused"
            self.remarks.add(rule, f"{pids}")
        else:
            return [descendants[pid] for pid in pids]
        return []

    # --- output -----------------------------------------------------------

    async def _read(self) -> None:
        """Read answers until EOF, or until the process exits, since its children may keep stdout open."""
        reading = asyncio.create_task(self._read_lines())
        exiting = asyncio.create_task(exited(self._process))
        try:
            await asyncio.wait((reading, exiting), return_when=asyncio.FIRST_COMPLETED)
            await asyncio.wait((reading, exiting), timeout=_DRAIN_S)
            violation = reading.result() if reading.done() else ""
            self._fail_pending(violation or self._exit_reason())
        finally:
            reading.cancel()
            exiting.cancel()

    async def _read_lines(self) -> str:
        """Handle output lines until EOF or a protocol violation. Returns the violation, or "" at EOF."""
        assert self._process.stdout is not None
        while True:
            try:
                line = await self._process.stdout.readline()
            except ValueError:
                return f"it wrote a line of more than {LINE_MAX >> 20} MB; each answer is one short line"
            if not line:
                return ""
            self._handle_line(line)
            if self._stray_lines > STRAY_LINES_MAX or self._stray_bytes > STRAY_BYTES_MAX:
                return (
                    f"it wrote {self._stray_lines:,} lines that are not answers; "
                    "standard output carries answers only, logs belong on standard error"
                )

    def _handle_line(self, line: bytes) -> None:
        excerpt = line[:EXCERPT_BYTES].decode(errors="replace").strip()
        self._on_line("<", line.decode(errors="replace").rstrip("\r\n"))
        try:
            head = decode(line, Head)
        except msgspec.ValidationError as error:
            self._note_stray(line, f"an answer has no valid id and ok: {error}", excerpt)
            return
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            rule = (
                "a line was not an answer; write only answers to standard output, and logs to standard error"
            )
            self._note_stray(line, rule, excerpt)
            return
        waiting = self._waiting.pop(head.id, None)
        if waiting is not None:
            _remember_id(self._answered_ids, head.id)
            op, answer = waiting
            if not answer.done():
                answer.set_result(read_reply(op, line, head))
        elif head.id in self._timed_out_ids:
            del self._timed_out_ids[head.id]
            self.remarks.add("an answer arrived after the timeout and did not count", excerpt)
        elif head.id in self._answered_ids:
            self._note_stray(line, "a request was answered twice; only the first answer counts", excerpt)
        else:
            self._note_stray(
                line, "an answer has an id that no request had; copy the id of the request", excerpt
            )

    def _note_stray(self, line: bytes, rule: str, excerpt: str) -> None:
        self._stray_lines += 1
        self._stray_bytes += len(line)
        self.remarks.add(rule, excerpt)

    async def _read_errors(self) -> None:
        assert self._process.stderr is not None
        while data := await self._process.stderr.read(1 << 16):
            self._stderr_tail += data
            del self._stderr_tail[:-STDERR_TAIL_BYTES]

    def stderr_tail(self, lines: int = 8) -> list[str]:
        """The last lines of standard error."""
        return self._stderr_tail.decode(errors="replace").splitlines()[-lines:]

    # --- the end ----------------------------------------------------------

    def _exit_reason(self) -> str:
        status = self._process.returncode
        if status is None:
            return "it closed its standard output; keep it open until standard input ends"
        return f"it {how_ended(status)}; keep it running until standard input ends"

    def end(self, cause: str) -> None:
        """Kill the program because it breaks a rule; further requests fail with ``cause``."""
        self._fail_pending(cause)
        self.descendants.kill()

    def _fail_pending(self, cause: str) -> None:
        if self._failure:
            return
        self._failure = cause
        for _, answer in self._waiting.values():
            if not answer.done():
                answer.set_exception(ProgramError(cause))

    async def finish(self) -> None:
        """Close stdin and wait for all processes to exit; kill any that remain and add a remark."""
        assert self._process.stdin is not None
        has_failed = bool(self._failure)
        self._process.stdin.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if has_failed else ANSWER_S):
                while self.descendants.alive():  # noqa: ASYNC110  (there is no event to wait for)
                    await asyncio.sleep(_POLL_S)
        remaining = self.descendants.alive()
        if remaining and not has_failed:
            some_pids = ", ".join(sorted({f"{process.pid}" for process in remaining})[:5])
            self.remarks.add(
                f"processes were still running {ANSWER_S:g} s after standard input closed; all must exit",
                f"{len(remaining)}, with the ids {some_pids}",
            )
        self.descendants.kill()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for stream in (self._process.stdout, self._process.stderr):
            assert stream is not None
            with contextlib.suppress(TimeoutError):  # asyncio closes a pipe once it is read to its end
                async with asyncio.timeout(_DRAIN_S):
                    while await stream.read(LINE_MAX):
                        pass
        await self._process.wait()


async def exited(process: asyncio.subprocess.Process) -> None:
    """Wait until a process has exited. Unlike :meth:`Process.wait`, do not wait for its pipes to close."""
    while process.returncode is None:  # noqa: ASYNC110  (there is no event to wait for)
        await asyncio.sleep(_POLL_S)


def how_ended(status: int) -> str:
    """Describe an exit status as a phrase without a subject, such as ``ended by SIGKILL``."""
    return f"ended by {signal.Signals(-status).name}" if status < 0 else f"ended with exit status {status}"


def _remember_id(ids: dict[int, None], request_id: int) -> None:
    """Add ``request_id`` to ``ids``, keeping only the latest thousand."""
    ids[request_id] = None
    if len(ids) > 1_000:
        del ids[next(iter(ids))]


@contextlib.asynccontextmanager
async def running(
    command: Sequence[str], remarks: Remarks, on_line: OnLine = lambda direction, line: None
) -> AsyncIterator[Program]:
    """Run a program during the block; then close its stdin and stop all its processes.

    Raises:
        ProgramError: it cannot be started.
    """
    with Descendants.watch() as descendants:
        try:
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                limit=LINE_MAX,
                start_new_session=True,
            )
        except OSError as error:
            raise ProgramError(f"{command[0]} cannot be started: {error.strerror}") from error
        descendants.reaped_by_asyncio.add(process.pid)
        program = Program(process, descendants, remarks, on_line)
        try:
            yield program
        finally:
            await program.finish()
