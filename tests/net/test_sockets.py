"""How sockets cope with lost packets, a name server that does not answer, and peers that do not read."""

import asyncio
import os
import select
import socket
import ssl
import struct
import threading
from collections.abc import Iterator
from typing import Any

import pytest
import uvloop

from consensus.net import reconnect, sockets, wire
from consensus.net.dial import dial
from consensus.net.peers import Peers
from consensus.protocol.topology import Node
from tests.net.nodes import SECRET, Owner, listening_node
from tests.waiting import until


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as server_socket:
        yield server_socket


async def test_connect_retries_without_waiting_for_tcp_retransmission(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    original_attempt = sockets._attempt
    started_attempts: list[int] = []
    cancelled_attempts: list[int] = []

    async def hang_on_first_two_attempts(host: str, port: int, number: int) -> socket.socket:
        started_attempts.append(number)
        if number < 2:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled_attempts.append(number)
        return await original_attempt(host, port, number)

    monkeypatch.setattr(sockets, "_attempt", hang_on_first_two_attempts)
    monkeypatch.setattr(sockets, "CONNECT_EVERY_S", 0.01)
    async with asyncio.timeout(10):
        client_socket = await sockets.connect(*listener.getsockname())
    assert started_attempts[:3] == [0, 1, 2]
    await until(lambda: sorted(cancelled_attempts) == [0, 1])
    assert client_socket.getpeername() == listener.getsockname()
    client_socket.close()


async def test_refused_connect_raises_immediately(listener: socket.socket) -> None:
    address = listener.getsockname()
    listener.close()
    with pytest.raises(ConnectionRefusedError):
        await sockets.connect(*address)


async def test_connections_set_tcp_nodelay(listener: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    client_socket = await sockets.connect(*listener.getsockname())
    transport, _ = await loop.create_connection(asyncio.Protocol, sock=client_socket)
    assert client_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    transport.close()


async def test_cached_address_is_used_while_the_name_server_hangs(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    original_getaddrinfo = socket.getaddrinfo
    release_lookups, looked_up_hosts = threading.Event(), []

    def hang_after_first_lookup(host: str, port: int, *args: Any, **options: Any) -> Any:
        if options.get("flags") == socket.AI_NUMERICHOST:
            return original_getaddrinfo(host, port, **options)
        looked_up_hosts.append(host)
        if len(looked_up_hosts) > 1:
            release_lookups.wait(10)
        return original_getaddrinfo("127.0.0.1", port, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", hang_after_first_lookup)
    monkeypatch.setattr(sockets, "LOOKUP_TIMEOUT_S", 0.01)
    port = listener.getsockname()[1]
    try:
        async with asyncio.timeout(5):
            for _ in range(4):
                (await sockets.connect("bank.invalid", port)).close()
        assert looked_up_hosts == ["bank.invalid"] * 2, "later connects share the lookup that hangs"
    finally:
        release_lookups.set()


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_names_that_hang_are_looked_up_once_and_hold_up_no_other(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket, new_loop: Any
) -> None:
    original_getaddrinfo = socket.getaddrinfo
    release_lookups, hanging_hosts = threading.Event(), []
    gone = [f"gone-{number}.invalid" for number in range(40)]  # more than a pool has threads
    port = listener.getsockname()[1]

    def hang_if_gone(host: str, port: int, **options: Any) -> Any:
        if options.get("flags") == socket.AI_NUMERICHOST:
            return original_getaddrinfo(host, port, **options)
        if host not in gone:
            return original_getaddrinfo("127.0.0.1", port, **options)
        hanging_hosts.append(host)
        release_lookups.wait(30)
        raise socket.gaierror(socket.EAI_NONAME, "no such name")

    async def dial_all() -> None:
        for _ in range(3):  # each round gives up, as a dial does at its timeout
            dials = [asyncio.create_task(sockets.connect(host, port)) for host in gone]
            await until(lambda: len(hanging_hosts) >= len(gone))
            for host in ("peer.invalid", "127.0.0.1"):
                (await sockets.connect(host, port)).close()
            for task in dials:
                task.cancel()
        assert sorted(hanging_hosts) == sorted(gone)
        release_lookups.set()
        with pytest.raises(socket.gaierror):
            await sockets.connect(gone[0], port)

    monkeypatch.setattr(socket, "getaddrinfo", hang_if_gone)
    try:
        with asyncio.Runner(loop_factory=new_loop) as runner:
            runner.run(asyncio.wait_for(dial_all(), 20))
    finally:
        release_lookups.set()


class FakeSocket:
    """A socket that reports the given values in its ``TCP_INFO``."""

    def __init__(self, retransmits: int, probes: int, last_ack_ms: int) -> None:
        # The layout is from linux/tcp.h: eight bytes, then 32-bit fields.
        # The thirteenth 32-bit field is tcpi_last_ack_recv.
        self._info = struct.pack("=8B24I", 1, 4, retransmits, probes, *[0] * 16, last_ack_ms, *[0] * 11)

    def getsockopt(self, level: int, option: int, size: int) -> bytes:
        return self._info[:size]


@pytest.mark.parametrize(
    ("retransmits", "probes", "last_ack_ms", "is_stuck"),
    [
        (0, 0, 3_600_000, False),  # nothing was sent for an hour
        (1, 0, 3_600_000, False),  # one packet was lost, or its answer is late
        (4, 0, 100, False),  # some packets are lost, but others arrive
        (2, 0, 1_000, True),
        (0, 2, 1_000, True),  # the other end had stopped reading, and then the network failed
    ],
)
def test_socket_is_stuck_only_after_repeated_unanswered_packets(
    retransmits: int, probes: int, last_ack_ms: int, is_stuck: bool
) -> None:
    assert sockets.is_stuck(FakeSocket(retransmits, probes, last_ack_ms)) is is_stuck


async def test_stuck_connection_is_closed_and_dialled_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(wire, "NETWORK_CHECK_S", 0.01)
    is_network_down = False
    monkeypatch.setattr(sockets, "is_stuck", lambda sock: is_network_down)
    async with listening_node() as node:
        owner = Owner()
        peers = Peers(2, [Node(1, "127.0.0.1", node.port)], SECRET, owner, node.counters, 1 << 20)
        peers.start()
        await owner.wait_for_events("connected")
        await until(lambda: 2 in node.server.peers)
        is_network_down = True
        await until(lambda: not peers.wires and not node.server.peers)
        is_network_down = False
        await owner.wait_for_events("connected", 2)
        await peers.stop()


async def test_live_peer_that_does_not_read_is_not_considered_stuck(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    """The socket option ``TCP_USER_TIMEOUT`` would wrongly close this connection."""
    monkeypatch.setattr(sockets, "UNANSWERED_MS", 50)
    client_socket = await sockets.connect(*listener.getsockname())
    accepted_socket, _ = listener.accept()

    def tcp_backoff_count() -> int:
        return client_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)[4]  # tcpi_backoff

    with client_socket, accepted_socket:
        while tcp_backoff_count() < 2:  # until the receive window is full and was probed twice
            try:
                client_socket.send(bytes(1 << 16))
            except BlockingIOError:
                await asyncio.sleep(0.01)
            assert not sockets.is_stuck(client_socket)


async def test_timed_out_dial_is_retried_without_back_off(monkeypatch: pytest.MonkeyPatch) -> None:
    original_sleep = asyncio.sleep
    sleep_delays: list[float] = []

    async def record_sleep(delay: float) -> None:
        sleep_delays.append(delay)
        await original_sleep(0)

    async def dial_that_hangs(*_: Any, **__: Any) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(reconnect, "dial", dial_that_hangs)
    monkeypatch.setattr(reconnect, "DIAL_TIMEOUT_S", 0.02)
    monkeypatch.setattr(asyncio, "sleep", record_sleep)
    ignore = lambda *_: None  # noqa: E731
    connection = reconnect.Reconnecting(
        reconnect.Target("node 1", "127.0.0.1", 1), SECRET, ignore, ignore, ignore, back_off_s=(0.01, 0.02)
    )
    connection.start()
    async with asyncio.timeout(10):
        while len(sleep_delays) < 4:
            await original_sleep(0.01)
    await connection.stop()
    assert max(sleep_delays) <= 0


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("tls", [None, ssl.create_default_context()], ids=["plain", "tls"])
def test_connection_that_is_reset_at_once_closes_its_descriptor_only_once(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket, new_loop: Any, tls: ssl.SSLContext | None
) -> None:
    """The next file or connection gets the same number, so a second close would hit that."""
    connected = [socket.create_connection(listener.getsockname())]
    number = connected[0].fileno()
    with listener.accept()[0] as accepted:
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    assert select.select(connected, [], [], 10)[0], "the reset has arrived"

    async def connect(host: str, port: int) -> socket.socket:
        return connected[0]

    monkeypatch.setattr(sockets, "connect", connect)
    with asyncio.Runner(loop_factory=new_loop) as runner, pytest.raises(ConnectionError):
        runner.run(dial("127.0.0.1", 1, SECRET, print, print, tls=tls))
    assert connected[0].detach() == -1, "the socket would close the number again when it is collected"
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(number)


async def test_a_long_connect_holds_few_descriptors(monkeypatch: pytest.MonkeyPatch) -> None:
    open_attempts: set[int] = set()
    counts: list[int] = []

    async def hang(host: str, port: int, number: int) -> None:
        open_attempts.add(number)
        counts.append(len(open_attempts))
        try:
            await asyncio.Event().wait()
        finally:
            open_attempts.remove(number)

    monkeypatch.setattr(sockets, "_attempt", hang)
    monkeypatch.setattr(sockets, "CONNECT_EVERY_S", 0.001)
    connecting = asyncio.create_task(sockets.connect("127.0.0.1", 1))
    await until(lambda: len(counts) > 20)
    assert 0 in open_attempts and max(counts) <= sockets.ATTEMPTS_MAX + 1
    connecting.cancel()
