"""The files of a journal: creation, recovery after a crash, and removal.

Records are appended to the last segment, and the earlier ones are *closed*. The journal's folder contains:

* ``00000007.segment`` and so on: the segments;
* ``first``: a small JSON file about removed segments. It gives the number of the oldest segment that must
  still exist, and the slot that a checkpoint must have reached to replace the removed ones. Its key
  ``has_last`` says that the next file must exist, and ``crc`` is a checksum of the two numbers. Releases up
  to 0.9 ignore these keys, and drop them;
* ``00000007.last``: an empty file, whose name gives the newest segment that must exist. Releases up to 0.9
  neither write nor read it, so it may be missing, or name an older segment. After their repair of
  a journal it may also name a newer one, which counts as a loss;
* ``*.new``: unfinished files, which recovery removes, and the folder that stops old releases (label.py);
* ``*.damaged``: segments that recovery has set aside because of damage.

A segment gets its final name only when the previous one is closed and synced. So only the last segment can be
torn. Every segment from ``first`` to ``*.last`` must exist, so the loss of any of them shows.
"""

import hashlib
import re
import secrets
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c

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
from consensus.storage.errors import NewerData
from consensus.storage.files import Files
from consensus.storage.format import (
    HEADER_BYTES,
    VERSION,
    SegmentId,
    Verdict,
    encode_header,
    encode_record,
    marked,
    scan_segment,
    seed_of,
    sized_nonce,
    slot_of,
    version_of,
)

SEGMENT_BYTES_MIN: Final = 1 << 16
_SEGMENT_NAME: Final = re.compile(r"(\d{8})\.segment")
_LAST_NAME: Final = re.compile(r"\d{8}\.last")
_UNFINISHED_NAME: Final = re.compile(r"(\d{8}(\.last)?|first)\.new")
_DAMAGED_NAME: Final = re.compile(r"\d{8}\.damaged")
_first_file_decoder: Final = msgspec.json.Decoder(dict[str, int])


