"""``python -m consensus.supervisor.forkserver``: forks the nodes of a local bank.

Imports take most of a node's startup time. This server therefore imports a node's modules once, and then
forks itself for each node. Its only client is :class:`~consensus.supervisor.forking.ForkServer` in the
supervisor. They communicate over a socket, which is the server's standard input:

1. After its imports, the server sends :data:`READY`.
2. The client sends a node's command line, together with the file descriptor of the node's log.
3. The response is the node's process id, or a negated errno.

Each node is double-forked: the server forks an intermediate process, which forks the node and exits. The
kernel then reparents the orphaned node to the supervisor, which has registered as a subreaper (prctl(2)). So
it is the supervisor that receives the node's exit status.
"""

import gc
import json
import os
import socket
import sys
from typing import Final

import setproctitle
import uvloop  # noqa: F401  (imported in advance for the nodes)

from consensus.node import __main__ as node_program
from consensus.supervisor.forking import RESPONSE_FORMAT
from consensus.supervisor.process_lifetime import die_with_parent, keep_exit_statuses

READY: Final = RESPONSE_FORMAT.pack(0)
REQUEST_BYTES_MAX: Final = 1 << 16
MODULE: Final = ["-m", "consensus.node"]
_STDIN: Final = 0
_STDOUT: Final = 1
_STDERR: Final = 2


def main() -> int:
    """Serve requests until the supervisor disconnects. In each forked process, go on to run the node."""
    supervisor_pid = os.getppid()
    keep_exit_statuses()
    supervisor_socket = socket.socket(fileno=os.dup(_STDIN))
    _redirect(_STDIN, os.open(os.devnull, os.O_RDONLY))
    # Garbage collection would otherwise write to memory pages that the nodes share, forcing copies of them.
    gc.freeze()
    supervisor_socket.send(READY)
    command = _serve(supervisor_socket, supervisor_pid)
    if command is None:
        return 0
    setproctitle.setproctitle(" ".join(command).encode(errors="backslashreplace").decode())
    node_arguments = command[1 + len(MODULE) :]
    return node_program.main(node_arguments)


def _serve(supervisor_socket: socket.socket, supervisor_pid: int) -> list[str] | None:
    """Serve fork requests.

    This function returns in two kinds of process. In each forked node it returns the node's command line. In
    the server it returns None once the supervisor has disconnected.
    """
    while True:
        request, descriptors, _, _ = socket.recv_fds(supervisor_socket, REQUEST_BYTES_MAX, maxfds=1)
        if not request:
            return None
        # The node waits for EOF on this pipe. The server closes the write end only after the intermediate
        # process has exited, and by then the supervisor is the node's parent.
        read_end, write_end = os.pipe()
        try:
            intermediate_pid = os.fork()
        except OSError as error:
            _send_error(supervisor_socket, error)
        else:
            if intermediate_pid == 0:
                os.close(write_end)
                _fork_again(supervisor_socket)
                os.read(read_end, 1)  # only the node gets here; it waits for EOF
                os.close(read_end)
                _set_up_node_process(supervisor_socket, supervisor_pid, log_fd=descriptors[0])
                command: list[str] = json.loads(request)  # unlike msgspec, it keeps a path that is not UTF-8
                return command
            os.waitpid(intermediate_pid, 0)
        for descriptor in (read_end, write_end, *descriptors):
            os.close(descriptor)


def _fork_again(supervisor_socket: socket.socket) -> None:
    """Do the second fork of a double fork, which creates the node's process.

    The calling process exits, so this function returns only in the node.
    """
    try:
        child_pid = os.fork()
    except OSError as error:
        _send_error(supervisor_socket, error)
        os._exit(1)
    if child_pid:
        os._exit(0)


def _send_error(supervisor_socket: socket.socket, error: OSError) -> None:
    error_number = error.errno or 1  # never 0, because the response must be negative
    supervisor_socket.send(RESPONSE_FORMAT.pack(-error_number))


def _set_up_node_process(supervisor_socket: socket.socket, supervisor_pid: int, log_fd: int) -> None:
    """Set up the node as :meth:`~consensus.supervisor.process.Child.spawn` would, and send its pid."""
    die_with_parent(supervisor_pid)
    os.setsid()
    os.dup2(log_fd, _STDOUT)
    _redirect(_STDERR, log_fd)
    supervisor_socket.send(RESPONSE_FORMAT.pack(os.getpid()))
    supervisor_socket.close()


def _redirect(standard_fd: int, file_fd: int) -> None:
    os.dup2(file_fd, standard_fd)
    os.close(file_fd)


if __name__ == "__main__":
    sys.exit(main())
