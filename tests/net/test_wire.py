"""A ``Wire`` (one websocket connection): how it batches, orders and splits messages, and how it closes.

In most tests, node 2 dials node 1. A "peer frame" event is the tuple (kind, sender's node id, incarnation,
messages). The incarnation counts the resets of the bank, and is 3 here. ``node.server.peers`` maps a peer's
id to the name and the wire of its connection.
"""

import asyncio
from typing import Any

import pytest
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

from consensus.net import wire as wire_module
from consensus.net.dial import DialError, dial
from consensus.net.wire import Wire
from consensus.protocol import codec
from consensus.protocol.messages.client import WhoLeads
from consensus.protocol.messages.control import (
    PROTOCOL_VERSION,
    Command,
    CommandReply,
    Hello,
    Role,
    Welcome,
)
from consensus.protocol.messages.paxos import Accept, Heartbeat, Nack
from consensus.protocol.types import Ballot
from tests.net.nodes import SECRET, StubNode, listening_node
from tests.waiting import until

HELLO = codec.encode(Hello(PROTOCOL_VERSION, Role.PEER, 2, 3, "first"))


class Dialler:
    """Dials a node, and records the frames that arrive and the reason why the connection closes."""

    def __init__(self) -> None:
        self.frames: list[tuple[int, list[Any]]] = []
        self.close_reasons: list[str] = []

    async def dial(self, node: StubNode, **options: Any) -> Wire:
        return await dial(
            "127.0.0.1",
            node.port,
            SECRET,
            lambda incarnation, messages: self.frames.append((incarnation, messages)),
            self.close_reasons.append,
            **options,
        )


async def connect_as_peer(node: StubNode) -> tuple[Dialler, Wire]:
    """Connect to ``node`` as node 2, and wait for its Welcome."""
    dialler = Dialler()
    wire = await dialler.dial(node)
    wire.incarnation = 3
    wire.send(HELLO)
    await until(lambda: dialler.frames)
    assert dialler.frames == [(3, [Welcome(PROTOCOL_VERSION, 1, 9, 3, clusters=node.topology.clusters)])]
    return dialler, wire


def messages_of(peer_frame: tuple[Any, ...]) -> Any:
    return peer_frame[3]


def nacks(*rounds: int) -> list[Nack]:
    return [Nack(Ballot(number, 1)) for number in rounds]


async def test_messages_of_one_loop_iteration_are_sent_in_order_as_one_frame() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        for message in nacks(1, 2, 3):
            wire.send(codec.encode(message))
        await asyncio.sleep(0)
        wire.send(codec.encode(Nack(Ballot(4, 1))))
        frames = await node.owner.wait_for_events("peer frame", 2)
        assert [messages_of(frame) for frame in frames] == [nacks(1, 2, 3), nacks(4)]
        assert (wire.sent, node.server.peers[2][1].received) == (5, 5)  # the Hello and four Nacks


async def test_messages_are_queued_until_the_handshake_is_done() -> None:
    async with listening_node() as node:
        uri = parse_uri(f"ws://127.0.0.1:{node.port}/")
        protocol = ClientProtocol(uri)
        request = protocol.connect()
        request.headers["Authorization"] = f"Bearer {SECRET}"
        protocol.send_request(request)
        wire = Wire(protocol, print, print)
        wire.send(HELLO)
        wire.flush()
        await asyncio.get_running_loop().create_connection(lambda: wire, "127.0.0.1", node.port)
        await until(lambda: 2 in node.server.peers)
        assert node.server.peers[2][0] == "first"
        wire.close()


async def test_message_in_the_same_frame_as_the_hello_is_rejected() -> None:
    async with listening_node() as node:
        dialler = Dialler()
        wire = await dialler.dial(node)
        wire.send(HELLO)
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        await until(lambda: bool(dialler.close_reasons))
        assert dialler.close_reasons == [
            "closed with 4400 a message that the role of this connection does not allow"
        ]


