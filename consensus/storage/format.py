"""The binary format of journal segments, without file access: the worker and the simulator share it.

A segment is a header and records, in a file that was filled with zeros when it was created::

    header   64 bytes: magic, version, node, incarnation, number, nonce, CRC-32C of these
    record   u32: length of type and payload (20 bits), check of that length (12 bits)
             u32: CRC-32C over length, type, payload and padding
             u8 : type, the record's number in consensus.protocol.messages.records
             payload (msgspec), zeros up to a multiple of 8

All integers are little-endian. Both checks are seeded with the CRC of the segment's header, so that bytes of
another segment, even of one with the same number, are never read as a record.

Recovery must distinguish a torn tail (the last write did not finish) from damage. It relies on two facts: the
disk writes each sector of 512 bytes completely or not at all, in any order; and one write is in progress at a
time. So wherever the last write missed a sector, its part of that sector is still zero. Records start at
multiples of 8, so a record's first eight bytes never span two sectors. After a torn write, these bytes are
either intact, so that the length passes its check, or they and the rest of their sector are zero. Anything
else is damage.
"""

from __future__ import annotations

from enum import StrEnum
from struct import Struct as Packing
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c

from consensus.protocol.messages.records import (
    AcceptedValue,
    ChosenValue,
    LearnerMark,
    MemberLife,
    Promised,
    Record,
    SegmentHead,
    Watermark,
)
from consensus.protocol.types import NodeId, Slot

MAGIC: Final = b"PBJRNL\r\n"
VERSION: Final = 1
HEADER_BYTES: Final = 64
SECTOR_BYTES: Final = 512
RECORD_BYTES_MAX: Final = (1 << 20) - 1
"""Maximum size of a record's type and payload. Values arrive in frames, which are far smaller."""
COMMIT_BYTES_MAX: Final = 4 << 20
"""Maximum size of a write between syncs, which bounds the data that can follow a torn record."""

_HEADER: Final = Packing("<8sIIQQQ")
_U32: Final = Packing("<I")
_RECORD_PREFIX: Final = Packing("<II")
"""The first eight bytes of a record: its length with the length's check, and its CRC."""
_ALIGN: Final = 8
_LENGTH_BITS: Final = 20
_CHECK_MASK: Final = 0xFFF
_TYPES: Final[dict[type[Record], bytes]] = {
    SegmentHead: b"\x01",
    Promised: b"\x02",
    AcceptedValue: b"\x03",
    ChosenValue: b"\x04",
    Watermark: b"\x05",
    LearnerMark: b"\x06",
    MemberLife: b"\x07",
}
_PADDING: Final = tuple(bytes(size) for size in range(_ALIGN))
_NOT_TORN: Final = -1
"""The ``span`` of a :class:`_Stop` whose error cannot come from a torn write."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Record).decode


class SegmentId(NamedTuple):
    """The identity of a segment. ``nonce`` differs between two files with the same number."""

    node: NodeId
    incarnation: int
    number: int
    nonce: int


class Verdict(StrEnum):
    """The state of a segment's end."""

    CLEAN = "clean"
    TORN = "torn"
    """The last write did not finish. No message that depends on it was sent, so the tail may be cut off."""
    DAMAGED = "damaged"
    """Synced data is missing."""


class Scan(NamedTuple):
    """The result of :func:`scan_segment`: the records before ``end``, and the reason for the end."""

    verdict: Verdict
    records: list[Record]
    end: int
    reason: str = ""
    identity: SegmentId | None = None


def encode_header(identity: SegmentId) -> bytes:
    """The first :data:`HEADER_BYTES` of a segment."""
    fields = _HEADER.pack(
        MAGIC, VERSION, identity.node, identity.incarnation, identity.number, identity.nonce
    )
    return (fields + _U32.pack(crc32c(fields))).ljust(HEADER_BYTES, b"\0")


def seed_of(header: bytes) -> int:
    """The seed for the checks of a segment's records: the CRC of its identity.

    The header's own CRC is excluded: the CRC of data followed by its CRC is a constant.
    """
    return int(crc32c(header[: _HEADER.size]))


def encode_record(record: Record, seed: int) -> bytes:
    """The bytes of a record in the segment with ``seed``. The length is a multiple of 8."""
    body = _TYPES[type(record)] + _encode(record)
    length = len(body)
    assert length <= RECORD_BYTES_MAX, f"a record of {length} bytes is over the limit of {RECORD_BYTES_MAX}"
    length_crc = crc32c(_U32.pack(length), seed)
    body += _PADDING[-length % _ALIGN]
    length_word = length | (length_crc & _CHECK_MASK) << _LENGTH_BITS
    return _RECORD_PREFIX.pack(length_word, crc32c(body, length_crc)) + body


