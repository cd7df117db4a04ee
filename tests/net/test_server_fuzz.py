"""Fuzzes a node's server with connections that send arbitrary data in any order.

The server must answer or close each connection. It must never raise an exception, and must keep no state for
a connection that is gone.
"""

import asyncio
from typing import Any, get_args

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.uri import parse_uri

from consensus.net.wire import Wire
from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import ClientRequest, WhoLeads
from consensus.protocol.messages.control import PROTOCOL_VERSION, Command, Role
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.paxos import Heartbeat, Nack, PaxosMessage
from consensus.protocol.messages.txn import TxAck, TxnMessage
from consensus.protocol.types import Ballot
from tests.net.nodes import SECRET, StubNode
from tests.net.test_framing import Sink

ANY_VALUE = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False)
    | st.text(max_size=60)
    | st.binary(max_size=20),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=2),
    max_leaves=5,
)
MESSAGES: list[Message] = [
    WhoLeads(),
    Command(7, "status"),
    Nack(Ballot(2, 2)),
    Heartbeat(Ballot(1, 2), 1, 0, 0, 0),
    TxAck(10, []),
]
HELLO_TAG = 120
# The fields of a hello: tag, version, role, node, incarnation, name.
FUZZED_HELLO = st.tuples(
    st.just(HELLO_TAG),
    st.just(PROTOCOL_VERSION) | st.just(PROTOCOL_VERSION) | ANY_VALUE,
    st.sampled_from(list(Role)) | ANY_VALUE | st.text("é€😀", min_size=70, max_size=100),
    st.integers(0, 5) | ANY_VALUE,
    st.integers(0, 9) | ANY_VALUE,
    st.text(max_size=5) | ANY_VALUE,
)
VALID_HELLO = st.tuples(
    st.just(HELLO_TAG),
    st.just(PROTOCOL_VERSION),
    st.sampled_from(list(Role)),
    st.integers(2, 4),
    st.just(3),
    st.just("x"),
)
INCARNATION = st.integers(0, 2**63) | st.just(3)


@st.composite
def payloads(draw: st.DrawFn) -> bytes:
    """The payload of a websocket frame: a codec frame (intact, truncated or with a flipped bit), or noise."""
    message_lists = st.lists(
        VALID_HELLO.map(msgspec.msgpack.encode)
        | FUZZED_HELLO.map(msgspec.msgpack.encode)
        | st.sampled_from(MESSAGES).map(codec.encode)
        | ANY_VALUE.map(msgspec.msgpack.encode),
        min_size=1,
        max_size=draw(st.sampled_from((1, 1, 1, 3))),
    )
    encoded_messages = draw(message_lists)
    frame = bytearray(codec.frame(draw(INCARNATION), encoded_messages, len(encoded_messages)))
    match draw(st.integers(0, 7)):
        case 0:
            return bytes(frame[: draw(st.integers(0, len(frame)))])
        case 1:
            frame[draw(st.integers(0, len(frame) - 1))] ^= 1 << draw(st.integers(0, 7))
        case 2:
            return draw(st.binary(max_size=60))
    return bytes(frame)


@st.composite
def stream_pieces(draw: st.DrawFn) -> bytes:
    """A piece of a client's byte stream: often a valid websocket frame, otherwise a faulty or unusual one."""
    payload = draw(payloads())
    match draw(st.integers(0, 11)):
        case 0:
            return draw(st.binary(max_size=40))
        case 1:
            return Frame(Opcode.BINARY, payload).serialize(mask=False)
        case 2:
            return Frame(draw(st.sampled_from(list(Opcode))), payload[:125]).serialize(mask=True)
        case 3:
            return Frame(Opcode.BINARY, payload, fin=False).serialize(mask=True)
        case 4:
            return Frame(Opcode.CONT, payload, fin=draw(st.booleans())).serialize(mask=True)
        case 5:
            excessive_length = codec.FRAME_BYTES_MAX + draw(st.integers(1, 2**40))
            # The header of a masked binary frame with a 64-bit length, followed by the mask key.
            return b"\x82\xff" + excessive_length.to_bytes(8, "big") + b"mask" + payload
        case 6:
            return Frame(Opcode.CLOSE, draw(st.binary(max_size=9))).serialize(mask=True)
    return Frame(Opcode.BINARY, payload).serialize(mask=True)


def upgrade_request(secret: str) -> bytes:
    client = ClientProtocol(parse_uri("ws://x/"))
    request = client.connect()
    request.headers["Authorization"] = f"Bearer {secret}"
    client.send_request(request)
    return b"".join(client.data_to_send())