async def test_long_queue_is_sent_in_chunks() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        chunk_sizes: list[int] = []
        wire.on_sent = lambda messages, first_index: chunk_sizes.append(sum(map(len, messages)))
        accepts = [Accept(Ballot(1, 2), slot, 0, bytes(20_000)) for slot in range(10)]
        accepts.append(Accept(Ballot(1, 2), 10, 0, bytes(100_000)))
        for message in accepts:
            wire.send(codec.encode(message))
        await until(
            lambda: sum(len(messages_of(frame)) for frame in node.owner.events_of("peer frame")) == 11
        )
        assert [
            message for frame in node.owner.events_of("peer frame") for message in messages_of(frame)
        ] == accepts
        assert len(chunk_sizes) == 5
        assert max(chunk_sizes[:4]) <= codec.CHUNK_BYTES < chunk_sizes[4]


async def test_on_sent_gets_the_messages_and_the_index_of_the_first() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        on_sent_calls: list[tuple[list[bytes], int]] = []
        wire.on_sent = lambda messages, first_index: on_sent_calls.append((messages, first_index))
        encoded = [codec.encode(message) for message in nacks(1, 2)]
        for message in encoded:
            wire.send(message)
        await node.owner.wait_for_events("peer frame")
        assert on_sent_calls == [(encoded, 1)]


async def test_urgent_messages_overtake_the_queue_while_writing_is_paused() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        wire.pause_writing()
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        wire.send_urgent(codec.encode(Heartbeat(Ballot(1, 2), 1, 0, 0, 0)))
        wire.send_urgent(codec.encode(Heartbeat(Ballot(1, 2), 2, 0, 0, 0)))
        await asyncio.sleep(0.01)
        assert node.owner.events_of("peer frame") == []
        wire.resume_writing()
        heartbeats = [Heartbeat(Ballot(1, 2), number, 0, 0, 0) for number in (1, 2)]
        frames = await node.owner.wait_for_events("peer frame")
        assert messages_of(frames[0]) == [*heartbeats, *nacks(1)]


async def test_urgent_messages_keep_their_order_while_writing_is_not_paused() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        wire.send_urgent(codec.encode(Heartbeat(Ballot(1, 2), 1, 0, 0, 0)))
        heartbeat = Heartbeat(Ballot(1, 2), 1, 0, 0, 0)
        frames = await node.owner.wait_for_events("peer frame")
        assert messages_of(frames[0]) == [*nacks(1), heartbeat]


async def test_discarded_messages_are_never_sent() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        wire.discard()
        wire.send(codec.encode(Nack(Ballot(2, 1))))
        frames = await node.owner.wait_for_events("peer frame")
        assert messages_of(frames[0]) == nacks(2)


@pytest.mark.parametrize("is_buffer_full", [False, True])
async def test_a_node_that_begins_an_incarnation_sends_earlier_replies_under_the_old_one(is_buffer_full):
    async with listening_node() as node:
        dialler = Dialler()
        wire = await dialler.dial(node)
        wire.send(codec.encode(Hello(PROTOCOL_VERSION, Role.OPERATOR, 0, 0, "operator")))
        await until(lambda: dialler.frames)
        wire.send(codec.encode(Command(1, "accounts")))
        await node.owner.wait_for_events("operator frame")
        answering = node.owner.wires["operator"]
        if is_buffer_full:
            answering.pause_writing()
        answering.send(codec.encode(CommandReply(1, True, {})))
        node.owner.incarnation = 4
        node.server.set_incarnation(4)
        answering.resume_writing()
        await until(lambda: dialler.frames[-1][0] == 4)
        stamps = [(stamp, type(each)) for stamp, messages in dialler.frames for each in messages]
        assert stamps == [(3, Welcome), (3, CommandReply), (4, Welcome)]


async def test_close_sends_the_queued_messages_first() -> None:
    async with listening_node() as node:
        dialler, wire = await connect_as_peer(node)
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        wire.close(1000, "done")
        wire.close(1001, "again")
        frames = await node.owner.wait_for_events("peer frame")
        assert messages_of(frames[0]) == nacks(1)
        await until(lambda: bool(dialler.close_reasons))
        assert dialler.close_reasons == ["closed with 1000 done"]
        wire.send(codec.encode(Nack(Ballot(2, 1))))
        wire.flush()


async def test_connection_lost_without_a_close_frame_is_reported_once() -> None:
    async with listening_node() as node:
        dialler, wire = await connect_as_peer(node)
        node.server.peers[2][1].abort("gone")
        await until(lambda: bool(dialler.close_reasons))
        wire.close()
        await asyncio.sleep(0)
        assert len(dialler.close_reasons) == 1
        assert not wire.open


