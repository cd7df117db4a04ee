"""The subprocesses that play moves for ``/lab/step/``.

A visitor may switch off a safety rule of the consensus core, which must not affect the site's process.
"""

import asyncio
import socket
import subprocess
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

import msgspec
from django.conf import settings

from bankweb.rest.problems import Problem
from consensus.sandbox.boards.process import Request
from consensus.sandbox.boards.view import View

TIMEOUT_S: Final = 10.0
FAILED_RUN_TIMEOUT_S: Final = 120.0
"""The timeout for replaying a failed simulation, which may have up to 200,000 steps before its violation."""
COMMAND: Final = (sys.executable, "-m", "consensus.sandbox.boards.process")
SANDBOX_COMMAND: Final = (sys.executable, "-m", "consensus.sandbox.process")
SANDBOXES_AT_ONCE: Final = 16
SANDBOX_TIMEOUT_S: Final = 300.0
"""Only for a process that hangs. One that computes limits its own processor time."""
UNPLAYED_MESSAGE: Final = "These moves could not be played. Go back, or start again."
WAITING_MAX: Final = 500
REMEMBERED_MAX: Final = 128
REMEMBERED_BYTES_MAX: Final = 128 * 1024
"""Of one answer. The longest story has less than half of that."""


class Player:
    """Sends requests to a subprocess, one at a time.

    The subprocess is started on first use, and exits when it is idle.
    """

    _AT_ONCE = 1

    def __init__(self, timeout_s: float | None = None, command: tuple[str, ...] = COMMAND) -> None:
        self._timeout_s = timeout_s
        self._command = command
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        # Threads of its own, because a class of visitors would otherwise take all that the site has.
        self._threads = ThreadPoolExecutor(self._AT_ONCE, "player")
        self._waiting: set[Future[bytes]] = set()

    async def answer(self, request: msgspec.Struct) -> bytes:
        """The subprocess's answer, as JSON."""
        return await asyncio.wrap_future(self._submit(request))

    def _submit(self, request: msgspec.Struct) -> Future[bytes]:
        if len(self._waiting) >= WAITING_MAX:
            raise Problem("unavailable", "Too many moves are waiting. Try again in a moment.")
        answer = self._threads.submit(self._ask, request)
        self._waiting.add(answer)
        answer.add_done_callback(self._waiting.discard)
        return answer

    def warm_up(self, request: msgspec.Struct) -> None:
        """Start the subprocess now, unless it runs, so that the next request need not wait for that."""
        if not self._waiting and (self._process is None or self._process.poll() is not None):
            self._submit(request)

    def play(self, request: Request) -> View:
        """Play the moves of ``request`` and return the resulting state. This call blocks."""
        return msgspec.json.decode(self._ask(request), type=View)

    def _ask(self, request: msgspec.Struct) -> bytes:
        request_line = msgspec.json.encode(request) + b"\n"
        with self._lock:
            # Try twice, because an idle process may exit just as we write to it.
            reply = self._exchange(request_line) or self._exchange(request_line)
        if not reply:
            raise Problem("unavailable", UNPLAYED_MESSAGE)
        return reply

    def _exchange(self, request_line: bytes) -> bytes:
        """Send a request to the process, which is started first if necessary.

        Returns the reply, or b"" if the process exits or times out.
        """
        process = self._process
        if process is None:
            process = self._process = subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=settings.BASE_DIR
            )
        assert process.stdin is not None
        assert process.stdout is not None
        kill_timer = threading.Timer(self._timeout_s or TIMEOUT_S, process.kill)
        kill_timer.start()
        try:
            process.stdin.write(request_line)
            process.stdin.flush()
            reply = process.stdout.readline()
        except BrokenPipeError:
            reply = b""
        finally:
            kill_timer.cancel()
        if reply.endswith(b"\n"):
            return reply
        self._process = None
        process.kill()
        process.communicate()
        return b""


class SandboxPlayer(Player):
    """Plays each request in a child of the subprocess, so that a short one does not wait for a long one.

    The same request always has the same answer, so a class that opens one story has it played once.
    """

    _AT_ONCE = SANDBOXES_AT_ONCE

    def __init__(self) -> None:
        super().__init__(command=SANDBOX_COMMAND)
        self._control: socket.socket | None = None
        self._idle: list[socket.socket] = []
        """Connections to the children that have no request. The one that answered last is last."""
        self._answers: dict[msgspec.Struct, Future[bytes]] = {}
        """Those that are still to come too. The one that was asked for last is last."""

    async def answer(self, request: msgspec.Struct) -> bytes:
        coming = self._answers.pop(request, None) or self._submit(request)
        self._answers[request] = coming
        if len(self._answers) > REMEMBERED_MAX:
            del self._answers[next(iter(self._answers))]
        try:
            # A visitor who leaves must not cancel what others wait for.
            return await asyncio.shield(asyncio.wrap_future(coming))
        finally:
            if not coming.done() or coming.exception() or len(coming.result()) > REMEMBERED_BYTES_MAX:
                self._answers.pop(request, None)

    def _ask(self, request: msgspec.Struct) -> bytes:
        request_line = msgspec.json.encode(request) + b"\n"
        # An idle child may have exited, and the subprocess may exit just as it is asked for a new one.
        for connect in (self._idle_child, self._new_child, self._new_child):
            if reply := self._ask_child(connect(), request_line):
                break
        if not reply.strip():
            raise Problem("unavailable", UNPLAYED_MESSAGE)
        return reply

    def _ask_child(self, child: socket.socket, request_line: bytes) -> bytes:
        """Returns b"" if the child has gone, and an empty line if the request took too long."""
        try:
            child.sendall(request_line)
            with child.makefile("rb") as replies:
                reply = replies.readline()
        except ConnectionError:
            reply = b""
        except TimeoutError:
            child.close()
            return b"\n"
        if not reply.endswith(b"\n"):
            child.close()
            return b""
        self._idle.append(child)
        return reply

    def _idle_child(self) -> socket.socket:
        try:
            return self._idle.pop()
        except IndexError:
            return self._new_child()

    def _new_child(self) -> socket.socket:
        """A subprocess that has gone is replaced. If it goes just now, the connection is a closed one."""
        ours, theirs = socket.socketpair()
        ours.settimeout(SANDBOX_TIMEOUT_S)
        with theirs, self._lock:
            try:
                socket.send_fds(self._running_control(), [b"."], [theirs.fileno()])
            except ConnectionError:
                self._stop()
                socket.send_fds(self._running_control(), [b"."], [theirs.fileno()])
        return ours

    def _running_control(self) -> socket.socket:
        if self._control is None:
            control, theirs = socket.socketpair()
            with theirs:
                self._process = subprocess.Popen(self._command, stdin=theirs.fileno(), cwd=settings.BASE_DIR)
            self._control = control
        return self._control

    def _stop(self) -> None:
        if self._control is not None and self._process is not None:
            self._control.close()
            self._process.kill()
            self._process.wait()
        self._control = self._process = None

    def close(self) -> None:
        """End the subprocess and its idle children."""
        with self._lock:
            self._stop()
        while self._idle:
            self._idle.pop().close()


move_player: Final = SandboxPlayer()
"""Plays only up to a visitor's move, so that a move has its turn while branches fill the other player."""
branch_player: Final = SandboxPlayer()
player: Final = Player()
failed_run_player: Final = Player(FAILED_RUN_TIMEOUT_S)
"""The player for failed simulations. Its process caches the simulation that it replayed last."""
