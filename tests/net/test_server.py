"""A node's server: whom it admits, what each role may send, and how it handles malformed input.

The server under test is node 1 of cluster 9, in incarnation 3 (the incarnation counts the resets of the
bank). Nodes 2 and 3 are in the same cluster, and node 4 is in another one.

A "peer frame" or "client frame" event is the tuple (kind, sender, incarnation, messages). The sender is a
peer's node id, or the number of a client's connection.

The close codes from 4400 up are defined in ``consensus.net.wire``: 4400 is MALFORMED, 4401
UNKNOWN_VERSION, 4402 SETTINGS_DIFFER and 4408 OVERLOADED. The lower codes are standard websocket codes.
"""

import asyncio
from unittest.mock import ANY

import pytest
from hypothesis import given
from hypothesis import strategies as st
from websockets.exceptions import InvalidStatus

from consensus.net import server as server_module
from consensus.net import wire as wire_module
from consensus.net.dial import DialError, dial
from consensus.protocol import codec
from consensus.protocol.messages.client import WhoLeads
from consensus.protocol.messages.control import PROTOCOL_VERSION, Command, Hello, Role, Welcome
from consensus.protocol.messages.paxos import Heartbeat, Nack
from consensus.protocol.messages.txn import TxAck
from consensus.protocol.types import Ballot
from tests.net.nodes import SECRET, hello_frame, listening_node, raw_connection, wait_for_close
from tests.waiting import until

WELCOME = (3, [Welcome(PROTOCOL_VERSION, 1, 9, 3, clusters=ANY)])
"""The decoded frame with which the server answers a valid hello: (incarnation, messages)."""


def frame_of(message: object, incarnation: int = 3) -> bytes:
    return codec.frame(incarnation, [codec.encode(message)], 1)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Authorization": "Bearer wrong"}, 401),
        ({"Authorization": ""}, 401),
        ({"Authorization": "Bearer "}, 401),
        ({"Origin": "http://127.0.0.1"}, 403),
        ({"Origin": "null", "Authorization": "Bearer wrong"}, 403),
    ],
)
async def test_wrong_secret_or_origin_header_is_refused(headers: dict[str, str], status: int) -> None:
    async with listening_node() as node:
        with pytest.raises(InvalidStatus) as refusal:
            await raw_connection(node.port, headers=headers)
        assert refusal.value.response.status_code == status
        assert node.counters["connections_refused"] == 1


async def test_other_paths_and_plain_http_are_refused() -> None:
    async with listening_node() as node:
        with pytest.raises(DialError, match="refused with status 404: the path of a node is /"):
            await dial("127.0.0.1", node.port, SECRET, print, print, path="/other")
        reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
        http_request = f"GET / HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {SECRET}\r\n\r\n"
        writer.write(http_request.encode())
        assert b"426 Upgrade Required" in await reader.read()
        writer.close()
        reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
        writer.write(b"\x16\x03\x01\x02\x00\x01\x00")  # a TLS client sends this and waits for an answer
        assert b"400 Bad Request" in await reader.read()
        writer.close()


async def test_each_role_is_welcomed_and_its_messages_are_delivered() -> None:
    async with (
        listening_node() as node,
        raw_connection(node.port) as peer,
        raw_connection(node.port) as client,
        raw_connection(node.port) as operator,
    ):
        await peer.send(hello_frame(Role.PEER, node=2, incarnation=3))
        await client.send(hello_frame())
        await operator.send(hello_frame(Role.OPERATOR))
        for socket in (peer, client, operator):
            assert codec.decode_frame(await socket.recv()) == WELCOME
        await peer.send(frame_of(Nack(Ballot(2, 2))))
        await client.send(frame_of(WhoLeads()))
        await operator.send(frame_of(Command(7, "status")))
        assert await node.owner.wait_for_events("peer frame") == [("peer frame", 2, 3, [Nack(Ballot(2, 2))])]
        assert await node.owner.wait_for_events("client frame") == [("client frame", 1, 3, [WhoLeads()])]
        assert await node.owner.wait_for_events("operator frame") == [
            ("operator frame", [Command(7, "status")])
        ]
        assert node.server.peers[2][0] == "test"
    await node.owner.wait_for_events("client lost")
    await node.owner.wait_for_events("operator lost")


