"""Writes the journal's bytes to its segment files, in order. Each write is synced before the next one starts.

The event loop queues jobs, and the writer's thread writes them. Jobs that are queued during one write are
merged into the next write (group commit).

If the event loop is allowed to block and the disk is fast, the loop writes a job itself. Passing the job to
the thread and the result back would cost more CPU time than the write.
"""

import threading
import time
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from msgspec import Struct

from consensus.protocol.types import Position
from consensus.storage import segments
from consensus.storage.errors import StorageError, storage_error
from consensus.storage.files import Files, run_in_thread
from consensus.storage.format import HEADER_BYTES, SegmentId, marked

BATCH_BYTES_MAX: Final = 1 << 20
"""Jobs are merged into one write until it reaches this size.

The last job may take the write beyond this size, but not beyond ``format.COMMIT_BYTES_MAX``.
"""
SLOW_NS: Final = 5_000_000
SLOW_FOR_NS: Final = 1_000_000_000
"""How long the event loop leaves all writes to the writer's thread after the disk has proved slow.

The disk is slow if both the last write and the average write took more than ``SLOW_NS``.
"""
AVERAGED_WRITES: Final = 8
"""Over about how many writes the moving average of the write time is taken.

A single write proves little. On a busy machine it often seems slow only because the process has waited for a
core.
"""


class Job(Struct):
    data: bytes
    position: Position
    """The position (sequence number in the journal) of the last record in ``data``."""
    enter: SegmentId | None = None
    """Set if ``data`` begins a new segment, to which the writer must first switch.

    The value identifies the segment after that new one, so that the writer can create its file in advance.
    """


_STOP: Final = Job(b"", -1)


