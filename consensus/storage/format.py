"""The binary format of the journal's segment files.

This module does not access files, so that both real nodes and the simulator can use it.

A segment file is filled with zeros when it is created. It holds a header, followed by records::

    header   64 bytes: magic, version, node, incarnation, segment number, nonce, CRC-32C of these fields
    record   u32: length of type and payload (20 bits), checksum of that length (12 bits)
             u32: CRC-32C over length, type, payload and padding; inverted if the record is marked
             u8 : type, the number of the record's class in consensus.protocol.messages.records
             payload (msgspec), padded with zeros so that the record's size is a multiple of 8

All integers are little-endian. Both checksums of a record are seeded with the CRC of the segment's header.
So bytes from another segment are never read as a record, even if that segment had the same number.

Recovery must distinguish a torn tail from damage. It relies on three facts:

* Only one write is in progress at a time.
* The disk writes each sector of 512 bytes completely or not at all, though in any order. If the last write
  missed a sector, the bytes that it should have put there are still zero.
* Records start at multiples of 8, so the first eight bytes of a record never span two sectors.

After a torn write, the first eight bytes of a record are therefore in one of two states. Either they are
intact, and the length matches its checksum. Or they are zero, and so is the rest of their sector. Anything
else is damage.

A record is *marked* if all bytes before it were synced before it was written: it is the first of its write.
So a marked record behind a hole proves that the hole is damage too. Format 1 has no marks.
"""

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
VERSION: Final = 2
HEADER_BYTES: Final = 64
SECTOR_BYTES: Final = 512
RECORD_BYTES_MAX: Final = (1 << 20) - 1
"""Maximum size of a record's type and payload. Values arrive in network frames, which are far smaller."""
COMMIT_BYTES_MAX: Final = 4 << 20
"""Maximum number of bytes written between two syncs. No more than this can follow a torn record."""

_HEADER: Final = Packing("<8sIIQQQ")
_U32: Final = Packing("<I")
_RECORD_PREFIX: Final = Packing("<II")
_HAS_SIZE: Final = 1 << 63
_MARK: Final = 0xFFFF_FFFF
_ALIGNMENT_BYTES: Final = 8
_LENGTH_BITS: Final = 20
_LENGTH_CHECKSUM_MASK: Final = 0xFFF
_TYPE_BYTE_BY_CLASS: Final[dict[type[Record], bytes]] = {
    SegmentHead: b"\x01",
    Promised: b"\x02",
    AcceptedValue: b"\x03",
    ChosenValue: b"\x04",
    Watermark: b"\x05",
    LearnerMark: b"\x06",
    MemberLife: b"\x07",
}
_PADDING_BY_SIZE: Final = tuple(bytes(size) for size in range(_ALIGNMENT_BYTES))
_NOT_TORN: Final = -1
"""Stands in for the size of an invalid record if a torn write cannot explain the error."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Record).decode


class SegmentId(NamedTuple):
    """The identity of a segment.

    ``nonce`` distinguishes two files that have the same segment ``number``. If its highest bit is set, the
    next 31 are the size at which the file was created. Releases up to 0.9 neither set nor read them.
    """

    node: NodeId
    incarnation: int
    number: int
    nonce: int

    @property
    def created_bytes(self) -> int:
        """The size at which the segment's file was created; 0 if it is not known."""
        return (self.nonce ^ _HAS_SIZE) >> 32 if self.nonce & _HAS_SIZE else 0


def sized_nonce(size: int, random_bits: int) -> int:
    return _HAS_SIZE | min(size, (1 << 31) - 1) << 32 | random_bits & 0xFFFF_FFFF


class Verdict(StrEnum):
    CLEAN = "clean"
    TORN = "torn"
    """The last write did not finish. No message that depends on it was sent, so the tail may be cut off."""
    DAMAGED = "damaged"
    """The segment has lost data that had been synced, so a crash during a write cannot explain the error."""