@pytest.mark.parametrize(
    ("first_frame", "code"),
    [
        (b"", 4400),
        (b"\x00", 4400),
        (hello_frame()[:-3], 4400),
        (frame_of(WhoLeads()), 4400),
        (codec.frame(0, [codec.encode(Hello(PROTOCOL_VERSION, Role.CLIENT, 0, 0))] * 2, 2), 4400),
        (codec.frame(0, [], 0), 4400),
        (hello_frame(version=PROTOCOL_VERSION + 1), 4401),
        # Hellos written as lists: [tag 120, version, role, node, incarnation, name].
        (frame_of([120, PROTOCOL_VERSION + 1, "client", 0, 0, "x"]), 4401),
        (frame_of([120, PROTOCOL_VERSION, "emperor", 0, 0, "x"]), 4400),
        (frame_of([120, PROTOCOL_VERSION, "client", "node", 0, "x"]), 4400),
        (frame_of([120, [], {}, "node", 0, "x"]), 4400),
        (hello_frame(Role.PEER, node=1), 4401),  # the server's own id
    ],
)
async def test_invalid_hello_closes_the_connection(first_frame: bytes, code: int) -> None:
    async with listening_node() as node:
        async with raw_connection(node.port) as socket:
            await socket.send(first_frame)
            assert (await wait_for_close(socket))[0] == code
        await until(lambda: node.counters["frames_malformed"] == 1)
        async with raw_connection(node.port) as socket:  # the node still accepts connections
            await socket.send(hello_frame())
            assert codec.decode_frame(await socket.recv()) == WELCOME


async def test_a_node_that_the_list_lacks_is_sent_away_and_may_dial_again_soon() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame(Role.PEER, node=5))
        assert await wait_for_close(socket) == (1000, "node 1 knows of no node 5 in its bank")


@pytest.mark.parametrize(
    ("malformed_frame", "code"),
    [
        (b"nonsense", 4400),
        (frame_of(WhoLeads())[:-1], 4400),
        (frame_of(WhoLeads()) + b"\0", 4400),
        (frame_of(Nack(Ballot(1, 1))), 4400),  # not allowed for a client
        (frame_of([89, 1]), 4400),
        (frame_of(WhoLeads(), incarnation=-1), 4400),
        ("text", 4400),
        (bytes(codec.FRAME_BYTES_MAX + 1), 1009),
    ],
)
async def test_malformed_frame_closes_the_connection(malformed_frame: bytes | str, code: int) -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        assert codec.decode_frame(await socket.recv()) == WELCOME
        await socket.send(malformed_frame)
        assert (await wait_for_close(socket))[0] == code
        await node.owner.wait_for_events("client lost")
        assert node.counters["frames_malformed"] == 1
        assert node.owner.events_of("client frame") == []


@pytest.mark.parametrize(
    ("peer_id", "lease", "is_accepted"),
    [(2, True, False), (2, False, True), (2, None, True), (4, True, True)],
)
async def test_members_of_a_cluster_must_have_the_same_lease_setting(
    peer_id: int, lease: bool | None, is_accepted: bool
) -> None:
    """Node 4 may differ because it is in another cluster: leases concern only a leader and its followers."""
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame(Role.PEER, node=peer_id, incarnation=3, lease=lease))
        if is_accepted:
            assert codec.decode_frame(await socket.recv()) == WELCOME
        else:
            assert await wait_for_close(socket) == (4402, "leases are on at node 2 and off at node 1")
            assert node.counters["connections_refused"] == 1
            assert node.server.peers == {}


async def test_other_clusters_may_send_two_phase_commit_only() -> None:
    async with listening_node() as node, raw_connection(node.port) as foreign_peer:
        await foreign_peer.send(hello_frame(Role.PEER, node=4, incarnation=3))
        assert codec.decode_frame(await foreign_peer.recv()) == WELCOME
        ack = TxAck(10, [])
        await foreign_peer.send(frame_of(ack))
        assert await node.owner.wait_for_events("peer frame") == [("peer frame", 4, 3, [ack])]
        await foreign_peer.send(frame_of(Nack(Ballot(1, 1))))
        assert (await wait_for_close(foreign_peer))[0] == 4400


async def test_invalid_websocket_bytes_close_the_connection() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        socket.transport.write(b"\xff" * 64)
        assert (await wait_for_close(socket))[0] == 1002


async def test_fragmented_frames_are_joined() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        frame = frame_of(WhoLeads())
        await socket.send([frame[:2], frame[2:4], frame[4:]])
        assert await node.owner.wait_for_events("client frame") == [("client frame", 1, 3, [WhoLeads()])]


async def test_connection_without_a_hello_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "HELLO_TIMEOUT_S", 1.0)  # the handshake must fit into it, too
    async with listening_node() as node:
        async with raw_connection(node.port) as socket:
            assert await wait_for_close(socket) == (4400, "no hello within 1 s")
        monkeypatch.setattr(server_module, "HELLO_TIMEOUT_S", 0.05)
        reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
        async with asyncio.timeout(10):
            assert await reader.read() == b""
        writer.close()


async def test_connections_above_the_limit_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_module, "CONNECTIONS_MAX", 1)
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        assert codec.decode_frame(await socket.recv()) == WELCOME
        with pytest.raises(InvalidStatus) as refusal:
            await raw_connection(node.port)
        assert refusal.value.response.status_code == 503


