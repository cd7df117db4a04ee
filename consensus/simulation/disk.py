"""The disk of one simulated node: journal segments in the real format, and the rows of the last checkpoint.

Each segment starts with a *head record*, which repeats the state that must outlive older segments, such as
the node's promise. A record's *position* is its sequence number, counted from the start of the process.

Only one write is in flight at a time. Records that are appended meanwhile join the next write (group commit).
A crash may tear the write in flight: any subset of its 512-byte sectors reaches the disk. Recovery runs the
production code (``consensus.storage.segments``) on files in memory.
"""

import errno
from bisect import bisect_right
from collections import deque
from itertools import accumulate, takewhile
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.core.step_io import Append, Capture, Recovered
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.messages.rows import Row, decode_rows, encode_rows
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Position, Slot
from consensus.simulation.seeded_random import SeededRandom
from consensus.storage import segments
from consensus.storage.files import Files
from consensus.storage.format import (
    HEADER_BYTES,
    SECTOR_BYTES,
    SegmentId,
    encode_header,
    encode_record,
    marked,
    seed_of,
    sized_nonce,
)
from consensus.storage.segments import RecoveredJournal, SegmentHeadState

_FOLDER: Final = Path("/journal")
INCARNATION: Final = 1
"""The incarnation number of every simulated disk. It is constant, since a simulated bank is never reset."""
CHANGES_PER_RECOVERY: Final = 7
"""Roughly how many times a recovery creates, renames or removes a file while it repairs a journal.

To interrupt a recovery, the simulator kills it after a random number of such changes, below this one.
"""


class Write(NamedTuple):
    data: bytes
    parts: list[bytes]
    """The parts of ``data``: the head record if this write starts a segment, then each record."""
    records: list[Record]
    position: Position
    enter: SegmentId | None
    """The new segment that these bytes start; None if they continue the current one."""


