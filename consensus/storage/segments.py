"""The files of a journal: creation, recovery after a crash, and removal.

The journal's folder contains:

* ``00000007.segment``: a segment, closed or in use;
* ``first``: the number of the oldest segment that must exist, and the slot up to which a checkpoint replaces
  the earlier ones;
* ``….new``: an unfinished file, which recovery removes;
* ``….damaged``: a segment that recovery has replaced because of damage.

A segment gets its final name only when the previous one is closed and synced. So only the last one can have a
torn tail, and a gap in the numbers means that a file was lost.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from consensus.protocol.messages.records import (
    AcceptedValue,
    LearnerMark,
    MemberLife,
    Promised,
    Record,
    SegmentHead,
    Watermark,
)
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Slot
from consensus.storage.files import Files
from consensus.storage.format import (
    HEADER_BYTES,
    SegmentId,
    Verdict,
    encode_header,
    encode_record,
    scan_segment,
    seed_of,
    slot_of,
)

SEGMENT_BYTES_MIN: Final = 1 << 16
_SEGMENT_NAME: Final = re.compile(r"(\d{8})\.segment")
_first_file_decoder: Final = msgspec.json.Decoder(dict[str, int])


class Tracked(NamedTuple):
    """The state that each new segment repeats at its start, so that older segments can be deleted.

    ``watermark`` is the slot up to which the log is chosen. ``learner`` says whether the node may have lost
    data and must not vote. ``lives`` has the generation number of each replaced member.
    """

    promised: Ballot = BALLOT_NONE
    watermark: Slot = 0
    learner: bool = False
    lives: Mapping[NodeId, int] = MappingProxyType({})

    def after(self, record: Record) -> Tracked:
        """The state after one more record."""
        if isinstance(record, SegmentHead):
            return Tracked(
                max(self.promised, record.promised),
                max(self.watermark, record.watermark),
                record.learner,
                {**self.lives, **record.lives},
            )
        if isinstance(record, AcceptedValue):
            return self._replace(
                promised=max(self.promised, record.ballot), watermark=max(self.watermark, record.watermark)
            )
        if isinstance(record, Promised):
            return self._replace(promised=max(self.promised, record.ballot))
        if isinstance(record, Watermark):
            return self._replace(watermark=max(self.watermark, record.slot))
        if isinstance(record, LearnerMark):
            return self._replace(learner=record.learner)
        if isinstance(record, MemberLife):
            return self._replace(lives={**self.lives, record.node: record.life})
        return self

    def head(self, incarnation: int) -> SegmentHead:
        """The first record of a new segment."""
        return SegmentHead(incarnation, self.promised, self.watermark, self.learner, dict(self.lives))


class OpenSegment(NamedTuple):
    """A segment to append to."""

    fd: int
    identity: SegmentId
    seed: int
    offset: int
    slot: Slot
    """The highest slot with a record in the segment."""


class Found(NamedTuple):
    """A recovered journal. All of it is durable."""

    records: list[Record]
    tracked: Tracked
    closed: dict[int, Slot]
    """The highest slot of each segment before the current one, by segment number, oldest first."""
    current: OpenSegment
    loss: str
    """Why synced data may be missing; empty if none is."""


def segment_path(folder: Path, number: int) -> Path:
    return folder / f"{number:08d}.segment"


def identity_for(node: NodeId, incarnation: int, number: int) -> SegmentId:
    """A new identity for the segment ``number``."""
    return SegmentId(node, incarnation, number, secrets.randbits(63))


def prepare(files: Files, folder: Path, identity: SegmentId, size: int) -> int:
    """Create the file of a future segment: a header and zeros, synced. Returns its descriptor.

    The file gets its final name later (see :func:`publish`).
    """
    fd = files.open(_temporary_path(folder, identity.number))
    try:
        files.write(fd, encode_header(identity), 0)
        files.zero(fd, HEADER_BYTES, size)
        files.sync(fd)
    except BaseException:
        files.close(fd)
        raise
    return fd


def publish(files: Files, folder: Path, number: int) -> None:
    """Give a prepared segment its final name. All earlier segments must be synced."""
    files.rename(_temporary_path(folder, number), segment_path(folder, number))
    files.sync_folder(folder)


def create(files: Files, folder: Path, node: NodeId, incarnation: int, tracked: Tracked, size: int) -> None:
    """Create the journal of a new incarnation durably: one segment that starts with ``tracked``."""
    folder.mkdir(parents=True, exist_ok=True)
    segment = _rewrite(files, folder, identity_for(node, incarnation, 1), [tracked.head(incarnation)], size)
    files.close(segment.fd)


def recover(
    files: Files,
    folder: Path,
    node: NodeId,
    incarnation: int,
    size: int,
    checkpoint: Slot = 0,
    lost: str = "",
) -> Found:
    """Read a journal and prepare it for further records.

    The last segment is rewritten and synced, because data in the page cache after a crash may not be on the
    disk. A damaged segment and all later ones are renamed, and :attr:`Found.loss` gives the reason. After any
    loss, the journal marks the node as a learner.

    Args:
        files: the file system.
        folder: the journal's folder.
        node, incarnation: the expected owner of the journal.
        size: size of a segment in bytes.
        checkpoint: the slot of the checkpoint that precedes the records.
        lost: a loss outside the journal, such as a damaged checkpoint.

    Raises:
        OSError: the disk cannot be read or written.
    """
    first_number, dropped_to, loss = _read_first(files, folder)
    numbers = _remove_leftovers(files, folder, first_number)
    records: list[Record] = []
    closed: dict[int, Slot] = {}
    tracked = Tracked()
    segment_records: list[Record] = []
    number = first_number
    present = set(numbers)
    while not loss:
        if number not in present:
            segment_records, loss = [], f"segment {number} of the journal is missing"
            break
        is_last = number == numbers[-1]
        expected = SegmentId(node, incarnation, number, nonce=0)
        may_be_empty = is_last and number > first_number
        segment_records, loss = _load(files, folder, expected, may_be_empty, is_last)
        for record in segment_records:
            tracked = tracked.after(record)
        records += segment_records
        if loss or is_last:
            break
        closed[number] = highest(segment_records)
        number += 1
    if loss:
        _set_aside(files, folder, number, numbers)
    elif checkpoint < dropped_to:
        loss = f"the checkpoint is at slot {checkpoint}, but the journal begins after {dropped_to}"
    loss = lost or loss  # a loss outside the journal is reported first
    tracked = tracked._replace(learner=tracked.learner or bool(loss))
    if not segment_records or not isinstance(segment_records[0], SegmentHead):
        segment_records = [tracked.head(incarnation), *segment_records]
    if loss:
        segment_records = [*segment_records, LearnerMark(True)]
    current = _rewrite(files, folder, identity_for(node, incarnation, number), segment_records, size)
    if loss:
        _write_first(files, folder, first_number, dropped_to)
    return Found(records, tracked, closed, current, loss)


def drop(files: Files, folder: Path, numbers: list[int], keep_from: int, slot: Slot) -> None:
    """Remove the segments ``numbers``, all below ``keep_from``. ``slot`` is the checkpoint's slot."""
    _write_first(files, folder, keep_from, slot)
    for number in numbers:
        assert number < keep_from
        files.remove(segment_path(folder, number))