class Scan(NamedTuple):
    """The result of :func:`scan_segment`.

    ``records`` are the valid records, and ``end`` is the offset after the last of them. ``reason`` says what
    is wrong at that offset, if anything. ``identity`` is None if the header is invalid.
    """

    verdict: Verdict
    records: list[Record]
    end: int
    reason: str = ""
    identity: SegmentId | None = None


def encode_header(identity: SegmentId) -> bytes:
    fields = _HEADER.pack(
        MAGIC, VERSION, identity.node, identity.incarnation, identity.number, identity.nonce
    )
    return (fields + _U32.pack(crc32c(fields))).ljust(HEADER_BYTES, b"\0")


def seed_of(header: bytes) -> int:
    """The seed for the checksums of a segment's records: the CRC of the header's fields.

    The CRC that is stored in the header is left out. The CRC of any data followed by its own CRC is a
    constant, so including it would give every segment the same seed.
    """
    return int(crc32c(header[: _HEADER.size]))


def encode_record(record: Record, seed: int) -> bytes:
    """Encode a record for the segment whose seed is ``seed``. The result's size is a multiple of 8."""
    body = _TYPE_BYTE_BY_CLASS[type(record)] + _encode(record)
    length = len(body)
    assert length <= RECORD_BYTES_MAX, f"a record of {length} bytes is over the limit of {RECORD_BYTES_MAX}"
    length_crc = crc32c(_U32.pack(length), seed)
    body += _PADDING_BY_SIZE[-length % _ALIGNMENT_BYTES]
    length_word = length | ((length_crc & _LENGTH_CHECKSUM_MASK) << _LENGTH_BITS)
    return _RECORD_PREFIX.pack(length_word, crc32c(body, length_crc)) + body


def marked(records: bytes) -> bytes:
    """Flag the first of these encoded records as the start of a write, by inverting its checksum.

    The flag tells recovery that all bytes before that record had been synced.
    """
    length_word, crc = _RECORD_PREFIX.unpack_from(records)
    return _RECORD_PREFIX.pack(length_word, crc ^ _MARK) + memoryview(records)[_RECORD_PREFIX.size :]


def slot_of(record: Record) -> Slot:
    return record.slot if isinstance(record, (AcceptedValue, ChosenValue)) else 0


def scan_segment(data: bytes) -> Scan:
    """Read a whole segment. It never raises, whatever ``data`` contains.

    The caller may cut off a torn tail only in the journal's last segment. In any other segment, it must
    treat a torn tail as damage.
    """
    identity = _read_header(data)
    if isinstance(identity, str):  # the reason why the header is invalid
        return Scan(Verdict.DAMAGED, records=[], end=0, reason=identity)
    seed = seed_of(data[:HEADER_BYTES])
    records: list[Record] = []
    offset = HEADER_BYTES
    while True:
        record_or_stop = _read_record(data, offset, seed)
        if isinstance(record_or_stop, _ScanStop):
            verdict, reason = _classify_stop(data, offset, record_or_stop)
            if verdict is Verdict.TORN and _has_mark_behind(data, offset, seed):
                verdict = Verdict.DAMAGED
            if len(data) < identity.created_bytes:  # that size was synced before the first record
                verdict, reason = Verdict.DAMAGED, "the file was cut short; its records end"
            located_reason = f"{reason} at byte {offset}" if reason else ""
            return Scan(verdict, records, offset, located_reason, identity)
        record, offset, _ = record_or_stop
        records.append(record)


def version_of(data: bytes) -> int:
    """The format of a segment; 0 if its header is damaged. Later formats keep the header's layout."""
    fields, crc = data[: _HEADER.size], data[_HEADER.size : _HEADER.size + _U32.size]
    return int(_HEADER.unpack(fields)[1]) if crc == _U32.pack(crc32c(fields)) else 0


def _read_header(data: bytes) -> SegmentId | str:
    """The header's content, or the reason why it is invalid."""
    if len(data) < HEADER_BYTES:
        return "the file ends inside its header"
    magic, version, *fields = _HEADER.unpack_from(data)
    if magic != MAGIC:
        return "not a journal segment"
    if not 1 <= version <= VERSION:
        return f"segment format {version} is not supported, only 1 to {VERSION}"
    stored_crc = _U32.unpack_from(data, _HEADER.size)[0]
    padding = data[_HEADER.size + _U32.size : HEADER_BYTES]
    if stored_crc != crc32c(data[: _HEADER.size]) or any(padding):
        return "the header's checksum is wrong"
    return SegmentId(*fields)


