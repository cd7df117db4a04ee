"""The file operations of the storage layer, in a class that tests can replace.

All durable writes go through :class:`Files`. A subclass can make a write fail, stall, stop halfway or flip a
bit, to test how the journal and its recovery handle disk faults.

Sandboxes, containers and network file systems lack some of the fast system calls that make data durable. Each
such call has a slower but equally durable fallback here. Once the system has refused a call, only the
fallback is used.
"""

import errno
import fcntl
import logging
import os
import shutil
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

# These two flags are 0 on a platform that lacks them.
_DSYNC_FLAG: Final = getattr(os, "RWF_DSYNC", 0)
_FULL_SYNC: Final = getattr(fcntl, "F_FULLFSYNC", 0)
_ZEROS: Final = bytes(1 << 18)
_UNSUPPORTED_ERRNOS: Final = frozenset(
    (errno.EOPNOTSUPP, errno.ENOTSUP, errno.ENOSYS, errno.EINVAL, errno.ENOTTY, errno.EBADF, errno.EPERM)
)
"""Error numbers with which kernels, seccomp filters and file systems refuse an unsupported operation.

It is safe to try the fallback after one of them. A write that has already started never fails with these
numbers. And if the cause is something other than missing support, the fallback fails too.
"""

THREADS_ADVICE: Final = "raise the limit of processes (ulimit -u, or the container's pids limit)"

_log = logging.getLogger(__name__)

_fdatasync: Final = getattr(os, "fdatasync", os.fsync)  # macOS has only fsync


def run_in_thread(work: Callable[[], object], name: str) -> threading.Thread | None:
    """Run ``work`` on a new thread, or on the calling thread if the system allows no further thread.

    Containers limit the total number of processes and threads. Returns the new thread, or None if the work
    ran on the calling thread.
    """
    thread = threading.Thread(target=work, name=name, daemon=True)
    try:
        thread.start()
    except RuntimeError:
        _log.warning("cannot start another thread; %s", THREADS_ADVICE)
        work()
        return None
    return thread


def _full_sync(fd: int) -> bool:
    """Sync, and flush the disk's own cache (macOS). Returns False if the file system cannot."""
    try:
        fcntl.fcntl(fd, _FULL_SYNC)
    except OSError as error:
        if error.errno not in _UNSUPPORTED_ERRNOS:
            raise
        return False
    return True


class Files:
    """Operations on the real file system. Each of them raises OSError if it fails."""

    _can_write_and_sync = bool(_DSYNC_FLAG)
    """Whether one system call can write and sync."""
    _can_full_sync = bool(_FULL_SYNC)
    """Whether a sync can flush the disk's own cache (macOS)."""
    _can_sync_folder = True
    """Whether one folder can be synced. If not, all file systems are synced instead."""
    room_maker: Callable[[int], None] | None = None
    """Called with a size before a large write.

    If the disk lacks room for it, the function deletes expendable files.
    """

    def free_bytes(self, path: Path) -> int:
        """The free space on the disk of ``path``; unlimited if a network file system reports no size."""
        usage = shutil.disk_usage(path)
        return usage.free if usage.total else sys.maxsize

    def make_room(self, size: int) -> None:
        """Ask ``room_maker``, if there is one, to free disk space for a write of ``size`` bytes.

        Call this before a write that the node cannot do without, since a failed sync must not be retried.
        """
        if self.room_maker is not None:
            self.room_maker(size)

    def open(self, path: Path) -> int:
        """Create or truncate a file, and open it for reading and writing."""
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)

    def write(self, fd: int, data: bytes, offset: int) -> None:
        """Write all of ``data``. It is durable after the next :meth:`sync`."""
        remaining_data = memoryview(data)
        while remaining_data:
            bytes_written = os.pwrite(fd, remaining_data, offset)
            remaining_data = remaining_data[bytes_written:]
            offset += bytes_written

    def write_durably(self, fd: int, data: bytes, offset: int) -> None:
        """Write all of ``data`` and return when it is durable.

        If the kernel supports it, a single system call (``pwritev2`` with ``RWF_DSYNC``) both writes and
        syncs. That is faster than two calls, because each call releases and reacquires the GIL.
        """
        if self._can_write_and_sync:
            try:
                if os.pwritev(fd, (data,), offset, _DSYNC_FLAG) == len(data):
                    return
            except OSError as error:
                if error.errno not in _UNSUPPORTED_ERRNOS:
                    raise
                self._can_write_and_sync = False
                _log.warning("synchronous writes are not supported (%s): using fdatasync", error.strerror)
        self.write(fd, data, offset)
        self.sync_data(fd)

    def zero(self, fd: int, start: int, end: int) -> None:
        """Fill the file with zeros from offset ``start`` to offset ``end``.

        Unlike a hole in a sparse file, written zeros occupy disk blocks. Later writes to this range
        therefore do not change the file's metadata.
        """
        while start < end:
            size = min(len(_ZEROS), end - start)
            self.write(fd, _ZEROS[:size], start)
            start += size

    def sync_data(self, fd: int) -> None:
        """Make a file's content and size durable."""
        if not self._try_full_sync(fd):
            _fdatasync(fd)

    def sync(self, fd: int) -> None:
        """Make a file and its metadata durable."""
        if not self._try_full_sync(fd):
            os.fsync(fd)

    def _try_full_sync(self, fd: int) -> bool:
        if self._can_full_sync and not _full_sync(fd):
            self._can_full_sync = False
        return self._can_full_sync

    def sync_folder(self, path: Path) -> None:
        """Make renames and removals in a folder durable."""
        if self._can_sync_folder:
            fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            try:
                if not (self._can_full_sync and _full_sync(fd)):  # its files may allow what a folder refuses
                    os.fsync(fd)
                return
            except OSError as error:
                if error.errno not in _UNSUPPORTED_ERRNOS:
                    raise
                self._can_sync_folder = False
                _log.warning("cannot sync %s (%s): syncing all file systems instead", path, error.strerror)
            finally:
                os.close(fd)
        os.sync()

    def make_folder(self, path: Path, mode: int = 0o777) -> None:
        """Create a folder and its missing parents durably.

        Each new folder's name is synced, since syncing a file inside it would not make the folder durable.
        """
        missing = [each for each in (path, *path.parents) if not each.exists()]
        path.mkdir(mode, parents=True, exist_ok=True)
        for each in missing:
            self.sync_name(each)

    def sync_name(self, path: Path) -> None:
        try:
            self.sync_folder(path.parent)
        except PermissionError:  # the parent may be used, but not listed
            os.sync()

    def close(self, fd: int) -> None:
        os.close(fd)

    def read(self, path: Path) -> bytes:
        return path.read_bytes()

    def rename(self, old: Path, new: Path) -> None:
        """Rename a file atomically, replacing ``new``."""
        old.replace(new)

    def remove(self, path: Path) -> None:
        path.unlink(missing_ok=True)

    def names(self, path: Path) -> list[str]:
        return sorted(os.listdir(path))

    def replace_file(self, path: Path, data: bytes) -> None:
        """Replace the content of a small file atomically and durably."""
        temporary_path = path.with_name(path.name + ".new")
        fd = self.open(temporary_path)
        try:
            self.write(fd, data, 0)
            self.sync(fd)
        finally:
            self.close(fd)
        self.rename(temporary_path, path)
        self.sync_folder(path.parent)