async def test_close_times_out_if_the_other_end_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire_module, "_CLOSE_TIMEOUT_S", 0.05)

    async def accept_and_ignore(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from websockets.server import ServerProtocol

        protocol = ServerProtocol()
        protocol.receive_data(await reader.read(10_000))
        protocol.send_response(protocol.accept(protocol.events_received()[0]))
        writer.write(b"".join(protocol.data_to_send()))
        await asyncio.sleep(10)

    server = await asyncio.start_server(accept_and_ignore, "127.0.0.1", 0)
    close_reasons: list[str] = []
    port = server.sockets[0].getsockname()[1]
    wire = await dial("127.0.0.1", port, SECRET, print, close_reasons.append)
    wire.close()
    await until(lambda: bool(close_reasons))
    server.close()


async def test_disallowed_message_type_closes_a_dialled_connection() -> None:
    async with listening_node() as node:
        dialler, wire = await connect_as_peer(node)
        wire.allowed = frozenset((Welcome,))
        node.server.peers[2][1].send(codec.encode(WhoLeads()))
        await until(lambda: bool(dialler.close_reasons))
        assert dialler.close_reasons == [
            "closed with 4400 a message that the role of this connection does not allow"
        ]


async def test_wrong_secret_and_closed_port_raise_different_errors() -> None:
    async with listening_node() as node:
        with pytest.raises(DialError, match="refused with status 401: the secret is wrong"):
            await dial("127.0.0.1", node.port, "wrong", print, print)
        port = node.port
        await node.server.stop()
        with pytest.raises(OSError, match="Connect call failed"):
            await dial("127.0.0.1", port, SECRET, print, print)


async def test_dialling_a_server_that_does_not_speak_http_fails() -> None:
    async def fake_mail_server(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"220 mail.example ready\r\n")
        writer.close()

    server = await asyncio.start_server(fake_mail_server, "127.0.0.1", 0)
    with pytest.raises(DialError, match="did not receive a valid HTTP response"):
        await dial("127.0.0.1", server.sockets[0].getsockname()[1], SECRET, print, print)
    server.close()


async def test_cancelled_dial_closes_its_connection() -> None:
    connection_closed = asyncio.Event()

    async def never_answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.read(1_000):
            pass
        connection_closed.set()
        writer.close()

    server = await asyncio.start_server(never_answer, "127.0.0.1", 0)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await dial("127.0.0.1", server.sockets[0].getsockname()[1], SECRET, print, print)
    async with asyncio.timeout(10):
        await connection_closed.wait()
    server.close()


async def test_idle_messages_wait_for_the_next_message_or_process_idle() -> None:
    """An idle message is sent in a pong frame. The receiver buffers it and processes it later."""
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        wire.takes_pongs = True
        receiving_wire = node.server.peers[2][1]
        first_nack, second_nack, third_nack = map(codec.encode, nacks(1, 2, 3))
        wire.send_idle(first_nack)
        await until(lambda: receiving_wire._idle_messages)
        assert not node.owner.events_of("peer frame")
        assert receiving_wire.process_idle() and not receiving_wire.process_idle()
        wire.send_idle(second_nack)
        wire.send(third_nack)
        frames = await node.owner.wait_for_events("peer frame", 3)
        assert [messages_of(frame) for frame in frames] == [nacks(1), nacks(2), nacks(3)]
        assert wire.sent == receiving_wire.received == 4  # the Hello and three Nacks


async def test_idle_message_is_sent_normally_if_it_is_long_or_others_are_queued() -> None:
    async with listening_node() as node:
        _, wire = await connect_as_peer(node)
        wire.takes_pongs = True
        wire.send(codec.encode(Nack(Ballot(1, 1))))
        wire.send_idle(codec.encode(Nack(Ballot(2, 1))))
        (frame,) = await node.owner.wait_for_events("peer frame")
        assert messages_of(frame) == nacks(1, 2)
        long_message = Accept(Ballot(1, 2), 1, 0, bytes(200))
        wire.send_idle(codec.encode(long_message))
        frames = await node.owner.wait_for_events("peer frame", 2)
        assert messages_of(frames[1]) == [long_message]