class SegmentHeadState(NamedTuple):
    """The state that each new segment repeats in its first record, so that older segments can be deleted."""

    promised: Ballot = BALLOT_NONE
    watermark: Slot = 0
    learner: bool = False
    lives: Mapping[NodeId, int] = MappingProxyType({})

    def after(self, record: Record) -> SegmentHeadState:
        if isinstance(record, SegmentHead):
            return SegmentHeadState(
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
        return SegmentHead(incarnation, self.promised, self.watermark, self.learner, dict(self.lives))


class OpenSegment(NamedTuple):
    fd: int
    identity: SegmentId
    seed: int
    offset: int
    slot: Slot
    """The highest slot with a record in the segment."""


class RecoveredJournal(NamedTuple):
    """A recovered journal. All of it is durable."""

    records: list[Record]
    tracked: SegmentHeadState
    closed: dict[int, Slot]
    """The highest slot of each segment before the current one, by segment number, oldest first."""
    current: OpenSegment
    loss: str
    """The reason why synced data may be missing; empty if nothing was lost."""


def segment_path(folder: Path, number: int) -> Path:
    return folder / f"{number:08d}.segment"


def identity_for(node: NodeId, incarnation: int, number: int, size: int = 0) -> SegmentId:
    """A new identity for a segment. It records ``size``, so that a shorter file counts as damaged."""
    return SegmentId(node, incarnation, number, sized_nonce(size, secrets.randbits(63)))


def prepare(files: Files, folder: Path, identity: SegmentId, size: int) -> int:
    """Create the file of a future segment: a header and zeros, synced. Returns its descriptor.

    The file gets its final name later (see :func:`publish`).
    """
    files.make_room(size)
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
    """Give a prepared segment its final name, and record it as the journal's last segment.

    The caller must have synced all earlier segments.
    """
    files.rename(_temporary_path(folder, number), segment_path(folder, number))
    files.sync_folder(folder)  # or a power cut could leave the record of a segment without the segment
    _record_last(files, folder, number)


def create(
    files: Files, folder: Path, node: NodeId, incarnation: int, tracked: SegmentHeadState, size: int
) -> None:
    """Create the journal of a new incarnation durably, as one segment of ``size`` bytes.

    The segment's first record holds ``tracked``, the state that every segment repeats at its start.
    """
    folder.mkdir(parents=True, exist_ok=True)
    identity = identity_for(node, incarnation, 1, size)
    segment = _write_segment(files, folder, identity, [tracked.head(incarnation)], size)
    files.close(segment.fd)


def begin_after(files: Files, folder: Path, slot: Slot) -> None:
    """Record that a new journal continues from a checkpoint at ``slot``.

    Recovery can then tell if that checkpoint has been lost.
    """
    _write_first_file(files, folder, 1, slot, has_last=False)


def recover(
    files: Files,
    folder: Path,
    node: NodeId,
    incarnation: int,
    size: int,
    checkpoint: Slot = 0,
    lost: str = "",
    life: int = 0,
) -> RecoveredJournal:
    """Read a journal and prepare it for further records.

    The last segment is rewritten and synced, because after a crash of the process, some of its data may be
    only in the page cache.

    If a segment is damaged, it and all later segments are renamed to ``*.damaged``, and the result's ``loss``
    gives the reason. After any loss, the journal marks the node as a learner. Until that mark is durable,
    the segments that were set aside count as missing, so a repair that is interrupted begins again.

    Args:
        node, incarnation: the expected owner of the journal.
        checkpoint: the slot of the checkpoint that precedes the records.
        lost: a description of a loss outside the journal, such as a damaged checkpoint; or empty.
        life: the node's life (its generation number), which is written anew if all records are lost.

    Raises:
        OSError: the disk cannot be read or written.
        NewerData: a segment has a later format.
    """
    first_number, min_checkpoint_slot, has_last, loss = _read_first_file(files, folder)
    segment_numbers = _remove_leftovers(files, folder, first_number)
    recorded_last = _recorded_last(files, folder)
    last_number = max([first_number, *segment_numbers, *recorded_last])
    if has_last and not recorded_last:
        last_number += 1  # it may have named a segment that is lost with it
    records: list[Record] = []
    highest_slot_by_closed_segment: dict[int, Slot] = {}
    tracked = SegmentHeadState()
    segment_records: list[Record] = []
    number = first_number
    existing_numbers = set(segment_numbers)
    while not loss:
        if number not in existing_numbers:
            segment_records, loss = [], f"segment {number} of the journal is missing"
            break
        is_last = number == last_number
        expected_id = SegmentId(node, incarnation, number, nonce=0)
        # The process may have crashed right after it started a new segment.
        may_be_empty = is_last and number > first_number
        segment_records, loss = _load_segment(files, folder, expected_id, may_be_empty, is_last)
        for record in segment_records:
            tracked = tracked.after(record)
        records += segment_records
        if loss or is_last:
            break
        highest_slot_by_closed_segment[number] = highest_slot_in(segment_records)
        number += 1
    # ``number`` is now the last segment, or the first one that is damaged or missing. It is written anew.
    if loss:
        _record_last(files, folder, last_number)  # an earlier release has not
        _set_aside(files, folder, number, segment_numbers)
    elif checkpoint < min_checkpoint_slot:
        loss = f"the checkpoint is at slot {checkpoint}, but the journal begins after {min_checkpoint_slot}"
    loss = lost or loss  # a loss outside the journal is reported first
    if life and not records:
        records = segment_records = [MemberLife(node, life)]
        tracked = tracked.after(records[0])
    tracked = tracked._replace(learner=tracked.learner or bool(loss))
    if not segment_records or not isinstance(segment_records[0], SegmentHead):
        segment_records = [tracked.head(incarnation), *segment_records]
    if loss:
        segment_records = [*segment_records, LearnerMark(True)]
    current_segment = _write_segment(
        files, folder, identity_for(node, incarnation, number, size), segment_records, size
    )
    if not has_last:  # only now does ``*.last`` exist for certain. This also replaces a damaged file
        _write_first_file(files, folder, first_number, min_checkpoint_slot)
    if checkpoint < min_checkpoint_slot:
        # So the replica writes a later checkpoint before it votes. Its next start would find a loss again.
        records = [*records, Watermark(0, checkpoint=min_checkpoint_slot)]
    return RecoveredJournal(records, tracked, highest_slot_by_closed_segment, current_segment, loss)


def fingerprints(files: Files, folder: Path) -> list[str]:
    """A hash of the header of each segment that the journal needs, oldest first.

    A segment that is rewritten gets another hash.
    """
    if not folder.is_dir():
        return []
    first_number, found = _read_first_file(files, folder)[0], []
    for name in files.names(folder):
        if (match := _SEGMENT_NAME.fullmatch(name)) and int(match[1]) >= first_number:
            with (folder / name).open("rb") as file:
                found.append(hashlib.sha256(file.read(HEADER_BYTES)).hexdigest()[:16])
    return found


def drop(files: Files, folder: Path, numbers: list[int], keep_from: int, slot: Slot) -> None:
    """Remove the segments with these ``numbers``.

    ``keep_from`` is the number of the oldest segment that remains. ``slot`` is the slot of the checkpoint
    that replaces the removed segments.
    """
    _write_first_file(files, folder, keep_from, slot)
    for number in numbers:
        assert number < keep_from
        files.remove(segment_path(folder, number))


def _temporary_path(folder: Path, number: int) -> Path:
    return folder / f"{number:08d}.new"


def highest_slot_in(records: list[Record]) -> Slot:
    return max(map(slot_of, records), default=0)


def _read_first_file(files: Files, folder: Path) -> tuple[int, Slot, bool, str]:
    """Read the file named ``first``.

    Returns:
        The number of the oldest segment that must exist, the slot that the checkpoint must have reached,
        whether ``*.last`` must exist, and a description of the loss, empty unless the file is damaged.
    """
    try:
        content = _first_file_decoder.decode(files.read(folder / "first"))
        number, slot = content["number"], content["slot"]
        if "crc" not in content or content["crc"] == _checksum(number, slot):
            return number, slot, "has_last" in content, ""
    except FileNotFoundError:
        return 1, 0, False, ""
    except msgspec.DecodeError, UnicodeDecodeError, KeyError:
        pass
    return 1, 0, False, "the journal's file 'first' is damaged"


def _checksum(number: int, slot: Slot) -> int:
    """The checksum of the file named ``first``, which gives the oldest segment that the journal needs.

    Without it, a damaged ``number`` could make recovery delete segments that are needed.
    """
    return int(crc32c(f"{number} {slot}".encode()))


def _write_first_file(files: Files, folder: Path, number: int, slot: Slot, has_last: bool = True) -> None:
    content = {"number": number, "slot": slot, "crc": _checksum(number, slot)}
    if has_last:
        content["has_last"] = 1
    files.replace_file(folder / "first", msgspec.json.encode(content))


def _recorded_last(files: Files, folder: Path) -> list[int]:
    """The segment numbers in the names of the ``*.last`` files, which mark the journal's newest segment.

    There are several only if a copy was put over the folder, and ``stamp.py`` has not cleaned up yet.
    """
    return [int(name.removesuffix(".last")) for name in files.names(folder) if _LAST_NAME.fullmatch(name)]


def _record_last(files: Files, folder: Path, number: int) -> None:
    """Record durably that segment ``number`` is the newest that must exist.

    The number is in the name of the ``*.last`` file, because a rename needs no free space and only one sync.
    """
    path = folder / f"{number:08d}.last"
    recorded = _recorded_last(files, folder)
    if not recorded:
        files.replace_file(path, b"")
    elif recorded != [number]:
        files.rename(path.with_stem(f"{recorded[0]:08d}"), path)
        files.sync_folder(folder)


def _remove_leftovers(files: Files, folder: Path, first_number: int) -> list[int]:
    """Remove all unfinished files, and the segments below ``first_number``.

    Returns the numbers of the remaining segments in ascending order.
    """
    numbers = []
    for name in files.names(folder):
        match = _SEGMENT_NAME.fullmatch(name)
        if match is not None and int(match[1]) >= first_number:
            numbers.append(int(match[1]))
        elif match is not None or _UNFINISHED_NAME.fullmatch(name):
            files.remove(folder / name)
    return numbers


def _load_segment(
    files: Files, folder: Path, expected_id: SegmentId, may_be_empty: bool, is_last: bool
) -> tuple[list[Record], str]:
    """Return the valid records of one segment, and a description of the loss (empty if there is none)."""
    segment_label = f"segment {expected_id.number} of the journal"
    path = segment_path(folder, expected_id.number)
    data = files.read(path)  # an error is no loss: it may pass, and may hit every node at once
    if (version := version_of(data)) > VERSION:
        raise NewerData(path, "format", version, VERSION)
    scan = scan_segment(data)
    if scan.identity is not None and scan.identity[:3] != expected_id[:3]:  # all fields but the nonce
        return [], f"{segment_label} was written by node {scan.identity.node} as {scan.identity.number}"
    if scan.verdict is Verdict.DAMAGED or (scan.verdict is Verdict.TORN and not is_last):
        return scan.records, f"{segment_label} is damaged: {scan.reason}"
    head = scan.records[0] if scan.records else None
    if head is None and may_be_empty:
        return [], ""  # the first write to this segment did not finish, so no message depended on it
    if not isinstance(head, SegmentHead) or head.incarnation != expected_id.incarnation:
        return [], f"{segment_label} does not start with its head"
    return scan.records, ""


def _set_aside(files: Files, folder: Path, damaged_number: int, numbers: list[int]) -> None:
    """Rename the damaged segment and all later ones to ``*.damaged``, newest first.

    ``numbers`` are all existing segments. Files that an earlier recovery set aside are removed.
    """
    for name in files.names(folder):
        if _DAMAGED_NAME.fullmatch(name):
            files.remove(folder / name)
    for number in sorted(numbers, reverse=True):
        if number >= damaged_number:
            path = segment_path(folder, number)
            files.rename(path, path.with_suffix(".damaged"))
    files.sync_folder(folder)


def _write_segment(
    files: Files, folder: Path, identity: SegmentId, records: list[Record], size: int
) -> OpenSegment:
    """Write a segment with ``records``, replacing the one with the same number."""
    seed = seed_of(encode_header(identity))
    # The file gets its name only when it is synced, so none of these records can be torn.
    data = b"".join([marked(encode_record(record, seed)) for record in records])
    offset = HEADER_BYTES + len(data)
    fd = prepare(files, folder, identity, max(size, offset))
    files.write(fd, data, HEADER_BYTES)
    files.sync(fd)
    publish(files, folder, identity.number)
    return OpenSegment(fd, identity, seed, offset, highest_slot_in(records))
