"""The site's end of the subprocesses that play moves for ``/lab/step/``.

:mod:`consensus.sandbox.fork_server` says why they are subprocesses, and how the site talks to them.
"""

import asyncio
import socket
import subprocess
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

import msgspec
from cachetools import LRUCache
from django.conf import settings

from bankweb.rest.problems import Problem

BOARD_COMMAND: Final = (sys.executable, "-m", "consensus.sandbox.boards.process")
SANDBOX_COMMAND: Final = (sys.executable, "-m", "consensus.sandbox.process")
AT_ONCE: Final = 16
TIMEOUT_S: Final = 300.0
"""The longest wait for a subprocess's answer.

It matters only if the subprocess hangs, since one that is computing limits its own CPU time.
"""
UNPLAYED_MESSAGE: Final = "These moves could not be played. Go back, or start again."
WAITING_MAX: Final = 500
REMEMBERED_MAX: Final = 128
REMEMBERED_BYTES_MAX: Final = 128 * 1024
"""The size of the largest answer that a :class:`Player` caches. The longest story needs less than half."""


class Player:
    """Plays the sandbox's requests in processes that a server subprocess forks.

    Concurrent requests get separate processes, so that a short one does not wait for a long one. Answers are
    deterministic and cached, so a story is played only once for all the students who open it. The subprocess
    is started on first use, and exits when it is idle.
    """

    def __init__(self, command: tuple[str, ...], at_once: int = AT_ONCE) -> None:
        self._command = command
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._control: socket.socket | None = None
        self._idle: list[socket.socket] = []
        """The connections to the idle forked processes. The most recently used one is at the end."""
        # Threads of its own, because a class of visitors would otherwise take all that the site has.
        self._threads = ThreadPoolExecutor(at_once, "player")
        self._waiting: set[Future[bytes]] = set()
        self._answers: LRUCache[bytes, Future[bytes]] = LRUCache(REMEMBERED_MAX)
        """A cache of the answers, by the request's JSON.

        It includes answers that are still being computed.
        """

    async def answer(self, request: msgspec.Struct) -> bytes:
        """The subprocess's answer, as JSON."""
        line = msgspec.json.encode(request)
        coming = self._answers[line] = self._answers.get(line) or self._submit(line)
        try:
            # A visitor who leaves must not cancel what others wait for.
            return await asyncio.shield(asyncio.wrap_future(coming))
        finally:
            if not coming.done() or coming.exception() or len(coming.result()) > REMEMBERED_BYTES_MAX:
                self._answers.pop(line, None)

    def warm_up(self, request: msgspec.Struct) -> None:
        """Unless the subprocess is running, start it with ``request``, so that later requests are faster."""
        if not self._waiting and (self._process is None or self._process.poll() is not None):
            self._submit(msgspec.json.encode(request))

    def _submit(self, line: bytes) -> Future[bytes]:
        if len(self._waiting) >= WAITING_MAX:
            raise Problem("unavailable", "Too many moves are waiting. Try again in a moment.")
        answer = self._threads.submit(self._ask, line + b"\n")
        self._waiting.add(answer)
        answer.add_done_callback(self._waiting.discard)
        return answer

    def _ask(self, request_line: bytes) -> bytes:
        # An idle child may have exited, and the subprocess may exit just as it is asked for a new one.
        for connect in (self._idle_child, self._new_child, self._new_child):
            if reply := self._ask_child(connect(), request_line):
                break
        if not reply.strip():
            raise Problem("unavailable", UNPLAYED_MESSAGE)
        return reply

    def _ask_child(self, child: socket.socket, request_line: bytes) -> bytes:
        """Send a request to the process ``child``, and return the line that it answers.

        Returns ``b""`` if the process has exited, and only a newline if the request timed out.
        """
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
        """Ask the subprocess for a new child, and return a socket that is connected to the child.

        A subprocess that has exited is replaced. If it exits just now, the returned connection is closed.
        """
        ours, theirs = socket.socketpair()
        ours.settimeout(TIMEOUT_S)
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


move_player: Final = Player(SANDBOX_COMMAND)
"""Computes the sandbox's beats up to a visitor's latest move, but none of those that follow it.

``branch_player`` computes the following beats. The two have separate processes, so that the response to a
move does not wait for that longer work.
"""
branch_player: Final = Player(SANDBOX_COMMAND)
player: Final = Player(BOARD_COMMAND, at_once=1)
"""Computes the beats of boards, one request at a time, because a board's search can keep a core busy."""
failed_run_player: Final = Player(BOARD_COMMAND, at_once=1)
"""Computes the beats of boards that replay a failed simulation.

It uses a single process, which keeps the simulation that it replayed last in memory.
"""
