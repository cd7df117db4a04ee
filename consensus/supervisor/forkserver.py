"""``python -m consensus.supervisor.forkserver``: forks the nodes of a local bank.

The server imports all modules of a node in advance, because imports take most of a node's startup time. Only
:class:`~consensus.supervisor.forking.ForkServer` uses it, over a socket on standard input. After its imports,
the server sends :data:`READY`. A request is a node's command line with the descriptor of its log. The
response is the node's process id, or a negative error number.

Each node is double-forked, so that it does not remain a child of this process. The kernel reparents it to the
supervisor (a subreaper), which then receives its exit status.
"""

from __future__ import annotations

import gc
import os
import socket
import sys
from typing import Final

import msgspec
import setproctitle
import uvloop  # noqa: F401  (imported in advance for the nodes)

from consensus.node import __main__ as node
from consensus.supervisor.forking import ANSWER
from consensus.supervisor.process_lifetime import end_with, keep_exit_statuses

READY: Final = ANSWER.pack(0)
REQUEST_BYTES_MAX: Final = 1 << 16
MODULE: Final = ["-m", "consensus.node"]
"""The part of a command line between the interpreter and the node's arguments."""
_STDIN: Final = 0
_STDOUT: Final = 1
_STDERR: Final = 2


def main() -> int:
    """Serve until the supervisor closes its end. In a forked process, run the node."""
    supervisor_pid = os.getppid()
    keep_exit_statuses()
    link = socket.socket(fileno=os.dup(_STDIN))
    _redirect(_STDIN, os.open(os.devnull, os.O_RDONLY))
    gc.freeze()  # a garbage collection would write to the memory pages that the nodes share
    link.send(READY)
    command = _serve(link, supervisor_pid)
    if command is None:
        return 0
    setproctitle.setproctitle(" ".join(command))
    return node.main(command[1 + len(MODULE) :])


def _serve(link: socket.socket, supervisor_pid: int) -> list[str] | None:
    """Serve fork requests.

    This function returns in two kinds of process. In each forked node it returns the node's command line. In
    the server it returns None once the supervisor has disconnected.
    """
    while True:
        request, descriptors, _, _ = socket.recv_fds(link, REQUEST_BYTES_MAX, 1)
        if not request:
            return None
        read_end, write_end = os.pipe()
        try:
            intermediate_pid = os.fork()
        except OSError as error:
            link.send(ANSWER.pack(-(error.errno or 1)))
        else:
            if intermediate_pid == 0:
                os.close(write_end)
                _fork_again(link)
                os.read(read_end, 1)  # returns when the intermediate process has exited
                os.close(read_end)
                _set_up_node_process(link, supervisor_pid, descriptors[0])
                command: list[str] = msgspec.json.decode(request, type=list[str])
                return command
            os.waitpid(intermediate_pid, 0)
        for descriptor in (read_end, write_end, *descriptors):
            os.close(descriptor)


def _fork_again(link: socket.socket) -> None:
    """Continue in a child process, and exit this one."""
    try:
        child_pid = os.fork()
    except OSError as error:
        link.send(ANSWER.pack(-(error.errno or 1)))
        os._exit(1)
    if child_pid:
        os._exit(0)


def _set_up_node_process(link: socket.socket, supervisor_pid: int, log_fd: int) -> None:
    """Set up the node's process as :meth:`~consensus.supervisor.process.Child.spawn` does."""
    end_with(supervisor_pid)
    os.setsid()
    os.dup2(log_fd, _STDOUT)
    _redirect(_STDERR, log_fd)
    link.send(ANSWER.pack(os.getpid()))
    link.close()


def _redirect(descriptor: int, target: int) -> None:
    """Make ``descriptor`` refer to the file of ``target``, and close ``target``."""
    os.dup2(target, descriptor)
    os.close(target)


if __name__ == "__main__":
    sys.exit(main())