VALID_REQUEST, WRONG_SECRET_REQUEST = upgrade_request(SECRET), upgrade_request("another")
OPENING_BYTES = st.sampled_from(
    (VALID_REQUEST,) * 8
    + (WRONG_SECRET_REQUEST, VALID_REQUEST[:40], b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01")
)
# An action is either (connection index, bytes to feed, chunk size) or the name of a step in run_actions().
ACTIONS = st.lists(
    st.tuples(st.integers(0, 2), stream_pieces(), st.sampled_from((1, 7, 10_000)))
    | st.sampled_from(("silent", "resume", "stamp", "alive", "late", "turn", "stop")),
    max_size=14,
)
ALLOWED_TYPES_BY_EVENT_KIND: dict[str, frozenset[type]] = {
    "client frame": frozenset(get_args(ClientRequest)),
    "operator frame": frozenset((Command,)),
    "peer frame": frozenset((*get_args(PaxosMessage), *get_args(TxnMessage), *get_args(MigrationMessage))),
}


class Connection:
    """A connection to the server over a fake transport. It feeds bytes in until the transport is closed."""

    def __init__(self, wire: Wire) -> None:
        self.wire = wire
        self.sink = Sink()
        wire.connection_made(self.sink)  # type: ignore[arg-type]

    def feed(self, data: bytes, chunk_size: int) -> None:
        for start in range(0, len(data), chunk_size):
            if self.sink.closed:
                return
            self.wire.data_received(data[start : start + chunk_size])


async def run_actions(openings: list[bytes], actions: list[Any]) -> StubNode:
    """Open a connection with each of ``openings``, perform ``actions``, then drop all connections."""
    loop_errors: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: loop_errors.append(context))
    node = StubNode()
    server = node.server
    connections = [Connection(server._new_connection()) for _ in openings]
    for connection, opening in zip(connections, openings, strict=True):
        connection.feed(opening, len(opening))
    for action in actions:
        match action:
            case (connection_index, data, chunk_size):
                connections[connection_index].feed(data, chunk_size)
            case "silent":  # the node simulates a disconnection
                server.silent = True
            case "resume":
                server.resume()
            case "stamp":  # the bank is reset, which starts a new incarnation
                node.owner.incarnation += 1
                server.set_incarnation(node.owner.incarnation)
            case "alive":
                server.check_alive()
            case "late":  # all pending hellos time out
                for wire, timer in list(server._hello_timers.items()):
                    timer.cancel()
                    server._on_hello_timeout(wire)
            case "turn":  # the event loop runs once
                await asyncio.sleep(0)
            case "stop":
                await server.stop()
    await asyncio.sleep(0)
    for connection in connections:
        connection.wire.connection_lost(None)
    await asyncio.sleep(0)
    assert loop_errors == []
    return node


@pytest.mark.long
@pytest.mark.parametrize("examples", [40, pytest.param(400, marks=pytest.mark.deep)])
def test_arbitrary_input_causes_no_exception_and_no_leak(examples: int) -> None:
    openings = st.lists(OPENING_BYTES, min_size=3, max_size=3)
    check = given(openings=openings, actions=ACTIONS)(check_no_exception_and_no_leak)
    settings(max_examples=examples)(check)()


def check_no_exception_and_no_leak(openings: list[bytes], actions: list[Any]) -> None:
    node = asyncio.run(run_actions(openings, actions))
    server = node.server
    assert (server._wires, server._hello_timers, server._unanswered_hellos, server.clients, server.peers) == (
        set(),
        {},
        {},
        {},
        {},
    )
    for kind, allowed_types in ALLOWED_TYPES_BY_EVENT_KIND.items():
        for event in node.owner.events_of(kind):
            messages = event[-1]
            assert allowed_types.issuperset(map(type, messages)), event
            if event[0] == "peer frame":
                sender = event[1]
                is_paxos_only = {type(message) for message in messages} <= set(get_args(PaxosMessage))
                # Node 4 is in another cluster, so it may not send Paxos messages.
                assert sender in ((2, 3) if is_paxos_only else (2, 3, 4)), event
    # Every client that sent a frame was reported as lost. event[1] is the number of its connection.
    clients_with_frames = {event[1] for event in node.owner.events_of("client frame")}
    assert clients_with_frames <= {event[1] for event in node.owner.events_of("client lost")}