def _temporary_path(folder: Path, number: int) -> Path:
    return folder / f"{number:08d}.new"


def highest(records: list[Record]) -> Slot:
    """The highest slot with a value in ``records``; 0 if there is none."""
    return max(map(slot_of, records), default=0)


def _read_first(files: Files, folder: Path) -> tuple[int, Slot, str]:
    """The oldest segment that must exist, the minimum checkpoint slot, and the reason for a loss or ""."""
    try:
        content = _first_file_decoder.decode(files.read(folder / "first"))
        return content["number"], content["slot"], ""
    except FileNotFoundError:
        return 1, 0, ""
    except (msgspec.DecodeError, KeyError):
        return 1, 0, "the journal's file 'first' is damaged"


def _write_first(files: Files, folder: Path, number: int, slot: Slot) -> None:
    files.replace_file(folder / "first", msgspec.json.encode({"number": number, "slot": slot}))


def _remove_leftovers(files: Files, folder: Path, first: int) -> list[int]:
    """Remove unfinished files and segments before ``first``; returns the other numbers, ascending."""
    numbers = []
    for name in files.names(folder):
        match = _SEGMENT_NAME.fullmatch(name)
        if match is not None and int(match[1]) >= first:
            numbers.append(int(match[1]))
        elif match is not None or name.endswith(".new"):
            files.remove(folder / name)
    return numbers


def _load(
    files: Files, folder: Path, expected: SegmentId, may_be_empty: bool, is_last: bool
) -> tuple[list[Record], str]:
    """The valid records of one segment, and the reason for a loss or ""."""
    name = f"segment {expected.number} of the journal"
    try:
        scan = scan_segment(files.read(segment_path(folder, expected.number)))
    except OSError as error:
        return [], f"{name} cannot be read ({error.strerror})"
    if scan.identity is not None and scan.identity[:3] != expected[:3]:  # all fields but the nonce
        return [], f"{name} was written by node {scan.identity.node} as {scan.identity.number}"
    if scan.verdict is Verdict.DAMAGED or (scan.verdict is Verdict.TORN and not is_last):
        return scan.records, f"{name} is damaged: {scan.reason}"
    head = scan.records[0] if scan.records else None
    if head is None and may_be_empty:
        return [], ""  # the first write to this segment did not finish, so no message depended on it
    if not isinstance(head, SegmentHead) or head.incarnation != expected.incarnation:
        return [], f"{name} does not start with its head"
    return scan.records, ""


def _set_aside(files: Files, folder: Path, number: int, numbers: list[int]) -> None:
    """Rename ``number`` and all later segments, newest first; remove those renamed by an earlier recovery."""
    for name in files.names(folder):
        if name.endswith(".damaged"):
            files.remove(folder / name)
    for later in sorted(numbers, reverse=True):
        if later >= number:
            path = segment_path(folder, later)
            files.rename(path, path.with_suffix(".damaged"))
    files.sync_folder(folder)


def _rewrite(
    files: Files, folder: Path, identity: SegmentId, records: list[Record], size: int
) -> OpenSegment:
    """Write a segment with ``records``, replacing the one with the same number."""
    seed = seed_of(encode_header(identity))
    data = b"".join([encode_record(record, seed) for record in records])
    offset = HEADER_BYTES + len(data)
    fd = prepare(files, folder, identity, max(size, offset))
    files.write(fd, data, HEADER_BYTES)
    files.sync(fd)
    publish(files, folder, identity.number)
    return OpenSegment(fd, identity, seed, offset, highest(records))
