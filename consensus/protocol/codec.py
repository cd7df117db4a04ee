"""Encodes and decodes frames and batches. Invalid input always raises :class:`CodecError`.

A *frame* is one binary websocket message: ``[incarnation, [message, …], lamport]``. ``lamport`` is the
sender's logical clock; a sender that has none leaves it out.

Each message is encoded only once, even if it is sent to several peers or has to wait for a disk sync. Frames
are built by concatenating the encoded messages.
"""

from collections.abc import Iterable

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.births import BirthsMessage
from consensus.protocol.messages.client import ClientReply, ClientRequest
from consensus.protocol.messages.control import ControlMessage
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.paxos import PaxosMessage
from consensus.protocol.messages.txn import TxnMessage

FRAME_BYTES_MAX = 1 << 18
"""A longer frame is refused without decoding."""
CHUNK_BYTES = 1 << 16
"""Where they can, senders split large data into pieces of this size."""
LAMPORT_MAX = 1 << 53
"""Upper limit of Lamport clocks. Larger integers are inexact in JavaScript. No node gets this far."""
MESSAGES_MAX = 16_384

type AnyMessage = (
    PaxosMessage
    | TxnMessage
    | MigrationMessage
    | BirthsMessage
    | ClientRequest
    | ClientReply
    | ControlMessage
)

_encoder = msgspec.msgpack.Encoder()


class _Frame(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    incarnation: int
    messages: list[AnyMessage]
    lamport: int = 0


_frame_decoder = msgspec.msgpack.Decoder(_Frame)
_batch_decoder = msgspec.msgpack.Decoder(Batch)
_DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError, OverflowError)
"""What the decoders can raise. :class:`msgspec.DecodeError` alone misses some cases, such as bad UTF-8."""


class CodecError(ValueError):
    """The bytes are not a frame or batch of a known version."""


def encode(message: Message) -> bytes:
    """Encode one message (or any plain value) on its own."""
    return _encoder.encode(message)


def frame(incarnation: int, encoded: Iterable[bytes], count: int, lamport: int = 0) -> bytes:
    """Join ``count`` encoded messages into a frame."""
    # In MessagePack, 0x92 starts an array of two items, and 0x93 an array of three.
    # 0xdd starts an array whose length follows in 32 bits.
    header = (b"\x93" if lamport else b"\x92") + _encoder.encode(incarnation)
    message_array = b"\xdd" + count.to_bytes(4, "big") + b"".join(encoded)
    if lamport:
        return header + message_array + _encoder.encode(lamport)
    return header + message_array


def decode_frame(data: bytes) -> tuple[int, list[AnyMessage]]:
    """Decode a frame and return (incarnation, messages)."""
    return decode_stamped(data)[:2]


def decode_stamped(data: bytes) -> tuple[int, list[AnyMessage], int]:
    """Decode a frame with its Lamport timestamp, and return (incarnation, messages, lamport)."""
    if len(data) > FRAME_BYTES_MAX:
        raise CodecError(f"frame of {len(data)} bytes is over the limit of {FRAME_BYTES_MAX}")
    try:
        decoded_frame = _frame_decoder.decode(data)
    except _DECODE_ERRORS as error:
        raise CodecError(f"not a frame: {error}") from error
    incarnation, messages, lamport = decoded_frame.incarnation, decoded_frame.messages, decoded_frame.lamport
    if incarnation < 0 or not 0 <= lamport < LAMPORT_MAX or len(messages) > MESSAGES_MAX:
        raise CodecError(f"frame with incarnation {incarnation}, {len(messages)} messages, clock {lamport}")
    return incarnation, messages, lamport


def encode_batch(batch: Batch) -> bytes:
    """Encode a slot's value. Later leaders propose the same bytes without encoding again."""
    return _encoder.encode(batch)


def decode_batch(value: bytes) -> Batch:
    try:
        return _batch_decoder.decode(value)
    except _DECODE_ERRORS as error:
        raise CodecError(f"not a batch: {error}") from error
