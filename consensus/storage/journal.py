"""A node's journal: a write-ahead log with group commit.

``append`` buffers records. ``flush`` is called once per event-loop iteration, and passes them to a
:class:`Writer`, which writes and syncs them.

A record's *position* is its sequence number since the process started. After a sync, ``on_synced(position)``
is called on the event loop, and all records up to that position are durable. A failure is final:
``on_failure`` gets the reason, and no further record is reported as synced.
"""

import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Final

from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.types import Position, Slot
from consensus.storage import segments
from consensus.storage.errors import StorageError, storage_error
from consensus.storage.files import Files, run_in_thread
from consensus.storage.format import HEADER_BYTES, SegmentId, encode_header, encode_record, seed_of
from consensus.storage.segments import SEGMENT_BYTES_MIN, RecoveredJournal, SegmentHeadState
from consensus.storage.writer import Job, Writer

HANDOVER_BYTES_MAX: Final = 1 << 18
"""Above this size, the buffer goes to the writer without waiting for the next ``flush``."""
STOP_TIMEOUT_S: Final = 5.0


class Journal:
    """An open journal. Its methods and callbacks run on the loop's thread.

    Args:
        found: the result of :func:`consensus.storage.segments.recover`.
        post: thread-safe; schedules a callback on the loop's thread (``loop.call_soon_threadsafe``).
        soon: like ``post``, but called only from the loop's thread (``loop.call_soon``).

    Attributes:
        position: the number of records appended since the process started.
        synced: how many of these records are durable.
        bytes_used: the size of all closed segments and of the records in the current one.
    """

    def __init__(
        self,
        files: Files,
        folder: Path,
        found: RecoveredJournal,
        segment_bytes: int,
        post: Callable[[Callable[[], None]], object],
        on_synced: Callable[[Position], None],
        on_failure: Callable[[StorageError], None],
        soon: Callable[[Callable[[], None]], object] | None = None,
    ) -> None:
        self.position: Position = 0
        self.synced: Position = 0
        self._files = files
        self._folder = folder
        self._segment_bytes = max(segment_bytes, SEGMENT_BYTES_MIN)
        self._post = post
        self._soon = soon or post
        self._on_synced = on_synced
        self._on_failure = on_failure
        self._callbacks_disabled = False
        self._is_callback_scheduled = False
        self._head_state: SegmentHeadState = found.tracked
        self._last_accepted: AcceptedValue | None = None
        """The latest accepted value. It is applied to ``_head_state`` only when a new segment starts."""
        self._highest_slot_by_closed_segment = dict(found.closed)
        """The highest slot in each full segment of the journal, by segment number, oldest first."""
        self._segment_id: SegmentId = found.current.identity
        self._checksum_seed = found.current.seed
        self._offset = found.current.offset
        self._highest_slot: Slot = found.current.slot
        """The highest slot with a value in the current segment."""
        self._position_before_segment: Position = 0
        """The journal's position when the current segment was started; 0 for the recovered segment."""
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self._last_flush_us = 0
        self._next_segment_id = self._make_next_segment_id()
        self._segment_to_prepare: SegmentId | None = None
        """Tells the next flush that a new segment has begun; None at other times.

        The flush passes it on as :attr:`Job.enter`, which makes the writer switch to the new segment. The
        value identifies the segment after the new one, whose file the writer then creates in advance.
        """
        self._drop_thread: threading.Thread | None = None
        self._unsynced_flushes: deque[tuple[Position, int]] = deque()
        """For each flush that is not durable yet: the position of its last record, and the flush's time."""
        self._writer = Writer(
            files, folder, found.current, self._next_segment_id, self._segment_bytes, self._notify
        )
        self._writer.start()

    @property
    def bytes_used(self) -> int:
        return len(self._highest_slot_by_closed_segment) * self._segment_bytes + self._offset

    def append(self, record: Record, slot: Slot = 0) -> None:
        """Append a record. Afterwards, :attr:`position` is the position of that record.

        ``slot`` is the slot whose value the record contains, or 0 for a record without a value.
        """
        data = encode_record(record, self._checksum_seed)
        if self._offset + len(data) > self._segment_bytes and self._offset > HEADER_BYTES:
            self._start_next_segment()
            data = encode_record(record, self._checksum_seed)  # the new segment has another seed
        if type(record) is AcceptedValue:
            # The head needs only the latest accepted value, because its ballot and its watermark (the slot
            # up to which the log is chosen) are at least as high as those of the earlier ones.
            self._last_accepted = record
        else:
            self._head_state = self._head_state.after(record)
        self.position += 1
        self._buffer.append(data)
        self._offset += len(data)
        self._buffered_bytes += len(data)
        if slot > self._highest_slot:
            self._highest_slot = slot
        if self._buffered_bytes > HANDOVER_BYTES_MAX:
            self.flush(self._last_flush_us)

    def flush(self, now_us: int, at_once: bool = False) -> None:
        """Pass the buffer to the writer; this is cheap if the buffer is empty.

        With ``at_once``, the write may run on the caller's thread and block it (:meth:`Writer.put`).
        ``on_synced`` is called later in any case.
        """
        if not self._buffer:
            return
        parts = self._buffer
        job = Job(parts[0] if len(parts) == 1 else b"".join(parts), self.position, self._segment_to_prepare)
        self._segment_to_prepare = None
        self._last_flush_us = now_us
        self._unsynced_flushes.append((self.position, now_us))
        self._buffer = []
        self._buffered_bytes = 0
        was_written_here = self._writer.put(job, at_once)
        if was_written_here and not self._is_callback_scheduled:
            self._is_callback_scheduled = True
            self._soon(self._on_progress)

    def oldest_unsynced_age_us(self, now_us: int) -> int:
        """The time since the oldest unsynced record was flushed; 0 if there is none."""
        if not self._unsynced_flushes:
            return 0
        _, flushed_at_us = self._unsynced_flushes[0]
        return now_us - flushed_at_us

    def drop_below(self, slot: Slot) -> None:
        """Remove closed segments, oldest first, and stop at the first one that has a slot above ``slot``.

        Call this only when a checkpoint at or above ``slot`` is durable. The files are removed on a thread,
        and a second call has no effect while that thread is running.
        """
        if self._drop_thread is not None and self._drop_thread.is_alive():
            return
        if self._position_before_segment and self.synced <= self._position_before_segment:
            return  # the current segment's head, which repeats the promise, is not durable yet
        highest_slots = self._highest_slot_by_closed_segment
        segment_numbers = list(takewhile(lambda number: highest_slots[number] <= slot, highest_slots))
        if not segment_numbers:
            return
        for number in segment_numbers:
            del highest_slots[number]
        self._drop_thread = run_in_thread(partial(self._remove_segments, segment_numbers, slot), "drop")

    def _remove_segments(self, segment_numbers: list[int], slot: Slot) -> None:
        try:
            segments.drop(
                self._files, self._folder, segment_numbers, keep_from=segment_numbers[-1] + 1, slot=slot
            )
        except OSError as error:
            self._writer.fail(storage_error("dropping segments of", self._folder, error))

    def close(self, timeout_s: float = STOP_TIMEOUT_S) -> bool:
        """Sync all appended records and stop the writer's thread. Returns False after a timeout.

        No callback is called afterwards.
        """
        self.flush(self._last_flush_us)
        self._callbacks_disabled = True
        if self._drop_thread is not None:
            self._drop_thread.join(timeout_s)
        return self._writer.stop(timeout_s)

    def _start_next_segment(self) -> None:
        self.flush(self._last_flush_us)
        self._highest_slot_by_closed_segment[self._segment_id.number] = self._highest_slot
        self._segment_id = self._next_segment_id
        self._next_segment_id = self._segment_to_prepare = self._make_next_segment_id()
        self._checksum_seed = seed_of(encode_header(self._segment_id))
        if self._last_accepted is not None:
            self._head_state = self._head_state.after(self._last_accepted)
        head = encode_record(self._head_state.head(self._segment_id.incarnation), self._checksum_seed)
        self._buffer = [head]
        self._offset = HEADER_BYTES + len(head)
        self._highest_slot = 0
        self._position_before_segment = self.position

    def _make_next_segment_id(self) -> SegmentId:
        node, incarnation, number, _ = self._segment_id
        return segments.identity_for(node, incarnation, number + 1, self._segment_bytes)

    # --- callbacks from the writer ---------------------------------------------

    def _notify(self) -> None:
        """Schedule :meth:`_on_progress`, unless it is scheduled already. Runs on the writer's thread."""
        if not self._is_callback_scheduled:
            self._is_callback_scheduled = True
            self._post(self._on_progress)

    def _on_progress(self) -> None:
        self._is_callback_scheduled = False
        if self._callbacks_disabled:
            return
        failure, synced = self._writer.failure, self._writer.synced
        if failure is not None:
            self._callbacks_disabled = True
            self._on_failure(failure)
        elif synced > self.synced:
            self.synced = synced
            unsynced_flushes = self._unsynced_flushes
            while unsynced_flushes and unsynced_flushes[0][0] <= synced:
                unsynced_flushes.popleft()
            self._on_synced(synced)
