"""Runs the node processes of a Maelstrom test."""

import asyncio
import contextlib
import os
import signal
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import IO, Final

import msgspec
import psutil

from consensus.course.judge.descendants import Descendants
from consensus.course.judge.program import (
    cancel_and_wait,
    discard_output,
    how_ended,
    start_process,
    violation_in,
)
from consensus.course.maelstrom.network import Message, MessageError, Network
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

CHUNK_BYTES: Final = 1 << 16
LINE_MAX: Final = 8 << 20
UNREAD_MAX: Final = 64 << 20
"""Maximum bytes buffered for a node that does not read its standard input."""
LOG_MAX: Final = 64 << 20
STDERR_LINES_SHOWN: Final = 8
EXCERPT_MAX: Final = 120
_CLOSE_S: Final = 0.5

type OnLog = Callable[[str, str], None]
"""Called with the name of a node and a line of its standard error."""


class NodeError(Exception):
    """A node violated the protocol or exited. The message names the node and says how to fix it."""


class SlowNodeError(NodeError):
    """A node is too slow to answer or to read. The cause may be an overloaded machine, and not the node."""


class Cluster:
    """The processes of all nodes. ``failure`` gets the first :class:`NodeError`, which stops the run."""

    def __init__(
        self, network: Network, descendants: Descendants, command: Sequence[str], logs: Path, on_log: OnLog
    ) -> None:
        self.descendants = descendants
        self.network = network
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.nodes: dict[str, NodeProcess] = {}
        self._command = command
        self._logs = logs
        self._on_log = on_log

    async def start(self, name: str) -> None:
        with contextlib.ExitStack() as unless_started:
            log_path = self._logs / f"{name}.log"
            log = unless_started.enter_context(log_path.open("ab" if name in self.nodes else "wb"))
            try:
                process = await start_process(self._command, preexec_fn=make_die_with_parent_hook())
            except OSError as error:
                raise NodeError(f"{self._command[0]} cannot be started: {error.strerror}") from error
            unless_started.pop_all()
        self.descendants.reaped_by_asyncio.add(process.pid)
        self.nodes[name] = NodeProcess(name, process, self, log, self._on_log)

    async def kill(self, name: str) -> None:
        self.network.leave(name)
        self.nodes[name].send_signal(signal.SIGKILL)
        await self.nodes[name].finish()

    def pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes.values() if node.process.returncode is None]

    def fail(self, text: str, error_type: type[NodeError] = NodeError) -> None:
        if not self.failure.done():
            self.failure.set_exception(error_type(text))

    def end(self, cause: str) -> None:
        """Stop the run because the nodes together exceeded the limit on memory or processes."""
        self.fail(f"the cluster was stopped: {cause}")


class NodeProcess:
    def __init__(
        self, name: str, process: asyncio.subprocess.Process, cluster: Cluster, log: IO[bytes], on_log: OnLog
    ) -> None:
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        self.name = name
        self.process = process
        self._stdin, self._stdout, self._stderr = process.stdin, process.stdout, process.stderr
        self._cluster = cluster
        self._log = log
        self._on_log = on_log
        self._stderr_tail: deque[str] = deque(maxlen=STDERR_LINES_SHOWN)
        cluster.network.join(name, self._write_to_stdin)
        self._tasks = [asyncio.create_task(self._supervise()), asyncio.create_task(self._log_stderr())]

    def send_signal(self, number: signal.Signals) -> None:
        """Signal the node's process group, and those of its descendants that have left the group."""
        descendants = []
        with contextlib.suppress(psutil.NoSuchProcess):  # `_supervise` reports a node that has exited
            descendants = psutil.Process(self.process.pid).children(recursive=True)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)
        for process in descendants:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.send_signal(number)

    def _fail(self, text: str, error_type: type[NodeError] = NodeError) -> None:
        tail = "".join(f"\n  {line}" for line in self._stderr_tail)
        self._cluster.fail(
            f"{self.name} {text}" + (f"\nThe end of its standard error:{tail}" if tail else ""), error_type
        )

    def _write_to_stdin(self, message: Message) -> None:
        if self._stdin.transport.get_write_buffer_size() > UNREAD_MAX:
            backlog_text = (
                f"{UNREAD_MAX >> 20} MB are waiting on its standard input, most recently from {message.src}"
            )
            self._fail(f"reads less than it is sent: {backlog_text}", SlowNodeError)
            return
        # The write fails if the node has just exited. `_supervise` reports the exit.
        with contextlib.suppress(ConnectionError, RuntimeError):
            self._stdin.write(msgspec.json.encode(message) + b"\n")

    async def _supervise(self) -> None:
        """Forward the node's output, and fail the run if the node exits or violates the protocol."""
        violation = await violation_in(self._forward_stdout(), self.process)
        self._fail(violation or f"{how_ended(self.process)}; a node runs until it is stopped")

    async def _forward_stdout(self) -> str:
        partial_line = bytearray()
        while chunk := await self._stdout.read(CHUNK_BYTES):
            partial_line += chunk
            if b"\n" in chunk:
                *lines, partial_line = partial_line.split(b"\n")
                for line in lines:
                    if violation := self._forward_line(bytes(line)):
                        return violation
            if len(partial_line) > LINE_MAX:
                return f"wrote a line of more than {LINE_MAX >> 20} MB; each message is one line"
        return ""

    def _forward_line(self, line: bytes) -> str:
        if not line.strip():
            return ""
        excerpt = line[:EXCERPT_MAX].decode(errors="replace").strip()
        try:
            line.decode()  # only to check the UTF-8, because the body is forwarded without being parsed
            self._cluster.network.send(msgspec.json.decode(line, type=Message))
        except MessageError as error:
            return f"wrote a message that cannot be delivered: {error}: {excerpt}"
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            rule = "standard output carries messages only, as lines of JSON; logs belong on standard error"
            return f"wrote a line that is not a message ({error}): {excerpt}\n{rule}"
        return ""

    async def _log_stderr(self) -> None:
        stderr_bytes = 0
        partial_line = b""
        while chunk := await self._stderr.read(CHUNK_BYTES):
            if stderr_bytes < LOG_MAX:
                self._log.write(chunk)
                self._log.flush()
            stderr_bytes += len(chunk)
            *lines, partial_line = (partial_line + chunk).split(b"\n")
            partial_line = partial_line[-CHUNK_BYTES:]
            for line in lines:
                text = line.decode(errors="replace").rstrip()
                self._stderr_tail.append(text[:EXCERPT_MAX])
                self._on_log(self.name, text)

    async def finish(self) -> None:
        """Close the node's pipes and its log. The process must have been killed already."""
        await cancel_and_wait(*self._tasks)
        self._stdin.close()
        with contextlib.suppress(ConnectionError, TimeoutError):  # unread input may be left in the pipe
            async with asyncio.timeout(_CLOSE_S):
                await self._stdin.wait_closed()
        await discard_output(self.process)
        self._log.close()


@contextlib.asynccontextmanager
async def running_cluster(
    command: Sequence[str], names: Sequence[str], network: Network, logs: Path, on_log: OnLog
) -> AsyncIterator[Cluster]:
    logs.mkdir(parents=True, exist_ok=True)
    with Descendants.watch() as descendants:
        cluster = Cluster(network, descendants, command, logs, on_log)
        try:
            for name in names:
                await cluster.start(name)
            yield cluster
        finally:
            descendants.kill()
            await asyncio.gather(*(node.finish() for node in cluster.nodes.values()))
            if cluster.failure.done():
                cluster.failure.exception()  # retrieve the exception, or asyncio logs a warning about it
            else:
                cluster.failure.cancel()
