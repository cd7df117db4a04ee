"""The subprocess that plays sandboxes for the site.

The site cannot play them itself: switching a rule off patches the replicas for the whole process, and a long
sandbox would hold up the live bank's requests.

Standard input is a Unix socket, over which the site sends connections. This process forks a child for each. A
child reads a line of JSON (``play.Request``) and writes a line, again and again. So requests are played side
by side, and none waits for Python to start.
"""

import gc
import os
import select
import signal
import socket
import sys
from contextlib import suppress
from typing import Final

from consensus.sandbox.play import play_json

IDLE_S: Final = 600.0
CHILD_IDLE_S: Final = 60.0
NICENESS: Final = 5
LONG_NICENESS: Final = 19
SHORT_S: Final = 0.25
"""A request that needs more processor time than this gives way to the others."""
LONGEST_S: Final = 10.0
"""After so much more, it is answered with an empty line."""


def main() -> None:
    os.nice(NICENESS)  # the site's work for the live bank comes first
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # children leave no zombies
    gc.freeze()  # or each child's collector would copy all the memory that it shares
    with socket.socket(fileno=sys.stdin.fileno()) as site:
        while (connection := _next_connection(site)) is not None:
            with connection:
                if os.fork() == 0:
                    site.close()
                    _serve(connection)
                    return


def _next_connection(site: socket.socket) -> socket.socket | None:
    """None if the site has gone, or has long asked for nothing."""
    while not select.select([site], [], [], IDLE_S)[0]:
        try:
            os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return None
    _, descriptors, _, _ = socket.recv_fds(site, 1, 1)
    return socket.socket(fileno=descriptors[0]) if descriptors else None


def _serve(connection: socket.socket) -> None:
    is_long = False

    def on_time_used(*_: object) -> None:
        nonlocal is_long
        if is_long:
            connection.sendall(b"\n")
            os._exit(0)
        is_long = True
        os.nice(LONG_NICENESS)

    signal.signal(signal.SIGPROF, on_time_used)
    connection.settimeout(CHILD_IDLE_S)
    # The site may hang up, or ask for nothing more.
    with suppress(ConnectionError, TimeoutError), connection.makefile("rb") as requests:
        # A process cannot raise its priority again, so a long request is its last.
        while not is_long and (line := requests.readline()):
            signal.setitimer(signal.ITIMER_PROF, SHORT_S, LONGEST_S)
            answer = play_json(line)
            signal.setitimer(signal.ITIMER_PROF, 0)
            connection.sendall(answer + b"\n")


if __name__ == "__main__":
    main()
