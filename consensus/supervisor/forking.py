"""Starts nodes quickly, as forks of the fork server.

This is the client side, used by the supervisor. The server is :mod:`consensus.supervisor.forkserver`.
"""

import asyncio
import contextlib
import errno
import json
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

from consensus.supervisor.process import Child, Process, StartupProgress, start_program
from consensus.supervisor.process_lifetime import adopting

PROGRAM: Final = (sys.executable, "-m", "consensus.supervisor.forkserver")
RESPONSE_FORMAT: Final = Packing("<i")
"""The format of the server's response: a process id, a negated errno, or 0 for its READY message."""
ANSWER_TIMEOUT_S: Final = 30.0
"""The timeout for a response. A server that is still starting fails after this long without progress."""
_POLL_READY_S: Final = 0.5
STATUS_LOST: Final = 255
"""The exit status to report when the kernel has discarded the real one. asyncio uses the same value."""
_POLL_EXIT_S: Final = 0.005


class ForkServer:
    def __init__(self, env: Mapping[str, str], cwd: Path, log_path: Path) -> None:
        self._server = Child(
            "forkserver", PROGRAM, env=env, cwd=cwd, log_path=log_path, start=self._start_server
        )
        self._socket: socket.socket | None = None
        self._is_server_ready = False
        self._request_lock = threading.Lock()

    async def ready(self) -> None:
        """Start the server if it is not running, and wait until it has finished its imports.

        Without this call, the first :meth:`fork` does that waiting, and blocks the event loop.

        Raises:
            OSError: the server cannot run.
        """
        server_socket = self._ensure_running()
        if self._is_server_ready:
            return
        loop = asyncio.get_running_loop()
        socket_readable = asyncio.Event()  # set when the server sends READY, or exits
        loop.add_reader(server_socket, socket_readable.set)
        progress = StartupProgress(self._server)
        try:
            while progress.idle_s() < ANSWER_TIMEOUT_S:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(socket_readable.wait(), _POLL_READY_S)
                    return
            raise self._stop_unresponsive(TimeoutError(errno.ETIMEDOUT, os.strerror(errno.ETIMEDOUT)))
        finally:
            loop.remove_reader(server_socket)

    def _ensure_running(self) -> socket.socket:
        if not self._server.running:
            self._server.spawn()
        assert self._socket is not None
        return self._socket

    def _start_server(self, child: Child, log: BinaryIO) -> Process:
        self._disconnect()
        client_end, server_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        client_end.settimeout(ANSWER_TIMEOUT_S)
        self._socket, self._is_server_ready = client_end, False
        with server_end:
            return start_program(child, log, stdin=server_end.fileno())

    def fork(self, child: Child, log: BinaryIO) -> Forked:
        """Start the node that ``child`` describes, with its output going to ``log``.

        The node becomes a child of this process, and is killed when this process's main thread exits. This
        method is thread-safe.

        Raises:
            OSError: the system cannot create another process, or the server cannot run.
        """
        with self._request_lock:
            server_socket = self._ensure_running()
            try:
                if not self._is_server_ready:
                    _receive_response(server_socket)  # the server's READY message
                    self._is_server_ready = True
                with adopting():  # the server orphans the node, and this process becomes its parent
                    socket.send_fds(server_socket, [json.dumps(child.command).encode()], [log.fileno()])
                    pid_or_error = _receive_response(server_socket)
            except OSError as error:
                raise self._stop_unresponsive(error) from error
        if pid_or_error < 0:
            raise OSError(-pid_or_error, os.strerror(-pid_or_error))
        return Forked(pid_or_error)

    def _stop_unresponsive(self, error: OSError) -> OSError:
        self.close()
        log_tail = f"the end of {self._server.log_path}:\n{self._server.tail()}"
        return OSError(error.errno, f"no response from the fork server ({error}); {log_tail}")

    def close(self) -> None:
        """Stop the server. The nodes keep running."""
        self._disconnect()
        self._server.kill()

    def _disconnect(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _receive_response(server_socket: socket.socket) -> int:
    response = server_socket.recv(RESPONSE_FORMAT.size)
    if not response:
        raise ConnectionResetError(errno.ECONNRESET, "it has exited")
    pid_or_error: int = RESPONSE_FORMAT.unpack(response)[0]
    return pid_or_error


class Forked:
    """A forked node that was reparented to this process. It implements :class:`.process.Process`."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._exit_status: int | None = None

    def poll(self) -> int | None:
        if self._exit_status is None:
            try:
                exited_pid, wait_status = os.waitpid(self.pid, os.WNOHANG)
            except ChildProcessError:  # the supervisor ignores SIGCHLD, so the status was discarded
                self._exit_status = STATUS_LOST
                return self._exit_status
            if exited_pid:
                self._exit_status = os.waitstatus_to_exitcode(wait_status)
        return self._exit_status

    def wait(self, timeout: float) -> int:
        deadline = time.monotonic() + timeout
        while (status := self.poll()) is None:
            if time.monotonic() > deadline:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
            time.sleep(_POLL_EXIT_S)
        return status

    def send_signal(self, sig: int) -> None:
        """Send a signal. Do nothing if the process has exited, since its pid may have been reused."""
        if self.poll() is None:
            os.kill(self.pid, sig)
