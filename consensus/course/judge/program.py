"""Runs a student's bank program as a subprocess, and exchanges requests and answers with it."""

import asyncio
import contextlib
import errno
import itertools
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import Any, Final

import msgspec
import psutil
from cachetools import FIFOCache

from consensus.course.judge.answers import Allowed
from consensus.course.judge.descendants import Descendants
from consensus.course.judge.isolation import OWN_PIDS, pid_inside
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
from consensus.protocol.topology import Topology

LINE_MAX: Final = 8 << 20
"""Maximum bytes per answer; ``print_db`` of 9,000 accounts on nine nodes takes about 1 MB."""
STRAY_LINES_MAX: Final = 1_000
STRAY_BYTES_MAX: Final = 16 << 20
"""The program is stopped once it prints this many bytes, or ``STRAY_LINES_MAX`` lines, besides answers."""
STDERR_TAIL_BYTES: Final = 64 << 10
EXCERPT_BYTES: Final = 80
_RECENT_IDS_MAX: Final = 1_000
_GRACE_S: Final = 0.1
"""Extra time after a timeout, in which an answer that has already arrived can still be read."""
_DRAIN_S: Final = 0.5
_POLL_S: Final = 0.05
_MACHINE_ERRORS: Final = (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.EIO)


class ProgramError(Exception):
    """The program cannot answer any more; the message says why, and how to fix the program."""


type OnLine = Callable[[str, str], None]
"""Called with a direction and a line: ``>`` for a line sent to the program, ``<`` for a line received."""


class Witness:
    """An observer that is told of a program's answers, their verdicts, and the faults of its processes.

    This base class ignores them all. A subclass records them as a trace.
    """

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None: ...

    def on_verdict(self, place: str, allowed: Allowed, is_right: bool) -> None:
        """Called when the latest answer has been judged. A wrong answer may still be retried at no cost."""

    def on_process(self, kind: str, node: int) -> None:
        """A node's process was killed, paused or resumed: ``node.down``, ``node.pause`` or ``node.up``."""


def now_us() -> int:
    return time.time_ns() // 1_000