class Writer:
    """Writes and syncs the journal's records, on a thread of its own.

    Its methods run on the event loop's thread, except where noted.

    Args:
        following: the identity of the next segment.
        notify: called on the writer's thread after that thread has changed :attr:`synced` or :attr:`failure`.
    """

    def __init__(
        self,
        files: Files,
        folder: Path,
        segment: segments.OpenSegment,
        following: SegmentId,
        size: int,
        notify: Callable[[], None],
    ) -> None:
        self.synced: Position = 0
        """All records up to this position are durable."""
        self.failure: StorageError | None = None
        self._files = files
        self._folder = folder
        self._fd = segment.fd
        self._segment_number = segment.identity.number
        self._next_segment = following
        self._offset = segment.offset
        self._segment_bytes = size
        self._notify = notify
        self._last_job_position: Position = 0
        """The position of the last job. When ``synced`` reaches it, the writer's thread is idle."""
        self._slow_until_ns = 0
        self._mean_write_ns = 0
        self._jobs: SimpleQueue[Job] = SimpleQueue()
        self._preparer: _SegmentPreparer | None = None
        self._thread = threading.Thread(target=self._run, name="journal", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def put(self, job: Job, at_once: bool = False) -> bool:
        """Write a job after the earlier ones. After a failure, the job is dropped.

        With ``at_once``, the calling thread writes the job itself. But it queues the job as usual if the
        writer's thread is busy, if the job starts a new segment, or if recent writes were slow.

        Returns:
            Whether the calling thread did the write. If so, :attr:`synced` or :attr:`failure` has changed.
        """
        if self.failure is not None:
            return False
        is_idle = self.synced == self._last_job_position
        self._last_job_position = job.position
        disk_is_fast = time.monotonic_ns() >= self._slow_until_ns
        if not at_once or not is_idle or not disk_is_fast or job.enter is not None:
            self._jobs.put(job)
            return False
        try:
            self._write(job.data, job.position)
        except OSError as error:
            self.failure = self._storage_error(error)
        return True

    def stop(self, timeout_s: float) -> bool:
        """Write the queued jobs and join the thread. Returns False after a timeout."""
        self._jobs.put(_STOP)
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    # --- on the writer's thread ------------------------------------------------

    def _run(self) -> None:
        try:
            self._write_jobs_until_stopped()
            self._files.close(self._fd)
            if self._preparer is not None:
                self._files.close(self._preparer.wait_for_fd())
        except OSError as error:
            self.fail(self._storage_error(error))
        except StorageError as error:
            self.fail(error)

    def _storage_error(self, error: OSError) -> StorageError:
        return storage_error("writing", segments.segment_path(self._folder, self._segment_number), error)

    def _write(self, data: bytes, position: Position) -> None:
        """Write and sync. This runs on the writer's thread or on the loop's, but never on both at once."""
        started_ns = time.monotonic_ns()
        self._files.write_durably(self._fd, marked(data), self._offset)
        ended_ns = time.monotonic_ns()
        self._mean_write_ns += (ended_ns - started_ns - self._mean_write_ns) // AVERAGED_WRITES
        if min(ended_ns - started_ns, self._mean_write_ns) > SLOW_NS:
            self._slow_until_ns = ended_ns + SLOW_FOR_NS
        self._offset += len(data)
        # Start to create the next segment once the current one is half full.
        if self._preparer is None and self._offset > self._segment_bytes // 2:
            self._preparer = _SegmentPreparer(
                self._files, self._folder, self._next_segment, self._segment_bytes, self.fail
            )
        self.synced = position

    def _write_jobs_until_stopped(self) -> None:
        jobs = self._jobs
        deferred_job: Job | None = None  # taken from the queue, but could not join the previous write
        while True:
            job = deferred_job or jobs.get()
            deferred_job = None
            if job is _STOP:
                return
            if job.enter is not None:
                self._switch_segment(job.enter)
            data, position = job.data, job.position
            if not jobs.empty():
                parts, batch_bytes = [data], len(data)
                while batch_bytes < BATCH_BYTES_MAX and not jobs.empty():
                    job = jobs.get()
                    if job is _STOP or job.enter is not None:
                        deferred_job = job
                        break
                    parts.append(job.data)
                    batch_bytes += len(job.data)
                    position = job.position
                data = b"".join(parts)
            self._write(data, position)
            self._notify()

    def _switch_segment(self, segment_after_next: SegmentId) -> None:
        """Switch to the next segment. All earlier writes are synced."""
        identity, self._next_segment = self._next_segment, segment_after_next
        preparer = self._preparer or _SegmentPreparer(
            self._files, self._folder, identity, self._segment_bytes, self.fail
        )
        self._preparer = None
        fd = preparer.wait_for_fd()
        self._files.close(self._fd)
        segments.publish(self._files, self._folder, identity.number)
        self._fd, self._segment_number, self._offset = fd, identity.number, HEADER_BYTES

    def fail(self, error: StorageError) -> None:
        """Record the first failure, after which no job is accepted. Thread-safe.

        If another thread failed, jobs that are already queued may still be written. The journal never reports
        them as durable.
        """
        self.failure = self.failure or error
        self._notify()


class _SegmentPreparer:
    """Creates the next segment on a thread while the journal uses the current one."""

    def __init__(
        self,
        files: Files,
        folder: Path,
        identity: SegmentId,
        size: int,
        on_failure: Callable[[StorageError], None],
    ) -> None:
        self._fd = -1
        self.failure: StorageError | None = None

        def prepare_segment() -> None:
            try:
                self._fd = segments.prepare(files, folder, identity, size)
            except OSError as error:
                self.failure = storage_error("creating a segment in", folder, error)
                on_failure(self.failure)

        self._thread = run_in_thread(prepare_segment, "segment")

    def wait_for_fd(self) -> int:
        """Wait until the segment is ready, and return its file descriptor.

        Raises:
            StorageError: the segment could not be created.
        """
        if self._thread is not None:
            self._thread.join()
        if self.failure is not None:
            raise self.failure
        return self._fd