async def test_a_newer_connection_of_a_peer_replaces_the_older() -> None:
    async with (
        listening_node() as node,
        raw_connection(node.port) as old_socket,
        raw_connection(node.port) as new_socket,
    ):
        await old_socket.send(hello_frame(Role.PEER, node=2, incarnation=3))
        assert codec.decode_frame(await old_socket.recv()) == WELCOME
        await new_socket.send(hello_frame(Role.PEER, node=2, incarnation=3))
        assert codec.decode_frame(await new_socket.recv()) == WELCOME
        assert (await wait_for_close(old_socket))[0] == 1000
        await new_socket.send(frame_of(Heartbeat(Ballot(1, 2), 1, 0, 0, 0)))
        assert (await node.owner.wait_for_events("peer frame"))[0][1] == 2


async def test_silent_server_welcomes_only_operators_until_it_resumes() -> None:
    """A server is silent while its node simulates a disconnection."""
    async with (
        listening_node() as node,
        raw_connection(node.port) as client,
        raw_connection(node.port) as operator,
    ):
        node.server.silent = True
        await client.send(hello_frame())
        await client.send(frame_of(WhoLeads()))
        await operator.send(hello_frame(Role.OPERATOR))
        assert codec.decode_frame(await operator.recv()) == WELCOME
        node.server.resume()
        assert codec.decode_frame(await client.recv()) == WELCOME
        await client.send(frame_of(WhoLeads()))
        assert len(await node.owner.wait_for_events("client frame")) == 1


async def test_new_incarnation_is_announced_to_connected_clients() -> None:
    async with listening_node() as node, raw_connection(node.port) as client:
        await client.send(hello_frame())
        assert codec.decode_frame(await client.recv()) == WELCOME
        node.owner.incarnation = 4
        node.server.set_incarnation(4)
        new_welcome = codec.decode_frame(await client.recv())
        assert new_welcome == (4, [Welcome(PROTOCOL_VERSION, 1, 9, 4, clusters=ANY)])
        node.server.send_incarnation(1)
        assert codec.decode_frame(await client.recv()) == new_welcome


async def test_client_that_does_not_read_is_disconnected_and_others_are_served() -> None:
    async with (
        listening_node(queue_bytes_max=1 << 20) as node,
        raw_connection(node.port) as slow_client,
        raw_connection(node.port) as fast_client,
    ):
        await slow_client.send(hello_frame())
        assert codec.decode_frame(await slow_client.recv()) == WELCOME
        await fast_client.send(hello_frame())
        assert codec.decode_frame(await fast_client.recv()) == WELCOME
        slow_client.transport.pause_reading()
        large_payload = codec.encode(bytes(60_000))
        wire = node.server.clients[1]
        for _ in range(400):
            wire.send(large_payload)
            await asyncio.sleep(0)
            if wire.close_code:
                break
        assert wire.close_code == 4408
        await node.owner.wait_for_events("client lost")
        assert node.counters["connections_overloaded"] == 1
        await fast_client.send(frame_of(WhoLeads()))
        assert (await node.owner.wait_for_events("client frame"))[0][1] == 2
        slow_client.transport.abort()


async def test_stopping_the_server_sends_a_close_frame() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        assert codec.decode_frame(await socket.recv()) == WELCOME
        await node.server.stop()
        assert await wait_for_close(socket) == (1001, "the node stops")


async def test_a_busy_port_is_an_error() -> None:
    async with listening_node() as node:
        node.server._me = node.server._me.__class__(1, "127.0.0.1", node.port)
        with pytest.raises(OSError, match="address already in use"):
            await node.server.start()


async def test_unresponsive_connection_is_pinged_and_then_closed() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        assert codec.decode_frame(await socket.recv()) == WELCOME
        for _ in range(10):  # the connection stays open while the client answers pings
            node.server.check_alive()
            await socket.ping()
            await asyncio.wait_for(await socket.ping(), 10)
        socket.transport.pause_reading()
        for _ in range(wire_module._SILENT_CHECKS_MAX + 2):
            node.server.check_alive()
        await node.owner.wait_for_events("client lost")
        socket.transport.abort()


@given(st.binary(max_size=400))
def test_arbitrary_bytes_decode_or_raise_codec_error(data: bytes) -> None:
    try:
        incarnation, messages = codec.decode_frame(data)
    except codec.CodecError:
        return
    assert incarnation >= 0
    assert isinstance(messages, list)


@given(st.integers(0, 2**63), st.lists(st.binary(max_size=40), max_size=3))
def test_arbitrary_messages_in_a_frame_decode_or_raise_codec_error(
    incarnation: int, encoded_messages: list[bytes]
) -> None:
    try:
        codec.decode_frame(codec.frame(incarnation, encoded_messages, len(encoded_messages)))
    except codec.CodecError:
        return


async def test_pongs_from_clients_are_ignored() -> None:
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(hello_frame())
        await socket.recv()
        await socket.pong(b"still here")
        for count in (1, 2):
            await socket.send(frame_of(WhoLeads()))
            await node.owner.wait_for_events("client frame", count)