class Program:
    """Sends requests to a program that :func:`running` has started. ``witness`` may be replaced."""

    def __init__(
        self,
        process: asyncio.subprocess.Process,
        descendants: Descendants,
        remarks: Remarks,
        on_line: OnLine,
        time_factor: float,
    ) -> None:
        self.time_factor = time_factor
        self.remarks = remarks
        self.descendants = descendants
        self.witness = Witness()
        self._process = process
        self._on_line = on_line
        self._ids = itertools.count(1)
        self._pending: dict[int, tuple[str, asyncio.Future[Reply]]] = {}
        self._answered_ids: FIFOCache[int, None] = FIFOCache(_RECENT_IDS_MAX)
        self._timed_out_ids: FIFOCache[int, None] = FIFOCache(_RECENT_IDS_MAX)
        self._stray_lines = self._stray_bytes = 0
        self._stderr_tail = bytearray()
        self._failure_reason = ""
        """Why the program can no longer answer; empty while it can."""
        self._was_reset = False
        self._tasks = [
            asyncio.create_task(coroutine) for coroutine in (self._read_stdout(), self._read_stderr())
        ]

    async def ask(self, op: str, **fields: Any) -> Reply:
        """Send a request and wait for its answer; on a timeout, the reply's error is ``LATE``."""
        timeout_s = ANSWER_S
        if op == "reset":
            node_count = fields.get("clusters", 1) * fields.get("nodes", 1)
            timeout_s = RESET_S if self._was_reset else max(FIRST_RESET_S, NODE_START_S * node_count)
            self._was_reset = True
        timeout_s *= self.time_factor
        if self._failure_reason:
            raise ProgramError(self._failure_reason)
        request_id = next(self._ids)
        loop = asyncio.get_running_loop()
        answer_future: asyncio.Future[Reply] = loop.create_future()
        self._pending[request_id] = op, answer_future
        line, sent_us = msgspec.json.encode({"id": request_id, "op": op, **fields}), now_us()
        # The witness receives this placeholder if waiting for the answer raises an exception.
        reply = Reply(error=LATE, text=f"no answer to {op}")
        self._on_line(">", line.decode())
        self._send(line)

        def time_out() -> None:
            if not answer_future.done():
                self._timed_out_ids[request_id] = None
                answer_future.set_result(Reply(error=LATE, text=f"no answer to {op} within {timeout_s:g} s"))

        def start_grace_period() -> None:
            # If our own event loop has stalled, an answer may have arrived in time but not been read yet.
            if not answer_future.done():
                loop.call_later(_GRACE_S, time_out)

        timer = loop.call_later(timeout_s, start_grace_period)
        try:
            reply = await answer_future
            return reply
        finally:
            timer.cancel()
            self.witness.on_answer(op, fields, sent_us, reply)
            self._pending.pop(request_id, None)

    async def reset(self, topology: Topology, live: Sequence[int]) -> Reply:
        return await self.ask(
            "reset",
            clusters=len(topology.clusters),
            nodes=len(topology.clusters[0].members),
            accounts=topology.accounts,
            balance=topology.initial_balance,
            live=live,
        )

    def _send(self, line: bytes) -> None:
        """Write a request without waiting for the program to read it.

        No flow control is needed, because only a few requests are pending at a time.
        """
        assert self._process.stdin is not None
        # If the program has just exited, the task that reads its output detects that.
        with contextlib.suppress(ConnectionError, RuntimeError):
            self._process.stdin.write(line + b"\n")

    def processes_by_pid(self, is_isolated: bool) -> dict[int, psutil.Process]:
        """The running processes that the program has started, under the ids by which it knows them."""
        processes = [process for process in self.descendants.alive() if process.pid != self._process.pid]
        if not is_isolated:
            return {process.pid: process for process in processes}
        return {
            pid: process for process in processes if (pid := pid_inside(process.pid)) and pid not in OWN_PIDS
        }

    # --- output -----------------------------------------------------------

    async def _read_stdout(self) -> None:
        self._fail_pending(await violation_in(self._read_lines(), self._process) or self._exit_reason())

    async def _read_lines(self) -> str:
        assert self._process.stdout is not None
        while True:
            try:
                line = await self._process.stdout.readline()
            except ValueError:  # the line exceeds LINE_MAX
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
            header = decode(line, Head)
        except msgspec.ValidationError as error:
            self._note_stray(line, f"an answer has no valid id and ok: {error}", excerpt)
            return
        except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
            remark = (
                "a line was not an answer; write only answers to standard output, and logs to standard error"
            )
            self._note_stray(line, remark, excerpt)
            return
        pending_request = self._pending.pop(header.id, None)
        if pending_request is not None:
            self._answered_ids[header.id] = None
            op, answer_future = pending_request
            if not answer_future.done():
                answer_future.set_result(read_reply(op, line, header))
        elif header.id in self._timed_out_ids:
            del self._timed_out_ids[header.id]
            self.remarks.add("an answer arrived after the timeout and did not count", excerpt)
        elif header.id in self._answered_ids:
            self._note_stray(line, "a request was answered twice; only the first answer counts", excerpt)
        else:
            self._note_stray(
                line, "an answer has an id that no request had; copy the id of the request", excerpt
            )

    def _note_stray(self, line: bytes, remark: str, excerpt: str) -> None:
        self._stray_lines += 1
        self._stray_bytes += len(line)
        self.remarks.add(remark, excerpt)

    async def _read_stderr(self) -> None:
        assert self._process.stderr is not None
        while data := await self._process.stderr.read(1 << 16):
            self._stderr_tail += data
            del self._stderr_tail[:-STDERR_TAIL_BYTES]

    def stderr_tail(self, lines: int = 8) -> list[str]:
        return self._stderr_tail.decode(errors="replace").splitlines()[-lines:]

    # --- shutdown ---------------------------------------------------------

    def _exit_reason(self) -> str:
        state = "open" if self._process.returncode is None else "running"
        return f"it {how_ended(self._process)}; keep it {state} until standard input ends"

    def end(self, cause: str) -> None:
        """Kill the program because it breaks a rule; further requests fail with ``cause``."""
        self._fail_pending(cause)
        self.descendants.kill()

    def _fail_pending(self, cause: str) -> None:
        if self._failure_reason:
            return
        self._failure_reason = cause
        for _, answer_future in self._pending.values():
            if not answer_future.done():
                answer_future.set_exception(ProgramError(cause))

    async def finish(self) -> None:
        """Close stdin and wait for all processes to exit; if some do not, kill them and add a remark."""
        assert self._process.stdin is not None
        has_failed = bool(self._failure_reason)
        exit_s = ANSWER_S * self.time_factor
        self._process.stdin.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0 if has_failed else exit_s):
                while self.descendants.alive():  # noqa: ASYNC110  (there is no event to wait for)
                    await asyncio.sleep(_POLL_S)
        survivors = self.descendants.alive()
        if survivors and not has_failed:
            some_pids = ", ".join(sorted({f"{process.pid}" for process in survivors})[:5])
            self.remarks.add(
                f"processes were still running {exit_s:g} s after standard input closed; all must exit",
                f"{len(survivors)}, with the ids {some_pids}",
            )
        self.descendants.kill()
        await cancel_and_wait(*self._tasks)
        await discard_output(self._process)


