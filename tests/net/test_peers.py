"""A node's outgoing connections to its peers and to the site: handshake, reconnection and queue limits.

In most tests, node 2 dials node 1. ``owner`` records the events of node 2, and ``node.owner`` those of node
1. A "peer frame" event is the tuple (kind, sender's node id, incarnation, messages). The incarnation counts
the resets of the bank, and is 3 here. ``node.server.peers`` maps a peer's id to the name and the wire of its
connection.
"""

import asyncio
import ssl
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest
from websockets.asyncio.server import ServerConnection, serve

from consensus.net import sockets
from consensus.net.control import Control, parse_url
from consensus.net.peers import Peers
from consensus.protocol import codec
from consensus.protocol.messages.control import (
    PROTOCOL_VERSION,
    Command,
    CommandReply,
    Hello,
    Place,
    Role,
)
from consensus.protocol.messages.paxos import Nack
from consensus.protocol.topology import Node
from consensus.protocol.types import Ballot
from tests.net.nodes import SECRET, Owner, listening_node
from tests.waiting import until

NACK = codec.encode(Nack(Ballot(1, 1)))


@asynccontextmanager
async def dialling(port: int, secret: str = SECRET) -> AsyncIterator[tuple[Owner, Peers, Counter[str]]]:
    """Let node 2 dial node 1 on ``port``. Yields the owner, the peers and the counters of node 2."""
    owner = Owner()
    counters: Counter[str] = Counter()
    peers = Peers(2, [Node(1, "127.0.0.1", port)], secret, owner, counters, 1 << 20)
    peers.start()
    try:
        yield owner, peers, counters
    finally:
        await peers.stop()


async def test_dialled_peer_accepts_the_hello_and_receives_messages() -> None:
    async with listening_node() as node, dialling(node.port) as (owner, peers, _):
        await owner.wait_for_events("connected")
        peers.send(1, NACK)
        peers.wires[1].send_urgent(NACK)
        assert await node.owner.wait_for_events("peer frame") == [
            ("peer frame", 2, 3, [Nack(Ballot(1, 1))] * 2)
        ]
        assert [(peer_id, name.endswith(".1")) for peer_id, (name, _) in node.server.peers.items()] == [
            (2, True)
        ]
        assert await owner.wait_for_events("incarnation") == [("incarnation", 3)]


async def test_message_for_an_unconnected_or_unknown_peer_is_dropped() -> None:
    async with dialling(1) as (_, peers, _):
        peers.send(1, NACK)
        peers.send(7, NACK)
        assert peers.wires == {}


async def test_lost_connection_is_dialled_again() -> None:
    async with listening_node() as node, dialling(node.port) as (owner, peers, _):
        await owner.wait_for_events("connected")
        await until(lambda: 2 in node.server.peers)
        old_name, wire = node.server.peers[2]
        wire.abort("gone")
        await owner.wait_for_events("connected", 2)
        await until(lambda: 2 in node.server.peers and node.server.peers[2][0] != old_name)
        peers.send(1, NACK)
        await node.owner.wait_for_events("peer frame")


async def test_peer_that_moves_while_it_is_dialled_is_reached_at_its_new_address() -> None:
    async with listening_node() as old, listening_node() as new, dialling(old.port) as (_, peers, _):
        await asyncio.sleep(0)  # the first attempt has begun
        peers.move(Place(1, 1, "127.0.0.1", new.port))
        await until(lambda: 2 in new.server.peers)
        assert not old.owner.events_of("incarnation")


async def test_peer_that_starts_late_gets_connected(caplog: pytest.LogCaptureFixture) -> None:
    async with listening_node() as node:
        port = node.port
        await node.server.stop()
        caplog.set_level("INFO")
        async with dialling(port) as (owner, _, _):
            await until(lambda: "no connection to node 1" in caplog.text)
            node.server._me = Node(1, "127.0.0.1", port)
            await node.server.start()
            await owner.wait_for_events("connected")
            await until(lambda: "connected to node 1" in caplog.text)
    assert caplog.text.count("no connection") == 1, "the failure is logged once, not at every attempt"


async def test_new_incarnation_is_put_on_frames_and_discards_queued_messages() -> None:
    async with listening_node() as node, dialling(node.port) as (owner, peers, _):
        await owner.wait_for_events("connected")
        await until(lambda: 2 in node.server.peers)
        peers.send(1, NACK)
        peers.set_incarnation(4)
        peers.send(1, codec.encode(Nack(Ballot(2, 1))))
        assert await node.owner.wait_for_events("peer frame") == [("peer frame", 2, 4, [Nack(Ballot(2, 1))])]