class Disk:
    def __init__(self, seed: int, node: NodeId, segment_bytes: int) -> None:
        self.node = node
        self._rng = SeededRandom(seed, "disk", node)
        self._segment_bytes = segment_bytes
        self._files = MemoryFiles()
        self._checkpoint_rows: dict[tuple[str, Any], Row] = {}
        self._staged_rows: list[Row] = []
        """Rows of the checkpoint in progress, which are not durable yet."""
        self.writing: Write | None = None
        self._queued_writes: deque[Write] = deque()
        self._nonce = 0
        self.crashes_writing = 0
        self.crashes_torn = 0
        self.segments_dropped = 0

    # --- lifecycle -----------------------------------------------------------------

    def format(self, promised: Ballot) -> None:
        self._create_journal(SegmentHeadState(promised, watermark=0, learner=False))

    def wipe(self, life: int = 0) -> None:
        """Delete everything, so that the node restarts as a learner.

        To simulate a new machine that replaces a lost one, pass its ``life``.
        """
        self._files = MemoryFiles()
        self._checkpoint_rows = {}
        lives = {self.node: life} if life else {}
        self._create_journal(SegmentHeadState(BALLOT_NONE, watermark=0, learner=True, lives=lives))

    def _create_journal(self, head_state: SegmentHeadState) -> None:
        segment_id = self._new_segment_id(1)
        fd = segments.prepare(self._files, _FOLDER, segment_id, self._segment_bytes)
        head = encode_record(head_state.head(INCARNATION), seed_of(encode_header(segment_id)))
        self._files.write(fd, head, HEADER_BYTES)
        self._files.close(fd)
        segments.publish(self._files, _FOLDER, 1)

    def recover(self, bootstrap: bool) -> tuple[Recovered, str]:
        """Read the disk at process start. Returns the recovered state and a description of any data loss.

        ``bootstrap`` is whether this is the first start of a new bank.
        """
        rows = self._read_checkpoint()
        journal = segments.recover(
            self._files, _FOLDER, self.node, INCARNATION, self._segment_bytes, self.checkpoint_slot
        )
        self._open_journal(journal)
        return Recovered(INCARNATION, bootstrap, journal.tracked.learner, rows, journal.records), journal.loss

    def peek(self, has_checkpoint: bool = True) -> Recovered:
        """What the node would recover if the power failed now, without changing the disk.

        If ``has_checkpoint`` is false, the checkpoint is treated as lost.
        """
        files = MemoryFiles()
        files.content = {path: bytearray(data) for path, data in self._files.content.items()}
        rows, slot = (self._read_checkpoint(), self.checkpoint_slot) if has_checkpoint else ([], 0)
        journal = segments.recover(files, _FOLDER, self.node, INCARNATION, self._segment_bytes, slot)
        return Recovered(INCARNATION, False, journal.tracked.learner, rows, journal.records)

    def _read_checkpoint(self) -> list[Row]:
        stored_rows = [self._checkpoint_rows[key] for key in sorted(self._checkpoint_rows, key=repr)]
        return decode_rows(encode_rows(stored_rows))

    def _open_journal(self, journal: RecoveredJournal) -> None:
        segment = journal.current
        self._fd = segment.fd
        self._current_segment = segment.identity
        self._checksum_seed = segment.seed
        # The next appended record belongs at ``_append_offset``. The file is written up to ``_write_offset``.
        self._append_offset = self._write_offset = segment.offset
        self._highest_slot = segment.slot
        self._head_state = journal.tracked
        """The state, such as the promise, that the first record of the next journal segment will repeat.

        It lacks the latest acceptance, ``_last_accepted``, which is added when that record is built.
        """
        self._last_accepted: AcceptedValue | None = None
        self._closed_segments = dict(journal.closed)
        """The highest slot in each earlier segment, by segment number, oldest first."""
        self._unwritten_parts: list[bytes] = []
        self._unwritten_records: list[Record] = []
        self._new_segment: SegmentId | None = None
        self._position: Position = 0
        self._position_before_segment: Position = 0
        """The sequence number of the last record before the current journal segment.

        It is 0 until this process starts a segment.
        """
        self.synced: Position = 0

    def crash(self) -> list[Record]:
        """Simulate a crash. Returns the records of the write in flight that recovery will find.

        Recovery finds the records that come before the first lost sector.
        """
        surviving_records: list[Record] = []
        write, self.writing = self.writing, None
        if write is not None:
            intact_bytes = self._tear_write(write)
            # If the write starts a segment, its first part is the head record, which ``records`` omits.
            head_count = len(write.parts) - len(write.records)
            record_ends = list(accumulate(map(len, write.parts)))[head_count:]
            surviving_records = write.records[: bisect_right(record_ends, intact_bytes)]
        self._queued_writes.clear()
        self._unwritten_parts, self._unwritten_records, self._staged_rows = [], [], []
        self._new_segment = None
        return surviving_records

    def _tear_write(self, write: Write) -> int:
        """Store a random subset of the write's sectors. Returns the number of bytes before the first gap."""
        stores_all = self._rng.chance(0.25)
        stores_none = not stores_all and self._rng.chance(0.33)
        data, file_content, write_start = write.data, self._files.bytes_of(self._fd), self._write_offset
        stored_sector_count = 0
        intact_bytes = len(data)
        sectors = range(write_start // SECTOR_BYTES, (write_start + len(data) - 1) // SECTOR_BYTES + 1)
        for sector in sectors:
            if stores_all or (not stores_none and self._rng.chance(0.5)):
                piece_start = max(write_start, sector * SECTOR_BYTES)
                piece_end = min(write_start + len(data), (sector + 1) * SECTOR_BYTES)
                piece = data[piece_start - write_start : piece_end - write_start]
                file_content[piece_start:piece_end] = piece
                stored_sector_count += 1
            else:
                intact_bytes = min(intact_bytes, max(0, sector * SECTOR_BYTES - write_start))
        self.crashes_writing += 1
        is_torn = 0 < stored_sector_count < len(sectors)
        self.crashes_torn += is_torn
        return intact_bytes

    # --- appending -------------------------------------------------------------------

    def append(self, appends: list[Append]) -> None:
        for appended in appends:
            record, slot = appended.record, appended.slot
            data = encode_record(record, self._checksum_seed)
            overflows_segment = self._append_offset + len(data) > self._segment_bytes
            if overflows_segment and self._append_offset > HEADER_BYTES:
                self._roll_segment()
                # Encode again, because each segment has a different checksum seed.
                data = encode_record(record, self._checksum_seed)
            if type(record) is AcceptedValue:
                self._last_accepted = record
            else:
                self._head_state = self._head_state.after(record)
            self._position += 1
            self._unwritten_parts.append(data)
            self._unwritten_records.append(record)
            self._append_offset += len(data)
            if slot > self._highest_slot:
                self._highest_slot = slot

    @property
    def dirty(self) -> bool:
        return self.writing is not None or bool(self._unwritten_parts or self._queued_writes)

    def start_write(self) -> bool:
        if self.writing is not None:
            return False
        if self._unwritten_parts:
            self._queue_write()
        if not self._queued_writes:
            return False
        self.writing = self._queued_writes.popleft()
        if self.writing.enter is not None:
            self._switch_segment(self.writing.enter)
        return True

    def finish_write(self) -> tuple[Position, list[Record]]:
        write = self.writing
        assert write is not None
        self.writing = None
        self._files.write(self._fd, write.data, self._write_offset)
        self._write_offset += len(write.data)
        self.synced = write.position
        return write.position, write.records

    def _queue_write(self) -> None:
        data = marked(b"".join(self._unwritten_parts))
        self._queued_writes.append(
            Write(data, self._unwritten_parts, self._unwritten_records, self._position, self._new_segment)
        )
        self._unwritten_parts, self._unwritten_records, self._new_segment = [], [], None

    def _roll_segment(self) -> None:
        """Direct further records to a new segment. Its file is created when its first write starts."""
        if self._unwritten_parts:
            self._queue_write()
        self._closed_segments[self._current_segment.number] = self._highest_slot
        self._current_segment = self._new_segment = self._new_segment_id(self._current_segment.number + 1)
        self._checksum_seed = seed_of(encode_header(self._current_segment))
        if self._last_accepted is not None:
            self._head_state = self._head_state.after(self._last_accepted)
        head = encode_record(self._head_state.head(INCARNATION), self._checksum_seed)
        self._unwritten_parts = [head]
        self._append_offset = HEADER_BYTES + len(head)
        self._highest_slot = 0
        self._position_before_segment = self._position

    def _switch_segment(self, segment_id: SegmentId) -> None:
        self._files.close(self._fd)
        self._fd = segments.prepare(self._files, _FOLDER, segment_id, self._segment_bytes)
        segments.publish(self._files, _FOLDER, segment_id.number)
        self._write_offset = HEADER_BYTES

    def _new_segment_id(self, number: int) -> SegmentId:
        self._nonce += 1
        return SegmentId(self.node, INCARNATION, number, sized_nonce(self._segment_bytes, self._nonce))

    def drop_below(self, slot: Slot) -> None:
        """Remove the oldest segments that hold no slot above ``slot``.

        The current segment is never removed.
        """
        # Keep the old segments until the current one has a synced record.
        if self._position_before_segment and self.synced <= self._position_before_segment:
            return
        droppable_numbers = list(takewhile(lambda n: self._closed_segments[n] <= slot, self._closed_segments))
        if droppable_numbers:
            for number in droppable_numbers:
                del self._closed_segments[number]
            self.segments_dropped += len(droppable_numbers)
            first_kept_number = droppable_numbers[-1] + 1
            segments.drop(self._files, _FOLDER, droppable_numbers, first_kept_number, slot)

    # --- checkpoints -----------------------------------------------------------------

    def stage(self, capture: Capture, limit: int) -> bool:
        """Buffer up to ``limit`` rows of the checkpoint ``capture``. Returns False if no rows were left."""
        rows = capture.take(limit)
        self._staged_rows.extend(rows)
        return bool(rows)

    def commit_checkpoint(self, replace: bool) -> None:
        """Store all staged rows atomically. A staged row without values deletes the stored row.

        If ``replace`` is set, the previous checkpoint is discarded first.
        """
        if replace:
            self._checkpoint_rows = {}
        for row in self._staged_rows:
            if row.values is None:
                self._checkpoint_rows.pop((row.table, row.key), None)
            else:
                self._checkpoint_rows[row.table, row.key] = row
        self._staged_rows = []

    def begin_checkpoint(self) -> None:
        self._staged_rows = []

    @property
    def checkpoint_slot(self) -> Slot:
        """The slot of the durable checkpoint; 0 if there is none, or if the row with that number is lost."""
        row = self._checkpoint_rows.get(("meta", "slot"))
        return row.values[0] if row is not None and row.values is not None else 0

    # --- damage (only while no process runs on this disk) -------------------------------

    def flip_bit(self) -> bool:
        paths = sorted(path for path in self._files.content if path.suffix == ".segment")
        if not paths:
            return False
        content = self._files.content[self._rng.pick(paths)]
        used_bytes = len(content.rstrip(b"\0"))  # the rest of a segment is filled with zeros
        offset = self._rng.below(used_bytes)
        content[offset] ^= 1 << self._rng.below(8)
        return True

    def damage_checkpoint(self) -> bool:
        account_keys = sorted((key for key in self._checkpoint_rows if key[0] == "accounts"), key=repr)
        if not account_keys:
            return False
        key = self._rng.pick(account_keys)
        row = self._checkpoint_rows[key]
        assert row.values is not None
        self._checkpoint_rows[key] = Row(row.table, row.key, (row.values[0] + 1, *row.values[1:]))
        return True

    def lose_checkpoint(self) -> bool:
        rows, self._checkpoint_rows = self._checkpoint_rows, {}
        return bool(rows)

    def spoil_journal_file(self) -> bool:
        """Damage a random file of the journal. Returns False if there is none.

        A file is cut short, an old segment has a sector zeroed, or a file that is no segment has a bit
        flipped.
        """
        paths = [path for path, data in sorted(self._files.content.items()) if data]
        if not paths:
            return False
        path = self._rng.pick(paths)
        content = self._files.content[path]
        used_bytes = len(content.rstrip(b"\0"))
        offset = self._rng.below(used_bytes)
        start = offset - offset % SECTOR_BYTES
        is_closed = any(other.suffix == ".segment" and other > path for other in paths)
        if path.suffix != ".segment" and self._rng.chance(0.8):
            content[offset] ^= 1 << self._rng.below(4)
        elif is_closed and start + SECTOR_BYTES < used_bytes and self._rng.chance(0.7):
            content[start : start + SECTOR_BYTES] = bytes(SECTOR_BYTES)
        else:
            del content[offset:]
        return True

    def lose_journal_file(self) -> bool:
        """Delete a random file of the journal. Newer files are more likely to go."""
        paths = sorted(self._files.content, reverse=True)
        self._files.remove(self._rng.pick(paths[: self._rng.between(1, len(paths))]))
        return True

    def interrupt_recovery(self) -> bool:
        """Kill a recovery before a random one of its changes to files. Returns False if it ended first."""
        self._files.changes_left = self._rng.below(CHANGES_PER_RECOVERY)
        try:
            self.recover(bootstrap=False)
        except _KilledError:
            return True
        finally:
            self._files.changes_left = None
        return False


class _KilledError(Exception): ...


class MemoryFiles(Files):
    """Files in memory, on which every write is durable at once. :class:`Disk` simulates torn writes."""

    def __init__(self) -> None:
        self.content: dict[Path, bytearray] = {}
        self._content_by_fd: dict[int, bytearray] = {}
        self._next_fd = 3  # after stdin, stdout and stderr
        self.changes_left: int | None = None
        """If set, the process dies after it has created, renamed or removed so many more files."""

    def _count_change(self) -> None:
        if self.changes_left == 0:
            raise _KilledError
        if self.changes_left is not None:
            self.changes_left -= 1

    def open(self, path: Path) -> int:
        self._count_change()
        fd = self._next_fd
        self._next_fd += 1
        self._content_by_fd[fd] = self.content[path] = bytearray()
        return fd

    def bytes_of(self, fd: int) -> bytearray:
        """The content of an open file. It is not a copy: changing it changes the file."""
        return self._content_by_fd[fd]

    def write(self, fd: int, data: bytes, offset: int) -> None:
        content = self._content_by_fd[fd]
        if len(content) < offset:
            content.extend(bytes(offset - len(content)))
        content[offset : offset + len(data)] = data

    def write_durably(self, fd: int, data: bytes, offset: int) -> None:
        self.write(fd, data, offset)

    def zero(self, fd: int, start: int, end: int) -> None:
        if end > start:
            self.write(fd, bytes(end - start), start)

    def sync_data(self, fd: int) -> None:
        pass

    def sync(self, fd: int) -> None:
        pass

    def sync_folder(self, path: Path) -> None:
        pass

    def close(self, fd: int) -> None:
        del self._content_by_fd[fd]

    def read(self, path: Path) -> bytes:
        content = self.content.get(path)
        if content is None:
            raise FileNotFoundError(errno.ENOENT, "no such file", str(path))
        return bytes(content)

    def rename(self, old: Path, new: Path) -> None:
        self._count_change()
        self.content[new] = self.content.pop(old)

    def remove(self, path: Path) -> None:
        self._count_change()
        self.content.pop(path, None)

    def names(self, path: Path) -> list[str]:
        return sorted(file.name for file in self.content if file.parent == path)