async def start_process(command: Sequence[str], **options: Any) -> asyncio.subprocess.Process:
    pipe = asyncio.subprocess.PIPE
    return await asyncio.create_subprocess_exec(
        *command, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True, **options
    )


async def violation_in(reading: Coroutine[Any, Any, str], process: asyncio.subprocess.Process) -> str:
    """The violation of the protocol that ``reading`` returns, or "" once the output or the process ends.

    EOF alone is not enough, because the process's children may keep stdout open after it has exited.
    """

    async def wait_for_exit() -> None:  # `Process.wait` would also wait for the pipes to close
        while process.returncode is None:  # noqa: ASYNC110  (there is no event to wait for)
            await asyncio.sleep(_POLL_S)

    read_task, exit_task = asyncio.create_task(reading), asyncio.create_task(wait_for_exit())
    try:
        await asyncio.wait((read_task, exit_task), return_when=asyncio.FIRST_COMPLETED)
        # One task is done. Give the other a moment, so that the right cause is reported.
        await asyncio.wait((read_task, exit_task), timeout=_DRAIN_S)
        return read_task.result() if read_task.done() else ""
    finally:
        read_task.cancel()
        exit_task.cancel()


async def cancel_and_wait(*tasks: asyncio.Task[None]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def discard_output(process: asyncio.subprocess.Process) -> None:
    """Read a killed process's pipes to their end, since only then asyncio closes them, and reap it."""
    for stream in (process.stdout, process.stderr):
        assert stream is not None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_DRAIN_S):
                while await stream.read(LINE_MAX):
                    pass
    await process.wait()


def how_ended(process: asyncio.subprocess.Process) -> str:
    if (status := process.returncode) is None:
        return "closed its standard output"
    return f"ended by {signal.Signals(-status).name}" if status < 0 else f"ended with exit status {status}"


@contextlib.asynccontextmanager
async def running(
    command: Sequence[str],
    remarks: Remarks,
    on_line: OnLine = lambda direction, line: None,
    time_factor: float = 1.0,
) -> AsyncIterator[Program]:
    """Run a program during the block; then close its stdin and stop all its processes."""
    with Descendants.watch() as descendants:
        try:
            process = await start_process(command, limit=LINE_MAX)
        except OSError as error:
            if error.errno in _MACHINE_ERRORS:
                raise
            raise ProgramError(f"{command[0]} cannot be started: {error.strerror}") from error
        descendants.reaped_by_asyncio.add(process.pid)
        program = Program(process, descendants, remarks, on_line, time_factor)
        try:
            yield program
        finally:
            await program.finish()