def slot_of(record: Record) -> Slot:
    """The slot whose value a record contains; 0 for a record without a value."""
    return record.slot if isinstance(record, (AcceptedValue, ChosenValue)) else 0


def scan_segment(data: bytes) -> Scan:
    """Read a whole segment. It never raises, whatever ``data`` contains.

    The caller may cut off a torn tail only in the last segment; elsewhere it is damage.
    """
    identity = _read_header(data)
    if isinstance(identity, str):
        return Scan(Verdict.DAMAGED, [], 0, identity)
    seed = seed_of(data[:HEADER_BYTES])
    records: list[Record] = []
    offset = HEADER_BYTES
    while True:
        result = _read_record(data, offset, seed)
        if isinstance(result, _Stop):
            verdict, reason = _classify_stop(data, offset, result)
            return Scan(verdict, records, offset, reason and f"{reason} at byte {offset}", identity)
        record, offset = result
        records.append(record)


def _read_header(data: bytes) -> SegmentId | str:
    """The header's content, or the reason why it is invalid."""
    if len(data) < HEADER_BYTES:
        return "the file ends inside its header"
    magic, version, *fields = _HEADER.unpack_from(data)
    if magic != MAGIC:
        return "not a journal segment"
    if version != VERSION:
        return f"segment format {version} is not supported, only {VERSION}"
    stored_crc = _U32.unpack_from(data, _HEADER.size)[0]
    padding = data[_HEADER.size + _U32.size : HEADER_BYTES]
    if stored_crc != crc32c(data[: _HEADER.size]) or any(padding):
        return "the header's checksum is wrong"
    return SegmentId(*fields)


class _Stop(NamedTuple):
    """The reason why no record was read. ``reason`` is empty if the bytes at that offset are zero."""

    span: int
    """The record's size according to its length field. It is 0 if there is no length field, and
    ``_NOT_TORN`` if the error cannot come from a torn write.
    """
    reason: str


def _read_record(data: bytes, offset: int, seed: int) -> tuple[Record, int] | _Stop:
    """The record at ``offset`` and the offset of the next one, or the reason why there is none."""
    if len(data) - offset < _RECORD_PREFIX.size:
        return _Stop(0, "the file ends inside a record" if any(data[offset:]) else "")
    length_word, crc = _RECORD_PREFIX.unpack_from(data, offset)
    if length_word == 0:
        return _Stop(0, "")
    length = length_word & RECORD_BYTES_MAX
    length_crc = crc32c(_U32.pack(length), seed)
    if not length or (length_word >> _LENGTH_BITS) != (length_crc & _CHECK_MASK):
        return _Stop(_NOT_TORN, "a record's length is wrong")
    span = _RECORD_PREFIX.size + length + (-length % _ALIGN)  # the last term is the padding
    body = data[offset + _RECORD_PREFIX.size : offset + span]
    if len(body) + _RECORD_PREFIX.size < span:
        return _Stop(span, "the file ends inside a record")
    if crc32c(body, length_crc) != crc:
        return _Stop(span, "a record's checksum is wrong")
    try:
        record = _decode(body[1:length])
    except (msgspec.DecodeError, RecursionError, OverflowError) as error:
        return _Stop(_NOT_TORN, f"a record cannot be decoded ({error})")
    if _TYPES[type(record)] != body[:1]:
        return _Stop(_NOT_TORN, "a record's type is wrong")
    return record, offset + span


def _classify_stop(data: bytes, offset: int, stop: _Stop) -> tuple[Verdict, str]:
    """Decide whether a scan has stopped at ``offset`` because of the end, a torn write or damage."""
    if stop.span == _NOT_TORN:
        return Verdict.DAMAGED, stop.reason
    if data[offset:] == bytes(len(data) - offset):
        return Verdict.CLEAN, ""
    end = _content_end(data)
    if end > offset + COMMIT_BYTES_MAX:
        return Verdict.DAMAGED, stop.reason or "records are missing"
    if offset + max(stop.span, _RECORD_PREFIX.size) > len(data):
        return Verdict.TORN, stop.reason
    # The write was torn if one of the record's sectors was never written, and so is still zero.
    first_sector = offset - offset % SECTOR_BYTES
    for sector in range(first_sector, offset + max(stop.span, 1), SECTOR_BYTES):
        if not any(data[max(offset, sector) : sector + SECTOR_BYTES]):
            return Verdict.TORN, stop.reason or "records are missing"
    return Verdict.DAMAGED, stop.reason or "records are missing"


def _content_end(data: bytes) -> int:
    """The offset from which ``data`` is zero."""
    return len(data.rstrip(b"\0"))
