"""Encodes and decodes frames and batches. Invalid input always raises :class:`CodecError`.

A frame is one binary websocket message: ``[incarnation, [message, …], lamport]``. ``incarnation`` increases
with each reset of the bank. ``lamport`` is the sender's logical clock (Lamport 1978); senders without one
leave it out. A batch is the value of one log slot. Each message is encoded only once, even if it goes to
several peers or waits for a sync; frames concatenate the encoded bytes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import ClientReply, ClientRequest
from consensus.protocol.messages.control import ControlMessage
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.paxos import PaxosMessage
from consensus.protocol.messages.txn import TxnMessage

FRAME_BYTES_MAX = 1 << 18
"""A longer frame is refused without decoding. Senders split data at ``CHUNK_BYTES`` where they can."""
CHUNK_BYTES = 1 << 16
LAMPORT_MAX = 1 << 53
"""Upper limit of Lamport clocks. JavaScript represents integers exactly up to here; no node gets this far."""
MESSAGES_MAX = 16_384
"""Maximum messages in one frame."""

AnyMessage = PaxosMessage | TxnMessage | MigrationMessage | ClientRequest | ClientReply | ControlMessage

_encoder = msgspec.msgpack.Encoder()


class _Frame(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    incarnation: int
    messages: list[AnyMessage]
    lamport: int = 0


_frame_decoder = msgspec.msgpack.Decoder(_Frame)
_batch_decoder = msgspec.msgpack.Decoder(Batch)
_UNDECODABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError, OverflowError)
"""Exceptions of the decoders. Invalid UTF-8 does not raise :class:`msgspec.DecodeError`."""


class CodecError(ValueError):
    """The bytes are not a frame or batch of a known version."""


def encode(message: Message) -> bytes:
    """Encode one message (or any plain value) on its own."""
    return _encoder.encode(message)


def frame(incarnation: int, encoded: Iterable[bytes], count: int, lamport: int = 0) -> bytes:
    """Join ``count`` encoded messages into a frame.

    ``lamport`` is the sender's clock, or 0 if it has none.
    """
    # MessagePack: 0x92 and 0x93 start arrays of two and three items, 0xdd one with a 32-bit length.
    header = (b"\x93" if lamport else b"\x92") + _encoder.encode(incarnation)
    messages = b"\xdd" + count.to_bytes(4, "big") + b"".join(encoded)
    if lamport:
        return header + messages + _encoder.encode(lamport)
    return header + messages


def decode_frame(data: bytes) -> tuple[int, list[AnyMessage]]:
    """Return (incarnation, messages).

    Raises:
        CodecError: the frame is malformed or too large, or has a message of an unknown type.
    """
    return decode_stamped(data)[:2]


def decode_stamped(data: bytes) -> tuple[int, list[AnyMessage], int]:
    """Return (incarnation, messages, lamport).

    Raises:
        CodecError: the frame is malformed or too large, or has a message of an unknown type.
    """
    if len(data) > FRAME_BYTES_MAX:
        raise CodecError(f"frame of {len(data)} bytes is over the limit of {FRAME_BYTES_MAX}")
    try:
        decoded = _frame_decoder.decode(data)
    except _UNDECODABLE as error:
        raise CodecError(f"not a frame: {error}") from error
    incarnation, messages, lamport = decoded.incarnation, decoded.messages, decoded.lamport
    if incarnation < 0 or not 0 <= lamport < LAMPORT_MAX or len(messages) > MESSAGES_MAX:
        raise CodecError(f"frame with incarnation {incarnation}, {len(messages)} messages, clock {lamport}")
    return incarnation, messages, lamport


def encode_batch(batch: Batch) -> bytes:
    """Encode a slot's value. Later leaders propose the same bytes without encoding again."""
    return _encoder.encode(batch)


def decode_batch(value: bytes) -> Batch:
    """Inverse of :func:`encode_batch`.

    Raises:
        CodecError: the value is not a batch, or has an entry of an unknown type.
    """
    try:
        return _batch_decoder.decode(value)
    except _UNDECODABLE as error:
        raise CodecError(f"not a batch: {error}") from error


def to_plain(message: Message) -> Any:
    """A message as JSON-like data, for logs and pages."""
    return msgspec.to_builtins(message)
