"""Finds free TCP ports on this machine, and checks whether a particular port is free."""

import errno
import fcntl
import random
import socket
import sys
import tempfile
from collections.abc import Collection
from contextlib import ExitStack
from itertools import chain, filterfalse
from pathlib import Path
from typing import IO, Final

_LOWEST_PORT: Final = 15_000
_EPHEMERAL_START_DEFAULT: Final = 32_768
_CANDIDATE_PORTS_MIN: Final = 1_000
_TRIES_PER_PORT: Final = 200
_NEAR_PORTS: Final = 1_000
_CLAIMS_MAX: Final = 100
_claims: dict[int, IO[bytes] | socket.socket] = {}
"""For each port that this process has reserved with :func:`claim`, the claim's socket or lock file."""


class PortBusyError(OSError):
    """The port cannot be used; the text says why."""


def free_ports(count: int, host: str = "127.0.0.1", beside: Collection[int] = ()) -> list[int]:
    """Return ``count`` different ports that are free now, if possible the next ones after ``beside``.

    The ports are below the ephemeral range, from which the kernel picks the ports of outgoing connections.
    Otherwise such a connection could occupy a node's port while the node is down.

    Each port is also reserved with :func:`claim`, so that two banks that start at the same time get different
    ports. An unrelated program can still occupy a port before it is used; the caller has to handle that.

    Raises:
        OSError: there are too few free ports, or ``host`` is not an address of this machine.
    """
    candidates = range(_LOWEST_PORT, _first_ephemeral_port())
    near = range(min(beside), min(min(beside) + _NEAR_PORTS, candidates.stop)) if beside else ()
    drawn = (random.choice(candidates) for _ in range(count * _TRIES_PER_PORT))
    with ExitStack() as listeners:
        ports: list[int] = []
        for port in filterfalse(beside.__contains__, chain(near, drawn)):
            try:
                listeners.enter_context(_listen(host, port))
            except OSError as error:
                if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                    raise
            else:
                if port not in _claims and claim(port):
                    ports.append(port)
                if len(ports) == count:
                    return ports
    raise OSError(
        errno.EADDRINUSE, f"cannot find {count} free ports between {candidates.start} and {candidates.stop}"
    )


def require_free(host: str, port: int) -> None:
    try:
        _listen(host, port).close()
    except OSError as error:
        reasons = {
            errno.EADDRINUSE: "another program uses it",
            errno.EACCES: "this user may not listen there",
            errno.EADDRNOTAVAIL: "this machine has no such address",
        }
        reason = reasons.get(error.errno or 0, error.strerror or str(error))
        raise PortBusyError(f"port {port} on {host} cannot be used: {reason}") from error


def claim(port: int) -> bool:
    """Reserve a port number against other banks on this machine. Returns False if another bank has it.

    A claim is advisory and does not bind the port. It lasts until this process exits, or until this process
    has made ``_CLAIMS_MAX`` newer claims.
    """
    if port in _claims:
        return True
    handle = _bind_abstract_socket(port) if sys.platform == "linux" else _lock_port_file(port)
    if handle is None:
        return False
    _claims[port] = handle
    if len(_claims) > _CLAIMS_MAX:
        oldest_port = next(iter(_claims))
        _claims.pop(oldest_port).close()
    return True


def _bind_abstract_socket(port: int) -> socket.socket | None:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        sock.bind(f"\0paxos-bank-port-{port}")
    except OSError as error:
        sock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return sock


def _lock_port_file(port: int) -> IO[bytes] | None:
    """Open and lock the port's lock file; None if another process holds it. The file is never deleted."""
    path = Path(tempfile.gettempdir()) / f"paxos-bank-port-{port}"
    try:
        file = path.open("ab")
    except PermissionError:  # the file belongs to another user
        return None
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        file.close()
        return None
    return file


def is_local(host: str) -> bool:
    """Whether ``host`` is an address of this machine, so that a node there can be started from here."""
    try:
        _listen(host, 0).close()
    except OSError:
        return False
    return True


def _first_ephemeral_port() -> int:
    """The first port of the kernel's ephemeral range.

    Returns the default if the range is unknown, or if it starts so low that too few ports are left below it.
    """
    try:
        range_text = Path("/proc/sys/net/ipv4/ip_local_port_range").read_text(encoding="ascii")
        first_port = int(range_text.split()[0])
    except OSError, ValueError, IndexError:
        return _EPHEMERAL_START_DEFAULT
    return first_port if first_port > _LOWEST_PORT + _CANDIDATE_PORTS_MIN else _EPHEMERAL_START_DEFAULT


def _listen(host: str, port: int) -> socket.socket:
    family, kind, proto, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    sock = socket.socket(family, kind, proto)
    try:
        # The real servers set this option, too. Without it, the port would count as busy while connections of
        # an earlier listener are still in TIME_WAIT.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(address)
        sock.listen(1)
    except OSError:
        sock.close()
        raise
    return sock
