"""Our websocket framing agrees with the ``websockets`` library, however the byte stream is split up."""

import asyncio
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.protocol import State
from websockets.server import ServerProtocol
from websockets.uri import parse_uri

from consensus.net import framing
from consensus.net.framing import INCOMPLETE, INVALID, Masker, binary_header, find_frame, unmask
from consensus.net.wire import Wire
from consensus.protocol import codec
from consensus.protocol.codec import FRAME_BYTES_MAX
from consensus.protocol.messages.paxos import Accept, Nack
from consensus.protocol.types import Ballot


@given(st.binary(max_size=70_000), st.booleans(), st.binary(max_size=9), st.binary(max_size=9))
def test_frames_built_by_the_library_are_parsed(
    payload: bytes, is_masked: bool, prefix: bytes, suffix: bytes
) -> None:
    frame = Frame(Opcode.BINARY, payload).serialize(mask=is_masked)
    data = prefix + frame + suffix
    first_byte, start, end = find_frame(data, len(prefix), is_masked, FRAME_BYTES_MAX)
    assert (first_byte, end) == (framing.BINARY, len(prefix) + len(frame))
    assert (unmask(data, start, end) if is_masked else data[start:end]) == payload
    assert find_frame(data, len(prefix), not is_masked, FRAME_BYTES_MAX) is INVALID
    for size in (0, 1, 3, 9, len(frame) - 1):
        if size < len(frame):
            assert find_frame(prefix + frame[:size], len(prefix), is_masked, FRAME_BYTES_MAX) is INCOMPLETE


@pytest.mark.parametrize("size", [0, 125, 126, 65_535, 65_536, 200_000])
def test_our_frames_are_parsed_by_the_library(size: int) -> None:
    payload = bytes(index % 251 for index in range(size))
    server = ServerProtocol(state=State.OPEN, max_size=FRAME_BYTES_MAX)
    masker = Masker()
    server.receive_data(masker.frame(payload) + masker.frame(b"x"))
    frames = server.events_received()
    assert [bytes(frame.data) for frame in frames if isinstance(frame, Frame)] == [payload, b"x"]
    client = ClientProtocol(parse_uri("ws://x/"), state=State.OPEN, max_size=FRAME_BYTES_MAX)
    client.receive_data(binary_header(size) + payload)
    (frame,) = client.events_received()
    assert isinstance(frame, Frame)
    assert bytes(frame.data) == payload


def test_mask_keys_do_not_repeat() -> None:
    masker = Masker()
    keys = {masker.frame(b"")[2:] for _ in range(3_000)}  # the key follows a two-byte header
    assert len(keys) > 2_990


def test_oversized_frame_is_invalid_from_its_header_alone() -> None:
    data = Frame(Opcode.BINARY, bytes(FRAME_BYTES_MAX + 1)).serialize(mask=False)
    assert find_frame(data[:10], 0, False, FRAME_BYTES_MAX) is INVALID


class Sink:
    """A fake transport that stores the bytes written to it."""

    def __init__(self) -> None:
        self.written = b""
        self.closed = False

    def write(self, data: bytes) -> None:
        self.written += data

    def close(self) -> None:
        self.closed = True

    abort = close

    def set_write_buffer_limits(self, high: int) -> None: ...

    def get_extra_info(self, name: str) -> Any:
        return None


def start_handshake() -> tuple[ClientProtocol, bytes]:
    """A new websocket client, and the bytes of its HTTP upgrade request."""
    client = ClientProtocol(parse_uri("ws://x/"))
    client.send_request(client.connect())
    return client, b"".join(client.data_to_send())


NACKS = [Nack(Ballot(number, 1)) for number in range(6)]
LARGE_ACCEPT = Accept(Ballot(1, 1), 7, 6, bytes(70_000))


@given(st.lists(st.integers(1, 40_000), max_size=30), st.booleans())
def test_any_split_of_the_stream_gives_the_same_messages(
    chunk_sizes: list[int], is_request_in_one_piece: bool
) -> None:
    """The stream has binary frames, a ping, fragments around another ping, a 70 KB frame and a close."""
    client, request = start_handshake()

    def encode_frame(*messages: Any) -> bytes:
        return codec.frame(3, [codec.encode(message) for message in messages], len(messages))

    def take_client_output() -> bytes:
        return b"".join(client.data_to_send())

    async def run() -> None:
        received_messages: list[Any] = []
        server = ServerProtocol(max_size=FRAME_BYTES_MAX)
        wire = Wire(
            server,
            lambda incarnation, messages: received_messages.extend(messages),
            lambda reason: None,
            on_request=lambda _, upgrade_request: server.accept(upgrade_request),
        )
        sink = Sink()
        wire.connection_made(sink)  # type: ignore[arg-type]
        split_at = request.index(b"\r\n") + 1
        for part in (request,) if is_request_in_one_piece else (request[:split_at], request[split_at:]):
            wire.data_received(part)
        client.receive_data(sink.written)
        client.send_binary(encode_frame(NACKS[0], NACKS[1]))
        client.send_ping(b"?")
        fragmented = encode_frame(NACKS[2])
        client.send_binary(fragmented[:5], fin=False)
        client.send_ping(b"!")
        client.send_continuation(fragmented[5:], fin=True)
        client.send_binary(encode_frame(LARGE_ACCEPT))
        client.send_binary(encode_frame(NACKS[3]))
        client.send_close(1000)
        stream = take_client_output()
        for chunk_size in chunk_sizes:
            wire.data_received(stream[:chunk_size])
            stream = stream[chunk_size:]
            if not stream:
                break
        if stream:
            wire.data_received(stream)
        assert received_messages == [*NACKS[:3], LARGE_ACCEPT, NACKS[3]]
        assert wire.close_code == 1000
        assert sink.closed
        http_response_end = sink.written.index(b"\r\n\r\n") + 4
        client.receive_data(sink.written[http_response_end:])
        opcodes = [event.opcode for event in client.events_received() if isinstance(event, Frame)]
        assert opcodes == [Opcode.PONG, Opcode.PONG, Opcode.CLOSE]

    asyncio.run(run())


@given(st.binary(max_size=400), st.integers(1, 100))
def test_arbitrary_bytes_after_the_handshake_raise_no_exception(noise: bytes, chunk_size: int) -> None:
    _, request = start_handshake()

    async def run() -> None:
        server = ServerProtocol(max_size=FRAME_BYTES_MAX)
        wire = Wire(
            server,
            lambda *_: None,
            lambda _: None,
            on_request=lambda _, upgrade_request: server.accept(upgrade_request),
        )
        sink = Sink()
        wire.connection_made(sink)  # type: ignore[arg-type]
        wire.data_received(request)
        for start in range(0, len(noise), chunk_size):
            wire.data_received(noise[start : start + chunk_size])

    asyncio.run(run())
