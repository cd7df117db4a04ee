"""How the site talks to the subprocesses that play sandboxes and boards.

The site cannot play them itself: switching a rule off patches the replicas for the whole process, and a long
request would hold up those of the live bank.

A subprocess's standard input is a Unix socket, over which the site sends connections. The subprocess forks a
child for each. A child reads a line of JSON and writes a line, again and again. So requests are played side
by side, and none waits for Python to start.
"""

import gc
import os
import select
import signal
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NoReturn

IDLE_S: Final = 600.0


class Connection:
    """A forked child process's connection to the site, on which it reads requests and writes answers."""

    def __init__(self, to_site: socket.socket) -> None:
        self._socket = to_site
        self._requests = to_site.makefile("rb")
        signal.signal(signal.SIGPROF, self._give_up)

    def next_request(self, idle_s: float) -> bytes:
        """Read the next request's line. Returns b"" if the site hangs up, or is silent for ``idle_s``."""
        self._socket.settimeout(idle_s)
        with suppress(ConnectionError, TimeoutError):
            return self._requests.readline()
        return b""

    def allow(self, processor_s: float) -> None:
        """Limit the processor time of the current request to ``processor_s`` seconds.

        If the request exceeds the limit, this process answers with an empty line and exits.
        """
        signal.setitimer(signal.ITIMER_PROF, processor_s)

    def answer(self, line: bytes) -> None:
        self.allow(0)  # stops the timer
        with suppress(ConnectionError, TimeoutError):  # nobody waits for the answer
            self._socket.sendall(line + b"\n")

    def _give_up(self, *_: object) -> NoReturn:
        self.answer(b"")
        os._exit(0)


def serve(converse: Callable[[Connection], None]) -> None:
    """Fork a child that runs ``converse`` for each connection from the site.

    Returns when the site has exited, or has sent no connection for a long time.
    """
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # children leave no zombies
    gc.freeze()  # or each child's collector would copy all the memory that it shares
    with socket.socket(fileno=sys.stdin.fileno()) as site:
        while (connection := _next_connection(site)) is not None:
            with connection:
                if os.fork() == 0:
                    site.close()
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    converse(Connection(connection))
                    return


def _next_connection(site: socket.socket) -> socket.socket | None:
    while not select.select([site], [], [], IDLE_S)[0]:
        try:
            os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return None
    _, descriptors, _, _ = socket.recv_fds(site, 1, 1)
    return socket.socket(fileno=descriptors[0]) if descriptors else None
