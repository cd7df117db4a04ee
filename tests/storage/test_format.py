"""The binary format of journal segments.

Records must be encoded and decoded without loss. A scan must tell whether a segment is clean, *torn* (its
last write did not finish) or damaged.
"""

import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st

from consensus.protocol.messages.records import (
    AcceptedValue,
    ChosenValue,
    LearnerMark,
    Promised,
    Record,
    SegmentHead,
    Watermark,
)
from consensus.protocol.types import Ballot
from consensus.storage.format import (
    COMMIT_BYTES_MAX,
    HEADER_BYTES,
    RECORD_BYTES_MAX,
    SECTOR_BYTES,
    SegmentId,
    Verdict,
    encode_header,
    encode_record,
    marked,
    scan_segment,
    seed_of,
    slot_of,
)
from tests.hypothesis_samples import sampled

IDENTITY = SegmentId(3, 2, 7, 99)
HEADER = encode_header(IDENTITY)
CHECKSUM_SEED = seed_of(HEADER)

numbers = st.integers(0, 2**40)
ballots = st.builds(Ballot, numbers, st.integers(0, 65_535))
values = st.binary(max_size=2_000)
records = st.one_of(
    st.builds(SegmentHead, numbers, ballots, numbers, st.booleans()),
    st.builds(Promised, ballots),
    st.builds(AcceptedValue, ballots, numbers, values, numbers),
    st.builds(ChosenValue, ballots, numbers, values),
    st.builds(Watermark, numbers),
    st.builds(LearnerMark, st.booleans()),
)


def encode_records(*records_to_encode: Record) -> bytes:
    return b"".join(encode_record(record, CHECKSUM_SEED) for record in records_to_encode)


def accepted_value(slot: int, size: int = 300) -> AcceptedValue:
    return AcceptedValue(Ballot(2, 3), slot, b"\xab" * size, slot - 1)


@sampled(st.lists(records, max_size=20), st.integers(0, 4_000))
def test_scan_returns_the_records_in_order(written_records: list[Record], padding_bytes: int) -> None:
    data = HEADER + encode_records(*written_records) + bytes(padding_bytes)
    scan = scan_segment(data)
    assert scan == (
        Verdict.CLEAN,
        written_records,
        len(HEADER + encode_records(*written_records)),
        "",
        IDENTITY,
    )


@given(st.binary(max_size=3_000))
def test_scan_handles_arbitrary_bytes(data: bytes) -> None:
    assert scan_segment(data).verdict is Verdict.DAMAGED or data.startswith(HEADER)
    scan_segment(HEADER + data)


@sampled(st.lists(records, min_size=1, max_size=8), st.integers(0, 2_000), st.data(), few=80, many=300)
def test_one_flipped_bit_is_never_mistaken_for_a_torn_tail(
    written_records: list[Record], padding_bytes: int, data: st.DataObject
) -> None:
    intact_segment = HEADER + encode_records(*written_records) + bytes(padding_bytes)
    flipped_offset = data.draw(st.integers(0, len(intact_segment) - padding_bytes - 1))
    damaged_segment = bytearray(intact_segment)
    damaged_segment[flipped_offset] ^= 1 << data.draw(st.integers(0, 7))
    scan = scan_segment(bytes(damaged_segment))
    assert scan.verdict is Verdict.DAMAGED
    assert written_records[: len(scan.records)] == scan.records
    assert scan.end <= flipped_offset


@given(st.lists(records, min_size=1, max_size=8), st.data())
def test_file_that_ends_inside_a_record_is_torn_there(
    written_records: list[Record], data: st.DataObject
) -> None:
    intact_segment = HEADER + encode_records(*written_records)
    file_length = data.draw(st.integers(HEADER_BYTES, len(intact_segment) - 1))
    scan = scan_segment(intact_segment[:file_length])
    record_ends = [
        len(HEADER + encode_records(*written_records[:count])) for count in range(len(written_records) + 1)
    ]
    assert scan.records == written_records[: len(scan.records)]
    assert scan.end == max(end for end in record_ends if end <= file_length)
    # If only zeros follow the last complete record, they look like unused space.
    assert scan.verdict is (
        Verdict.CLEAN if not any(intact_segment[scan.end : file_length]) else Verdict.TORN
    )


