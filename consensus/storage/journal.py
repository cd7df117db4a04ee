"""A node's journal: a log of records in segments, with group commit.

``append`` buffers records. ``flush``, called once per event-loop iteration, passes them to the writer. After
a sync, ``on_synced(position)`` is called on the event loop. A record's *position* is its sequence number in
this process, and all records up to ``position`` are then durable. A failure is final: ``on_failure`` gets the
reason, and no further record is reported as synced.
"""

from __future__ import annotations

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
from consensus.storage.segments import SEGMENT_BYTES_MIN, Found, Tracked
from consensus.storage.writer import Job, Writer

HANDOVER_BYTES_MAX: Final = 1 << 18
"""Above this size, the buffer goes to the writer without waiting for the next ``flush``."""
STOP_TIMEOUT_S: Final = 5.0


class Journal:
    """An open journal. Its methods and callbacks run on the loop's thread.

    Args:
        files: the file system.
        folder: the journal's folder, after recovery.
        found: the result of :func:`consensus.storage.segments.recover`.
        segment_bytes: size of further segments.
        post: thread-safe; schedules a callback on the loop's thread (``loop.call_soon_threadsafe``).
        on_synced: called with the highest durable position; it may skip positions.
        on_failure: called once, with the first failure.
        soon: schedules a callback from the loop's own thread (``loop.call_soon``).

    Attributes:
        position: records appended since the process started.
        synced: how many of these records are durable.
        bytes_used: size of all closed segments and of the records in the current one.
    """

    def __init__(
        self,
        files: Files,
        folder: Path,
        found: Found,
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
        self._callbacks_ended = False
        self._callback_scheduled = False
        self._tracked: Tracked = found.tracked
        """The state that the next segment repeats at its start, once ``_last_accepted`` is applied to it."""
        self._last_accepted: AcceptedValue | None = None
        self._closed_segments = dict(found.closed)
        """The highest slot of each closed segment, by segment number, oldest first."""
        self._identity: SegmentId = found.current.identity
        self._seed = found.current.seed
        self._offset = found.current.offset
        self._highest_slot: Slot = found.current.slot
        self._segment_start: Position = 0
        """The position before the current segment's first record."""
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self._flushed_us = 0
        self._next_segment = self._next_identity()
        self._entering: SegmentId | None = None
        """Set when a new segment starts, so that the writer's next job switches files; see
        :attr:`Job.enter`.
        """
        self._drop_thread: threading.Thread | None = None
        self._unsynced: deque[tuple[Position, int]] = deque()
        """For each flush that is not durable yet: the position of its last record, and its time."""
        self._writer = Writer(
            files, folder, found.current, self._next_segment, self._segment_bytes, self._notify
        )
        self._writer.start()

    @property
    def bytes_used(self) -> int:
        return len(self._closed_segments) * self._segment_bytes + self._offset

    def append(self, record: Record, slot: Slot = 0) -> None:
        """Append a record; :attr:`position` is then its position. ``slot`` is its value's slot, or 0."""
        data = encode_record(record, self._seed)
        if self._offset + len(data) > self._segment_bytes and self._offset > HEADER_BYTES:
            self._roll()
            data = encode_record(record, self._seed)  # the new segment has another seed
        if type(record) is AcceptedValue:
            # Only the last one counts: its ballot and watermark are at least those of the earlier ones.
            self._last_accepted = record
        else:
            self._tracked = self._tracked.after(record)
        self.position += 1
        self._buffer.append(data)
        self._offset += len(data)
        self._buffered_bytes += len(data)
        if slot > self._highest_slot:
            self._highest_slot = slot
        if self._buffered_bytes > HANDOVER_BYTES_MAX:
            self.flush(self._flushed_us)

    def flush(self, now_us: int, at_once: bool = False) -> None:
        """Pass the buffer to the writer; this is cheap if it is empty.

        With ``at_once``, the write may run on the caller's thread and block it (:meth:`Writer.put`).
        ``on_synced`` is called later in any case.
        """
        if not self._buffer:
            return
        parts = self._buffer
        job = Job(parts[0] if len(parts) == 1 else b"".join(parts), self.position, self._entering)
        self._entering = None
        self._flushed_us = now_us
        self._unsynced.append((self.position, now_us))
        self._buffer = []
        self._buffered_bytes = 0
        if self._writer.put(job, at_once) and not self._callback_scheduled:
            self._callback_scheduled = True
            self._soon(self._on_progress)

    def oldest_unsynced_us(self, now_us: int) -> int:
        """The time since the oldest unsynced record was flushed; 0 if there is none."""
        return now_us - self._unsynced[0][1] if self._unsynced else 0

    def drop_below(self, slot: Slot) -> None:
        """Remove the oldest closed segments, up to the first one with a slot above ``slot``.

        Call this only when a checkpoint at or above ``slot`` is durable. It runs on a thread; a second call
        has no effect while that thread is running.
        """
        if self._drop_thread is not None and self._drop_thread.is_alive():
            return
        if self._segment_start and self.synced <= self._segment_start:
            return  # the current segment's head, which repeats the promise, is not durable yet
        numbers = list(takewhile(lambda number: self._closed_segments[number] <= slot, self._closed_segments))
        if not numbers:
            return
        for number in numbers:
            del self._closed_segments[number]
        self._drop_thread = run_in_thread(partial(self._drop, numbers, slot), "drop")

    def _drop(self, numbers: list[int], slot: Slot) -> None:
        try:
            segments.drop(self._files, self._folder, numbers, numbers[-1] + 1, slot)
        except OSError as error:
            self._writer.fail(storage_error("dropping segments of", self._folder, error))

    def close(self, timeout_s: float = STOP_TIMEOUT_S) -> bool:
        """Sync all appended records and stop the thread. Returns False if the disk is too slow.

        No callback is called afterwards.
        """
        self.flush(self._flushed_us)
        self._callbacks_ended = True
        if self._drop_thread is not None:
            self._drop_thread.join(timeout_s)
        return self._writer.stop(timeout_s)

    def _roll(self) -> None:
        """Close the current segment and start the next one with the state that it must repeat."""
        self.flush(self._flushed_us)
        self._closed_segments[self._identity.number] = self._highest_slot
        self._identity = self._next_segment
        self._next_segment = self._entering = self._next_identity()
        self._seed = seed_of(encode_header(self._identity))
        if self._last_accepted is not None:
            self._tracked = self._tracked.after(self._last_accepted)
        head = encode_record(self._tracked.head(self._identity.incarnation), self._seed)
        self._buffer = [head]
        self._offset = HEADER_BYTES + len(head)
        self._highest_slot = 0
        self._segment_start = self.position

    def _next_identity(self) -> SegmentId:
        node, incarnation, number, _ = self._identity
        return segments.identity_for(node, incarnation, number + 1)

    # --- callbacks from the writer ---------------------------------------------

    def _notify(self) -> None:
        """Schedule :meth:`_on_progress`, unless it is scheduled already. Runs on the writer's thread."""
        if not self._callback_scheduled:
            self._callback_scheduled = True
            self._post(self._on_progress)

    def _on_progress(self) -> None:
        self._callback_scheduled = False
        if self._callbacks_ended:
            return
        failure, synced = self._writer.failure, self._writer.synced
        if failure is not None:
            self._callbacks_ended = True
            self._on_failure(failure)
        elif synced > self.synced:
            self.synced = synced
            unsynced = self._unsynced
            while unsynced and unsynced[0][0] <= synced:
                unsynced.popleft()
            self._on_synced(synced)
