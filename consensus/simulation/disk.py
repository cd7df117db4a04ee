"""The disk of one simulated node: journal segments in the real format, and the rows of the last checkpoint.

One write is in flight at a time. Records that are appended during it join the next write (group commit). A
crash may tear the write in flight: any subset of its 512-byte sectors reaches the disk. Recovery runs the
production code (``consensus.storage.segments``) on files in memory.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from itertools import accumulate
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.core.step_io import Append, Capture, Recovered
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.messages.rows import Row, decode_rows, encode_rows
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Position, Slot
from consensus.simulation.memory_files import MemoryFiles
from consensus.simulation.seeded_random import SeededRandom
from consensus.storage import segments
from consensus.storage.format import (
    HEADER_BYTES,
    SECTOR_BYTES,
    SegmentId,
    encode_header,
    encode_record,
    seed_of,
)
from consensus.storage.segments import Found, Tracked

_FOLDER: Final = Path("/journal")
INCARNATION: Final = 1


class Write(NamedTuple):
    """A write to a segment."""

    data: bytes
    parts: list[bytes]
    """The parts of ``data``: the head record if this write starts a segment, then each record."""
    records: list[Record]
    position: Position
    """Position of the last record."""
    enter: SegmentId | None
    """The new segment that these bytes start; None if they continue the current one."""


class Disk:
    """Durable files of a node, and its write in flight."""

    def __init__(self, seed: int, node: NodeId, segment_bytes: int) -> None:
        self.node = node
        self._rng = SeededRandom(seed, "disk", node)
        self._segment_bytes = segment_bytes
        self._files = MemoryFiles()
        self._rows: dict[tuple[str, Any], Row] = {}
        self._staged: list[Row] = []
        self.writing: Write | None = None
        """The write in flight."""
        self._queued_writes: deque[Write] = deque()
        self._nonce = 0
        self.crashes_writing = 0
        """Number of crashes during a write."""
        self.crashes_torn = 0
        """Number of crashes in which only part of the write reached the disk."""
        self.segments_dropped = 0

    # --- lifecycle -----------------------------------------------------------------

    def format(self, promised: Ballot) -> None:
        """Create the data folder of a new bank, with ``promised`` as the initial promise."""
        self._create_journal(Tracked(promised, watermark=0, learner=False))

    def wipe(self, life: int = 0) -> None:
        """Delete everything, so that the node restarts as a learner and does not vote until it has caught up.

        A nonzero ``life`` is the generation number of a new machine that replaces a lost one.
        """
        self._files = MemoryFiles()
        self._rows = {}
        lives = {self.node: life} if life else {}
        self._create_journal(Tracked(BALLOT_NONE, watermark=0, learner=True, lives=lives))

    def _create_journal(self, tracked: Tracked) -> None:
        identity = self._new_segment_id(1)
        fd = segments.prepare(self._files, _FOLDER, identity, self._segment_bytes)
        head = encode_record(tracked.head(INCARNATION), seed_of(encode_header(identity)))
        self._files.write(fd, head, HEADER_BYTES)
        self._files.close(fd)
        segments.publish(self._files, _FOLDER, 1)

    def recover(self, bootstrap: bool) -> tuple[Recovered, str]:
        """Read the disk at process start. Returns the recovered state and a description of any data loss."""
        rows = decode_rows(encode_rows([self._rows[key] for key in sorted(self._rows, key=repr)]))
        journal = segments.recover(
            self._files, _FOLDER, self.node, INCARNATION, self._segment_bytes, self.checkpoint_slot
        )
        self._open_journal(journal)
        return Recovered(INCARNATION, bootstrap, journal.tracked.learner, rows, journal.records), journal.loss

    def _open_journal(self, journal: Found) -> None:
        current = journal.current
        self._fd = current.fd
        self._current = current.identity
        self._checksum_seed = current.seed
        self._append_offset = self._write_offset = current.offset
        self._highest_slot = current.slot
        self._tracked = journal.tracked
        self._last_accepted: AcceptedValue | None = None
        self._closed_segments = dict(journal.closed)
        self._parts: list[bytes] = []
        self._records: list[Record] = []
        self._new_segment: SegmentId | None = None
        self._position: Position = 0
        self._position_at_roll: Position = 0
        """Position of the last record before the current segment; 0 until this process starts a segment."""
        self.synced: Position = 0

    def crash(self) -> list[Record]:
        """Simulate a crash. Returns the records of the write in flight that recovery will find.

        Recovery finds the records that come before the first lost sector.
        """
        survived: list[Record] = []
        write, self.writing = self.writing, None
        if write is not None:
            intact_bytes = self._tear(write)
            # A segment's head comes before its records, and is not one of them.
            head_count = len(write.parts) - len(write.records)
            record_ends = list(accumulate(map(len, write.parts)))[head_count:]
            survived = write.records[: bisect_right(record_ends, intact_bytes)]
        self._queued_writes.clear()
        self._parts, self._records, self._staged = [], [], []
        self._new_segment = None
        return survived

    def _tear(self, write: Write) -> int:
        """Store a random subset of the write's sectors. Returns the number of bytes before the first gap."""
        all_stored = self._rng.chance(0.25)
        none_stored = not all_stored and self._rng.chance(0.33)
        data, content, start = write.data, self._files.bytes_of(self._fd), self._write_offset
        stored_sectors = 0
        intact_bytes = len(data)
        sectors = range(start // SECTOR_BYTES, (start + len(data) - 1) // SECTOR_BYTES + 1)
        for sector in sectors:
            if all_stored or (not none_stored and self._rng.chance(0.5)):
                low = max(start, sector * SECTOR_BYTES)
                high = min(start + len(data), (sector + 1) * SECTOR_BYTES)
                content[low:high] = data[low - start : high - start]
                stored_sectors += 1
            else:
                intact_bytes = min(intact_bytes, max(0, sector * SECTOR_BYTES - start))
        self.crashes_writing += 1
        self.crashes_torn += 0 < stored_sectors < len(sectors)
        return intact_bytes

    # --- appending -------------------------------------------------------------------

    def append(self, appends: list[Append]) -> None:
        """Add records to the next write."""
        for appended in appends:
            record, slot = appended.record, appended.slot
            data = encode_record(record, self._checksum_seed)
            if self._append_offset + len(data) > self._segment_bytes and self._append_offset > HEADER_BYTES:
                self._roll()
                data = encode_record(record, self._checksum_seed)
            if type(record) is AcceptedValue:
                self._last_accepted = record
            else:
                self._tracked = self._tracked.after(record)
            self._position += 1
            self._parts.append(data)
            self._records.append(record)
            self._append_offset += len(data)
            if slot > self._highest_slot:
                self._highest_slot = slot

    @property
    def dirty(self) -> bool:
        """Whether any appended record is not synced."""
        return self.writing is not None or bool(self._parts or self._queued_writes)

    def start_write(self) -> bool:
        """Start the next write. Returns False if a write is in flight or there are no records."""
        if self.writing is not None:
            return False
        if self._parts:
            self._queue_write()
        if not self._queued_writes:
            return False
        self.writing = self._queued_writes.popleft()
        if self.writing.enter is not None:
            self._switch_segment(self.writing.enter)
        return True

    def finish_write(self) -> tuple[Position, list[Record]]:
        """Sync the write in flight. Returns the synced position, and the write's records."""
        write = self.writing
        assert write is not None
        self.writing = None
        self._files.write(self._fd, write.data, self._write_offset)
        self._write_offset += len(write.data)
        self.synced = write.position
        return write.position, write.records

    def _queue_write(self) -> None:
        data = b"".join(self._parts)
        self._queued_writes.append(Write(data, self._parts, self._records, self._position, self._new_segment))
        self._parts, self._records, self._new_segment = [], [], None

    def _roll(self) -> None:
        """Close the current segment and start the next one with a head record."""
        if self._parts:
            self._queue_write()
        self._closed_segments[self._current.number] = self._highest_slot
        self._current = self._new_segment = self._new_segment_id(self._current.number + 1)
        self._checksum_seed = seed_of(encode_header(self._current))
        if self._last_accepted is not None:
            self._tracked = self._tracked.after(self._last_accepted)
        head = encode_record(self._tracked.head(INCARNATION), self._checksum_seed)
        self._parts = [head]
        self._append_offset = HEADER_BYTES + len(head)
        self._highest_slot = 0
        self._position_at_roll = self._position

    def _switch_segment(self, identity: SegmentId) -> None:
        self._files.close(self._fd)
        self._fd = segments.prepare(self._files, _FOLDER, identity, self._segment_bytes)
        segments.publish(self._files, _FOLDER, identity.number)
        self._write_offset = HEADER_BYTES

    def _new_segment_id(self, number: int) -> SegmentId:
        self._nonce += 1
        return SegmentId(self.node, INCARNATION, number, self._nonce)

    def drop_below(self, slot: Slot) -> None:
        """Remove the oldest segments that hold no slot above ``slot``.

        The current segment is never removed.
        """
        # Keep the old segments until the current one has a synced record.
        if self._position_at_roll and self.synced <= self._position_at_roll:
            return
        droppable: list[int] = []
        for number, highest_slot in self._closed_segments.items():
            if highest_slot > slot:
                break
            droppable.append(number)
        if droppable:
            for number in droppable:
                del self._closed_segments[number]
            self.segments_dropped += len(droppable)
            segments.drop(self._files, _FOLDER, droppable, droppable[-1] + 1, slot)

    # --- checkpoints -----------------------------------------------------------------

    def stage(self, capture: Capture, limit: int) -> bool:
        """Buffer up to ``limit`` rows of a checkpoint in progress. Returns False if none were left."""
        rows = capture.take(limit)
        self._staged.extend(rows)
        return bool(rows)

    def commit_checkpoint(self, replace: bool) -> None:
        """Store all staged rows atomically."""
        if replace:
            self._rows = {}
        for row in self._staged:
            if row.values is None:
                self._rows.pop((row.table, row.key), None)
            else:
                self._rows[row.table, row.key] = row
        self._staged = []

    def begin_checkpoint(self) -> None:
        self._staged = []

    @property
    def checkpoint_slot(self) -> Slot:
        """Slot of the durable checkpoint; 0 if there is none, or its slot is missing."""
        row = self._rows.get(("meta", "slot"))
        return row.values[0] if row is not None and row.values is not None else 0

    # --- damage (only while no process runs on this disk) -------------------------------

    def flip_bit(self) -> bool:
        """Flip one bit in a random segment. Returns False if there is no segment."""
        paths = sorted(path for path in self._files.content if path.suffix == ".segment")
        if not paths:
            return False
        content = self._files.content[self._rng.pick(paths)]
        offset = self._rng.below(len(content.rstrip(b"\0")))
        content[offset] ^= 1 << self._rng.below(8)
        return True

    def damage_checkpoint(self) -> bool:
        """Change one value of the checkpoint. Returns False if there is no checkpoint yet."""
        keys = sorted((key for key in self._rows if key[0] == "accounts"), key=repr)
        if not keys:
            return False
        key = self._rng.pick(keys)
        row = self._rows[key]
        assert row.values is not None
        self._rows[key] = Row(row.table, row.key, (row.values[0] + 1, *row.values[1:]))
        return True
