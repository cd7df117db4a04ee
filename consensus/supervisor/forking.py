"""Starts nodes quickly, as forks of a *fork server*: a process that has already imported their modules.

This is the client side, used by the supervisor. The server is :mod:`consensus.supervisor.forkserver`.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from struct import Struct as Packing
from typing import BinaryIO, Final

import msgspec

from consensus.supervisor.process import Child, Process, start_program
from consensus.supervisor.process_lifetime import adopting
from consensus.supervisor.startup_progress import StartupProgress

PROGRAM: Final = (sys.executable, "-m", "consensus.supervisor.forkserver")
ANSWER: Final = Packing("<i")
"""The format of the server's response: a process id, or a negative errno."""
ANSWER_TIMEOUT_S: Final = 30.0
"""The timeout for a response. It also limits how long a starting server may make no progress."""
_POLL_READY_S: Final = 0.5
STATUS_LOST: Final = 255
"""The exit status to report, as asyncio does, when the kernel has discarded the real one."""
_POLL_EXIT_S: Final = 0.005


class ForkServer:
    """Starts nodes from their command lines; see :mod:`consensus.supervisor.forkserver`.

    Args:
        env: the environment of the nodes.
        cwd: their working folder.
        log_path: the log of the fork server itself.
    """

    def __init__(self, env: Mapping[str, str], cwd: Path, log_path: Path) -> None:
        self._child = Child(
            "forkserver", PROGRAM, env=env, cwd=cwd, log_path=log_path, start=self._start_server
        )
        self._socket: socket.socket | None = None
        self._server_ready = False
        self._request_lock = threading.Lock()
        """Held from a request to its response."""

    async def ready(self) -> None:
        """Start the server if it is not running, and wait until it has finished its imports.

        Without this call, the first :meth:`fork` does that waiting, and blocks the event loop.

        Raises:
            OSError: the server cannot run.
        """
        link = self._ensure_running()
        if self._server_ready:
            return
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(link, readable.set)
        progress = StartupProgress(self._child)
        try:
            while progress.idle_s() < ANSWER_TIMEOUT_S:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(readable.wait(), _POLL_READY_S)
                    return
            raise self._stop_unresponsive(TimeoutError(errno.ETIMEDOUT, os.strerror(errno.ETIMEDOUT)))
        finally:
            loop.remove_reader(link)

    def _ensure_running(self) -> socket.socket:
        if not self._child.running:
            self._child.spawn()
        assert self._socket is not None
        return self._socket

    def _start_server(self, child: Child, log: BinaryIO) -> Process:
        self._disconnect()
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.settimeout(ANSWER_TIMEOUT_S)
        self._socket, self._server_ready = ours, False
        with theirs:
            return start_program(child, log, theirs.fileno())

    def fork(self, child: Child, log: BinaryIO) -> Forked:
        """Start a node. It becomes a child of this process, and is killed when the main thread exits.

        This method is thread-safe.

        Raises:
            OSError: the system cannot create another process, or the server cannot run.
        """
        with self._request_lock:
            link = self._ensure_running()
            try:
                if not self._server_ready:
                    _receive(link)  # the server's READY message
                    self._server_ready = True
                with adopting():
                    socket.send_fds(link, [msgspec.json.encode(child.command)], [log.fileno()])
                    pid_or_error = _receive(link)
            except OSError as error:
                raise self._stop_unresponsive(error) from error
        if pid_or_error < 0:
            raise OSError(-pid_or_error, os.strerror(-pid_or_error))
        return Forked(pid_or_error)

    def _stop_unresponsive(self, error: OSError) -> OSError:
        """Stop a server that does not respond; returns an error with the end of its log."""
        self.close()
        log_tail = f"the end of {self._child.log_path}:\n{self._child.tail()}"
        return OSError(error.errno, f"no response from the fork server ({error}); {log_tail}")

    def close(self) -> None:
        """Stop the server. The nodes keep running."""
        self._disconnect()
        self._child.kill()

    def _disconnect(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _receive(link: socket.socket) -> int:
    """Wait for the next response."""
    answer = link.recv(ANSWER.size)
    if not answer:
        raise ConnectionResetError(errno.ECONNRESET, "it has ended")
    pid_or_error: int = ANSWER.unpack(answer)[0]
    return pid_or_error


class Forked:
    """A forked node that was reparented to this process. It implements :class:`.process.Process`."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._status: int | None = None

    def poll(self) -> int | None:
        if self._status is None:
            try:
                pid, status = os.waitpid(self.pid, os.WNOHANG)
            except ChildProcessError:  # this process ignores SIGCHLD
                self._status = STATUS_LOST
                return self._status
            if pid:
                self._status = os.waitstatus_to_exitcode(status)
        return self._status

    def wait(self, timeout: float) -> int:
        """Wait for the process to exit, and return its status. Raises subprocess.TimeoutExpired."""
        deadline = time.monotonic() + timeout
        while (status := self.poll()) is None:
            if time.monotonic() > deadline:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
            time.sleep(_POLL_EXIT_S)
        return status

    def send_signal(self, sig: int) -> None:
        """Send a signal unless the process has exited, since its pid may have been reused."""
        if self.poll() is None:
            os.kill(self.pid, sig)
