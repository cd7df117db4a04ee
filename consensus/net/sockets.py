"""TCP connections that recover soon after a network outage.

TCP doubles its timeout before each retransmission. After an outage, an existing connection therefore stays
stuck for about as long as the outage lasted, and an attempt to connect that began during the outage is
delayed too. To avoid these delays, :func:`connect` makes parallel attempts, and :func:`is_stuck` detects
stuck connections.
"""

import asyncio
import itertools
import os
import socket
import struct
import threading
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final

CONNECT_EVERY_S: Final = 0.2
"""The interval at which further parallel attempts to connect are started, while none has finished."""
ATTEMPTS_MAX: Final = 5
"""The most parallel attempts to connect, since each holds a file descriptor.

The first attempt is never cancelled, in case the network is just slow. Of the others, the oldest gives way.
"""
LOOKUP_TIMEOUT_S: Final = 0.25
"""How long to wait for a DNS lookup before falling back to the cached result, if there is one."""
UNANSWERED_MS: Final = 1_000
"""Time without a TCP acknowledgement after which a retransmitting connection counts as stuck."""

type Addresses = list[tuple[Any, ...]]

_cached_addresses: dict[tuple[str, int], Addresses] = {}
"""The last successful lookup of each (host, port). Lookups often fail while the network is down."""
_lookups: dict[tuple[str, int], Future[Addresses]] = {}
"""The latest lookup of each (host, port). It blocks a thread and cannot be cancelled, so callers share it."""
os.register_at_fork(after_in_child=_lookups.clear)  # the child lacks the threads that would finish them
_TCP_INFO_OPTION: Final[int | None] = getattr(socket, "TCP_INFO", None)  # the option exists on Linux
_TCP_INFO_LAYOUT: Final = struct.Struct("=2xBB52xI")
"""The fields ``tcpi_retransmits``, ``tcpi_probes`` and ``tcpi_last_ack_recv`` of ``struct tcp_info``."""


async def connect(host: str, port: int) -> socket.socket:
    """Connect to ``host``. There is no timeout; wrap the call in ``asyncio.timeout``.

    Raises:
        OSError: the name cannot be resolved, or no address accepts connections.
    """
    loop = asyncio.get_running_loop()
    attempts: list[asyncio.Task[socket.socket]] = []
    first_finished: asyncio.Task[socket.socket] | None = None
    numbers = itertools.count()
    try:
        while first_finished is None:
            if len(attempts) == ATTEMPTS_MAX:
                attempts.pop(1).cancel()
            attempts.append(loop.create_task(_attempt(host, port, next(numbers))))
            finished_attempts, _ = await asyncio.wait(
                attempts, timeout=CONNECT_EVERY_S, return_when=asyncio.FIRST_COMPLETED
            )
            first_finished = finished_attempts.pop() if finished_attempts else None
        return first_finished.result()
    finally:
        # Cancel the remaining attempts, and close the sockets of those that also connected.
        for attempt in attempts:
            was_done = not attempt.cancel()  # cancel() returns False if the task is done already
            if was_done and attempt is not first_finished and attempt.exception() is None:
                attempt.result().close()


async def _attempt(host: str, port: int, attempt_number: int) -> socket.socket:
    """Try the host's addresses in turn.

    Each attempt starts at a different address, so that an unreachable address does not block all attempts.
    """
    loop = asyncio.get_running_loop()
    addresses = await look_up(host, port)
    start_index = attempt_number % len(addresses)
    last_error: OSError | None = None
    for family, socket_type, protocol, _, address in addresses[start_index:] + addresses[:start_index]:
        sock = socket.socket(family, socket_type, protocol)
        try:
            sock.setblocking(False)
            await loop.sock_connect(sock, address)
        except OSError as error:
            sock.close()
            last_error = error
        except BaseException:
            sock.close()
            raise
        else:
            return sock
    assert last_error is not None
    raise last_error


async def look_up(host: str, port: int) -> Addresses:
    """The addresses of ``host``, or the last known ones while its name server is slow or fails.

    Raises:
        OSError: the name cannot be resolved, and never was.
    """
    with suppress(socket.gaierror):  # a numeric address needs no DNS lookup, so this call does not block
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    cached_result = _cached_addresses.get((host, port))
    lookup = _lookups.get((host, port))
    if lookup is None or lookup.done():
        lookup = _lookups[host, port] = _start_lookup(host, port)
    elif cached_result is not None:
        return cached_result
    if cached_result is None:
        return await asyncio.wrap_future(lookup)
    try:
        async with asyncio.timeout(LOOKUP_TIMEOUT_S):
            return await asyncio.wrap_future(lookup)
    except OSError:  # which includes the timeout
        return cached_result


def _start_lookup(host: str, port: int) -> Future[Addresses]:
    """Look up in a thread of its own. In the event loop's small pool, slow names would hold up all others."""
    lookup: Future[Addresses] = Future()
    lookup.set_running_or_notify_cancel()  # so a caller that gives up cannot cancel it for the others

    def run() -> None:
        try:
            addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        except Exception as error:
            lookup.set_exception(error)
        else:
            _cached_addresses[host, port] = addresses
            lookup.set_result(addresses)

    threading.Thread(target=run, name=f"look up {host}", daemon=True).start()
    return lookup


def is_local(host: str) -> bool:
    try:
        family, socket_type, protocol, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, socket_type, protocol) as sock:
            sock.bind(address)
    except OSError:
        return False
    return True


def is_stuck(sock: Any) -> bool:
    """Whether the socket has been retransmitting without an acknowledgement for :data:`UNANSWERED_MS`.

    The socket option ``TCP_USER_TIMEOUT`` is not suitable: it also closes connections to a process that is
    alive but does not read for a while, such as a busy site. That process's receive buffer fills up (a zero
    window), and the option then times out the unsent data, although the remote kernel answers every probe.
    This function counts only unanswered retransmissions and probes.

    Args:
        sock: a socket, or an asyncio transport's substitute for it.
    """
    if _TCP_INFO_OPTION is None:
        return False
    info = sock.getsockopt(socket.IPPROTO_TCP, _TCP_INFO_OPTION, _TCP_INFO_LAYOUT.size)
    if len(info) < _TCP_INFO_LAYOUT.size:  # some sandboxes return only a part of the struct
        return False
    retransmits, probes, since_last_ack_ms = _TCP_INFO_LAYOUT.unpack(info)
    unanswered_packets = retransmits + probes
    return bool(unanswered_packets >= 2 and since_last_ack_ms >= UNANSWERED_MS)