@sampled(
    st.lists(st.integers(1, 1_500), min_size=1, max_size=4),
    st.lists(st.integers(1, 1_500), min_size=1, max_size=4),
    st.data(),
    few=80,
    many=300,
)
def test_unwritten_sectors_make_a_torn_tail(
    synced_sizes: list[int], last_write_sizes: list[int], data: st.DataObject
) -> None:
    """Any sectors of the last write may be missing. The records that were synced before it survive."""
    synced_bytes = HEADER + encode_records(
        *[accepted_value(slot, size) for slot, size in enumerate(synced_sizes, 1)]
    )
    last_write = marked(
        encode_records(*[accepted_value(slot, size) for slot, size in enumerate(last_write_sizes, 100)])
    )
    segment = bytearray(
        synced_bytes + last_write + bytes(-len(synced_bytes + last_write) % SECTOR_BYTES + 1_024)
    )
    first_sector = len(synced_bytes) // SECTOR_BYTES
    last_sector = (len(synced_bytes + last_write) - 1) // SECTOR_BYTES
    missing_sectors = data.draw(st.sets(st.integers(first_sector, last_sector), min_size=1))
    for sector in missing_sectors:
        start = max(len(synced_bytes), sector * SECTOR_BYTES)
        segment[start : (sector + 1) * SECTOR_BYTES] = bytes((sector + 1) * SECTOR_BYTES - start)
    scan = scan_segment(bytes(segment))
    assert scan.verdict in (Verdict.TORN, Verdict.CLEAN)
    assert scan.end >= len(synced_bytes)
    assert [slot_of(record) for record in scan.records][: len(synced_sizes)] == list(
        range(1, len(synced_sizes) + 1)
    )


@pytest.mark.parametrize("sector", range(1, 7))
@pytest.mark.parametrize(("mark", "verdict"), [(marked, Verdict.DAMAGED), (bytes, Verdict.TORN)])
def test_hole_is_damage_if_a_later_write_follows(sector, mark, verdict) -> None:
    writes = [mark(encode_records(accepted_value(slot), Watermark(slot))) for slot in range(1, 13)]
    segment = bytearray(HEADER + b"".join(writes) + bytes(1_024))
    assert scan_segment(bytes(segment)).verdict is Verdict.CLEAN
    segment[sector * SECTOR_BYTES : (sector + 1) * SECTOR_BYTES] = bytes(SECTOR_BYTES)
    assert scan_segment(bytes(segment)).verdict is verdict


def test_every_bit_flip_in_a_length_changes_its_checksum() -> None:
    """A record's length has 20 bits, and the checksum of the length has 12."""
    checksums = [
        crc32c(length.to_bytes(4, "little"), 0) & 0xFFF for length in [0] + [1 << bit for bit in range(20)]
    ]
    assert len(set(checksums)) == len(checksums)


def test_gap_longer_than_one_write_is_damage() -> None:
    data = HEADER + bytes(COMMIT_BYTES_MAX) + b"\1" + bytes(511)
    assert scan_segment(data).verdict is Verdict.DAMAGED
    assert scan_segment(HEADER + bytes(5_000) + b"\1" + bytes(511)).verdict is Verdict.TORN


def test_record_with_a_zeroed_length_field_is_damage() -> None:
    data = bytearray(HEADER + encode_records(accepted_value(1)) + bytes(512))
    data[HEADER_BYTES : HEADER_BYTES + 4] = bytes(4)
    scan = scan_segment(bytes(data))
    assert scan.verdict is Verdict.DAMAGED
    assert scan.reason == f"records are missing at byte {HEADER_BYTES}"


def test_records_of_another_segment_are_rejected() -> None:
    other_header = encode_header(IDENTITY._replace(nonce=100))
    data = other_header + encode_records(Promised(Ballot(1, 1)))
    scan = scan_segment(data)
    assert (scan.verdict, scan.records) == (Verdict.DAMAGED, [])


@pytest.mark.parametrize(
    ("header", "reason"),
    [
        (b"", "the file ends inside its header"),
        (b"\0" * 64, "not a journal segment"),
        (HEADER[:8] + b"\x03" + HEADER[9:], "segment format 3 is not supported, only 1 to 2"),
        (HEADER[:20] + b"\xff" + HEADER[21:], "the header's checksum is wrong"),
        (HEADER[:63] + b"\x01", "the header's checksum is wrong"),
    ],
)
def test_bad_header_is_damage_with_a_reason(header: bytes, reason: str) -> None:
    assert scan_segment(header) == (Verdict.DAMAGED, [], 0, reason, None)


def with_record_header(body: bytes) -> bytes:
    """Build a record with valid checksums from arbitrary type and payload bytes."""
    length_crc = crc32c(len(body).to_bytes(4, "little"), CHECKSUM_SEED)
    padded_body = body + bytes(-len(body) % 8)
    length_field = len(body) | (length_crc & 0xFFF) << 20
    return (
        length_field.to_bytes(4, "little")
        + crc32c(padded_body, length_crc).to_bytes(4, "little")
        + padded_body
    )


@pytest.mark.parametrize(
    ("body", "reason"),
    [(b"\x63\x92\x63\x01", "cannot be decoded"), (b"\x05\x92\x06\xc3", "a record's type is wrong")],
)
def test_records_of_an_unknown_kind_are_damage(body: bytes, reason: str) -> None:
    scan = scan_segment(HEADER + with_record_header(body) + bytes(1_024))
    assert scan.verdict is Verdict.DAMAGED
    assert reason in scan.reason


def test_record_over_the_limit_is_refused() -> None:
    with pytest.raises(AssertionError, match="over the limit"):
        encode_record(accepted_value(1, RECORD_BYTES_MAX), CHECKSUM_SEED)