class _ScanStop(NamedTuple):
    """Why no record could be read at an offset. ``reason`` is empty if the bytes there are zero."""

    record_size: int
    """The size of the unreadable record, according to its length field.

    It is 0 if there is no length field, and ``_NOT_TORN`` if the error cannot come from a torn write.
    """
    reason: str


def _read_record(data: bytes, offset: int, seed: int) -> tuple[Record, int, bool] | _ScanStop:
    """The record at ``offset``, the offset of the next one and whether it is marked; or why there is none."""
    if len(data) - offset < _RECORD_PREFIX.size:
        return _ScanStop(0, "the file ends inside a record" if any(data[offset:]) else "")
    length_word, crc = _RECORD_PREFIX.unpack_from(data, offset)
    if length_word == 0:
        return _ScanStop(0, "")
    length = length_word & RECORD_BYTES_MAX  # the maximum is also the mask for the low 20 bits
    length_crc = crc32c(_U32.pack(length), seed)
    if not length or (length_word >> _LENGTH_BITS) != (length_crc & _LENGTH_CHECKSUM_MASK):
        return _ScanStop(_NOT_TORN, "a record's length is wrong")
    padding_size = -length % _ALIGNMENT_BYTES
    record_size = _RECORD_PREFIX.size + length + padding_size
    body = data[offset + _RECORD_PREFIX.size : offset + record_size]
    if len(body) + _RECORD_PREFIX.size < record_size:
        return _ScanStop(record_size, "the file ends inside a record")
    mark = crc32c(body, length_crc) ^ crc
    if mark not in (0, _MARK):
        return _ScanStop(record_size, "a record's checksum is wrong")
    try:
        record = _decode(body[1:length])  # the first byte is the type
    except (msgspec.DecodeError, RecursionError, OverflowError) as error:
        return _ScanStop(_NOT_TORN, f"a record cannot be decoded ({error})")
    if _TYPE_BYTE_BY_CLASS[type(record)] != body[:1]:
        return _ScanStop(_NOT_TORN, "a record's type is wrong")
    return record, offset + record_size, bool(mark)


def _classify_stop(data: bytes, offset: int, stop: _ScanStop) -> tuple[Verdict, str]:
    """Decide whether a scan has stopped at ``offset`` because of a clean end, a torn write or damage."""
    if stop.record_size == _NOT_TORN:
        return Verdict.DAMAGED, stop.reason
    if data[offset:] == bytes(len(data) - offset):
        return Verdict.CLEAN, ""
    if _content_end(data) > offset + COMMIT_BYTES_MAX:  # more data follows than one write can hold
        return Verdict.DAMAGED, stop.reason or "records are missing"
    if offset + max(stop.record_size, _RECORD_PREFIX.size) > len(data):  # the file ends inside the record
        return Verdict.TORN, stop.reason
    # The write was torn if one of the record's sectors was never written, and so is still zero.
    first_sector_start = offset - offset % SECTOR_BYTES
    for sector_start in range(first_sector_start, offset + max(stop.record_size, 1), SECTOR_BYTES):
        if not any(data[max(offset, sector_start) : sector_start + SECTOR_BYTES]):
            return Verdict.TORN, stop.reason or "records are missing"
    return Verdict.DAMAGED, stop.reason or "records are missing"


def _has_mark_behind(data: bytes, hole: int, seed: int) -> bool:
    offsets = range(hole + _ALIGNMENT_BYTES, _content_end(data), _ALIGNMENT_BYTES)
    found = (_read_record(data, offset, seed) for offset in offsets)
    return any(not isinstance(each, _ScanStop) and each[2] for each in found)


def _content_end(data: bytes) -> int:
    return len(data.rstrip(b"\0"))