async def test_lamport_clock_of_the_receiver_advances_past_that_of_the_sender() -> None:
    async with listening_node() as node, dialling(node.port) as (owner, peers, _):
        await owner.wait_for_events("connected")
        await until(lambda: 2 in node.server.peers)
        owner.clock.now = 1_000
        peers.send(1, NACK)
        await node.owner.wait_for_events("peer frame")
        assert node.owner.clock.now == owner.clock.now == 1_001
        assert node.owner.clock.tick() > owner.clock.now


async def test_peer_that_does_not_read_is_disconnected_and_dialled_again() -> None:
    async with listening_node() as node, dialling(node.port) as (owner, peers, counters):
        await owner.wait_for_events("connected")
        await until(lambda: 2 in node.server.peers)
        transport = node.server.peers[2][1]._transport
        assert transport is not None
        transport.pause_reading()
        large_payload = codec.encode(Nack(Ballot(1, 1))) * 5_000
        for _ in range(400):
            peers.send(1, large_payload)
            await asyncio.sleep(0)
            if owner.wires["to 1"].close_code:
                break
        await owner.wait_for_events("connected", 2)
        assert counters["connections_overloaded"] == 1


@pytest.mark.parametrize("url", ["http://x:1/", "ws:///path", "ws://x:port/", "nonsense", "ws://x:99999/"])
def test_invalid_control_url_is_quoted_in_the_error(url: str) -> None:
    with pytest.raises(ValueError, match=r"--control '.*': "):
        parse_url(url)


def test_control_url_is_parsed_into_host_port_path_and_tls() -> None:
    assert parse_url("ws://10.0.0.1:8000/ws/worker/")[1:] == ("10.0.0.1", 8000, "/ws/worker/", None)
    target = parse_url("wss://bank.example/ws/worker/")
    assert target[1:4] == ("bank.example", 443, "/ws/worker/")
    assert isinstance(target.tls, ssl.SSLContext)


async def test_node_connects_to_the_site_as_operator_and_receives_commands() -> None:
    site_received: list[object] = []
    sockets: list[ServerConnection] = []

    async def fake_site(socket: ServerConnection) -> None:
        assert socket.request is not None
        site_received.append(socket.request.headers["Authorization"])
        site_received.append(socket.request.path)
        sockets.append(socket)
        async for frame in socket:
            assert isinstance(frame, bytes)
            incarnation, messages = codec.decode_frame(frame)
            site_received.extend((incarnation, *messages))
            if isinstance(messages[0], Hello):
                await socket.send(codec.frame(0, [codec.encode(Command(1, "status"))], 1))

    async with serve(fake_site, "127.0.0.1", 0, compression=None) as server:
        port = server.sockets[0].getsockname()[1]
        owner = Owner()
        control = Control(parse_url(f"ws://127.0.0.1:{port}/ws/worker/"), SECRET, 5, owner)
        control.start()
        assert await owner.wait_for_events("operator frame") == [("operator frame", [Command(1, "status")])]
        owner.wires["operator"].send(codec.encode(CommandReply(1, True, {})))
        await until(lambda: len(site_received) == 6)
        assert site_received == [
            f"Bearer {SECRET}",
            "/ws/worker/",
            3,  # the incarnation, which precedes the messages of each frame
            Hello(PROTOCOL_VERSION, Role.OPERATOR, 5, 3, "node-5"),
            3,
            CommandReply(1, True, {}),
        ]
        sockets[0].transport.abort()
        await owner.wait_for_events("operator frame", 2)
        assert owner.events_of("operator lost") == [("operator lost",)]
        await control.stop()


async def test_idle_messages_are_sent_as_pongs() -> None:
    """An idle message is one that the receiver may buffer and process later."""
    async with listening_node() as node, dialling(node.port) as (owner, peers, _):
        await owner.wait_for_events("incarnation")
        peers.wires[1].send_idle(NACK)
        receiving_wire = node.server.peers[2][1]
        await until(lambda: receiving_wire._idle_messages)
        assert not node.owner.events_of("peer frame") and receiving_wire.process_idle()


async def test_control_connection_dials_with_the_operator_role() -> None:
    control = Control(Mock(), "secret", 1, Mock())
    assert control._connection._role is Role.OPERATOR


async def test_an_unexpected_error_is_logged_and_does_not_end_the_dialling(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    errors = [RuntimeError("the event loop is confused")]

    async def connect(host: str, port: int):
        if errors:
            raise errors.pop()
        return await real_connect(host, port)

    real_connect = sockets.connect
    monkeypatch.setattr(sockets, "connect", connect)
    async with listening_node() as node, dialling(node.port) as (owner, _, _):
        await owner.wait_for_events("connected")
    assert "the event loop is confused" in caplog.text
