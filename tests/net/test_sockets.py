"""Connects and connections while packets get lost, name servers are silent, and peers do not read."""

from __future__ import annotations

import asyncio
import socket
import struct
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from consensus.net import reconnect, sockets, wire
from consensus.net.peers import Peers
from consensus.protocol.topology import Node
from tests.net.nodes import SECRET, Owner, station
from tests.waiting import until


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as made:
        yield made


async def test_a_connect_whose_first_packet_is_lost_does_not_wait_for_tcp(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    attempt = sockets._attempt
    numbers: list[int] = []
    given_up: list[int] = []

    async def lossy(host: str, port: int, number: int) -> socket.socket:
        numbers.append(number)
        if number < 2:
            try:
                await asyncio.Event().wait()
            finally:
                given_up.append(number)
        return await attempt(host, port, number)

    monkeypatch.setattr(sockets, "_attempt", lossy)
    monkeypatch.setattr(sockets, "CONNECT_EVERY_S", 0.01)
    async with asyncio.timeout(10):
        connected = await sockets.connect(*listener.getsockname())
    assert numbers[:3] == [0, 1, 2]
    await until(lambda: sorted(given_up) == [0, 1])
    assert connected.getpeername() == listener.getsockname()
    connected.close()


async def test_a_refused_connect_says_so_at_once(listener: socket.socket) -> None:
    address = listener.getsockname()
    listener.close()
    with pytest.raises(ConnectionRefusedError):
        await sockets.connect(*address)


async def test_connections_send_small_packets_at_once(listener: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    connected = await sockets.connect(*listener.getsockname())
    transport, _ = await loop.create_connection(asyncio.Protocol, sock=connected)
    assert connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    transport.close()


async def test_addresses_are_remembered_while_the_name_server_is_silent(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    look_up = socket.getaddrinfo
    silent, asked = threading.Event(), []

    def lookup(host: str, port: int, *args: Any, **options: Any) -> Any:
        if options.get("flags") == socket.AI_NUMERICHOST:
            return look_up(host, port, **options)
        asked.append(host)
        if len(asked) > 1:
            silent.wait(10)
        return look_up("127.0.0.1", port, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    monkeypatch.setattr(sockets, "LOOKUP_TIMEOUT_S", 0.01)
    port = listener.getsockname()[1]
    try:
        async with asyncio.timeout(5):
            for _ in range(4):
                (await sockets.connect("bank.invalid", port)).close()
        assert asked == ["bank.invalid"] * 2, "one thread waits, however often a connect is tried"
    finally:
        silent.set()


class Kernel:
    """A socket whose kernel reports what a test says."""

    def __init__(self, retransmits: int, probes: int, last_ack_ms: int) -> None:
        # linux/tcp.h: eight bytes, then 32-bit fields, the thirteenth of which is tcpi_last_ack_recv.
        self._info = struct.pack("=8B24I", 1, 4, retransmits, probes, *[0] * 16, last_ack_ms, *[0] * 11)

    def getsockopt(self, level: int, option: int, size: int) -> bytes:
        return self._info[:size]


@pytest.mark.parametrize(
    ("retransmits", "probes", "last_ack_ms", "gone"),
    [
        (0, 0, 3_600_000, False),  # nothing was sent for an hour
        (1, 0, 3_600_000, False),  # one packet was lost, or its answer is late
        (4, 0, 100, False),  # packets get lost, others arrive
        (2, 0, 1_000, True),
        (0, 2, 1_000, True),  # the other end did not read before the network went
    ],
)
def test_only_tries_without_any_answer_end_a_connection(
    retransmits: int, probes: int, last_ack_ms: int, gone: bool
) -> None:
    assert sockets.is_stuck(Kernel(retransmits, probes, last_ack_ms)) is gone


async def test_a_connection_ends_and_comes_back_when_nothing_is_acknowledged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(wire, "NETWORK_CHECK_S", 0.01)
    outage = False
    monkeypatch.setattr(sockets, "is_stuck", lambda sock: outage)
    async with station() as node:
        owner = Owner()
        peers = Peers(2, [Node(1, "127.0.0.1", node.port)], SECRET, owner, node.counters, 1 << 20)
        peers.start()
        await owner.heard("connected")
        await until(lambda: 2 in node.server.peers)
        outage = True
        await until(lambda: not peers.wires and not node.server.peers)
        outage = False
        await owner.heard("connected", 2)
        await peers.stop()


async def test_a_peer_that_lives_and_does_not_read_is_not_cut_off(
    monkeypatch: pytest.MonkeyPatch, listener: socket.socket
) -> None:
    """``TCP_USER_TIMEOUT`` would end this connection."""
    monkeypatch.setattr(sockets, "UNANSWERED_MS", 50)
    connected = await sockets.connect(*listener.getsockname())
    reader, _ = listener.accept()

    def backoff() -> int:
        return connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)[4]

    with connected, reader:
        while backoff() < 2:  # the window is closed, and was probed twice
            try:
                connected.send(bytes(1 << 16))
            except BlockingIOError:
                await asyncio.sleep(0.01)
            assert not sockets.is_stuck(connected)


async def test_an_attempt_without_an_answer_is_followed_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    sleep = asyncio.sleep
    waits: list[float] = []

    async def noted(delay: float) -> None:
        waits.append(delay)
        await sleep(0)

    async def silent(*_: Any, **__: Any) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(reconnect, "dial", silent)
    monkeypatch.setattr(reconnect, "DIAL_TIMEOUT_S", 0.02)
    monkeypatch.setattr(asyncio, "sleep", noted)
    ignore = lambda *_: None  # noqa: E731
    one = reconnect.Reconnecting(
        reconnect.Target("node 1", "127.0.0.1", 1), SECRET, ignore, ignore, ignore, (0.01, 0.02)
    )
    one.start()
    async with asyncio.timeout(10):
        while len(waits) < 4:
            await sleep(0.01)
    await one.stop()
    assert max(waits) <= 0
