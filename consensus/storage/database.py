"""Opens the SQLite files of checkpoints, and limits their size while other programs read them.

While another program holds a read transaction, SQLite cannot truncate the write-ahead log (WAL), which then
grows with every checkpoint. Once the WAL is larger than the primary file, the node copies the newest
checkpoint to a second file, the *standby*, and writes further checkpoints there. The other program continues
to read the primary file. When it has finished, the node moves the checkpoint back and removes the standby.
So whenever a standby file exists, it holds the newest checkpoint.
"""

import logging
import os
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

from consensus.storage.files import Files

LOCK_WAIT_S: Final = 1.0
_PRIMARY_CODE_MASK: Final = 0xFF
_COPY_PAGES: Final = 2_000
"""The number of pages in one step of a copy. After each step, the copy is aborted if the node is stopping."""
_BUSY_CODES: Final = frozenset((sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED, sqlite3.SQLITE_PROTOCOL))
_NO_SHARED_MEMORY_CODES: Final = frozenset(
    {
        sqlite3.SQLITE_IOERR_SHMLOCK,
        sqlite3.SQLITE_IOERR_SHMMAP,
        sqlite3.SQLITE_IOERR_SHMOPEN,
        sqlite3.SQLITE_IOERR_SHMSIZE,
    }
)

_log = logging.getLogger(__name__)


def connect(path: Path, wait_s: float = LOCK_WAIT_S) -> sqlite3.Connection:
    """Open a checkpoint's file in WAL mode, in which readers do not block the writer.

    Raises:
        sqlite3.Error: the file cannot be opened, or another program keeps it locked for ``wait_s``.
    """
    try:
        return _open(path, wait_s, locking_mode="NORMAL")
    except sqlite3.Error as error:
        if getattr(error, "sqlite_errorcode", 0) not in _NO_SHARED_MEMORY_CODES:
            raise
    # WAL mode normally needs a memory-mapped file. Some network file systems and the shared folders of
    # virtual machines do not support that. An exclusive connection works without such a file, but other
    # programs must wait until the connection is closed.
    return _open(path, wait_s, locking_mode="EXCLUSIVE")


def _open(path: Path, wait_s: float, locking_mode: str) -> sqlite3.Connection:
    database = sqlite3.connect(path, timeout=wait_s, isolation_level=None, check_same_thread=False)
    try:
        database.execute(f"PRAGMA locking_mode={locking_mode}")
        database.execute("PRAGMA journal_mode=WAL")
        sync_fully(database)
        # The first read maps the WAL's index into memory. Read now, so that a failure to map it shows here.
        database.execute("SELECT count(*) FROM sqlite_master")
    except BaseException:
        database.close()
        raise
    return database


def sync_fully(database: sqlite3.Connection) -> None:
    """Make the commits of this connection survive a power cut."""
    database.execute("PRAGMA synchronous=FULL")
    database.execute("PRAGMA fullfsync=ON")  # macOS: a sync flushes the disk's own cache


def is_busy(error: sqlite3.Error) -> bool:
    return primary_code(error) in _BUSY_CODES


def primary_code(error: sqlite3.Error) -> int:
    """SQLite's primary result code; 0 for an error of the Python module itself."""
    return getattr(error, "sqlite_errorcode", 0) & _PRIMARY_CODE_MASK


def standby(path: Path) -> Path:
    return path.with_name(f"{path.stem}.standby{path.suffix}")


def newest(path: Path) -> Path:
    """The file that holds the newest checkpoint. The next checkpoint is written to the same file."""
    standby_path = standby(path)
    return standby_path if standby_path.exists() else path


def limit_wal_size(database: sqlite3.Connection, path: Path, stopping: Callable[[], bool]) -> None:
    """Limit the size of the WAL after a checkpoint was written.

    Normally this truncates the WAL. If a reader prevents that and the WAL has outgrown the primary file, the
    checkpoint moves to the standby file. It moves back once the reader has finished. After an error, the
    checkpoint stays as it is, and the next call tries again.

    Args:
        database: a connection to ``newest(path)`` without an open transaction.
        path: the primary file.
        stopping: returns True if the node is stopping, which aborts a copy.
    """
    standby_path = standby(path)
    try:
        if standby_path.exists():
            # Move the checkpoint back if the reader has finished. Only then can the WAL be truncated.
            with closing(connect(path, wait_s=0)) as primary:
                if _truncate_wal(primary):
                    _copy(database, primary, stopping)
                    _truncate_wal(primary)
                    _remove(standby_path)
        elif not _truncate_wal(database) and _file_size(path, "-wal") > _file_size(path):
            _log.warning("a program keeps reading %s: newer checkpoints go to %s", path, standby_path.name)
            _move_to_standby(database, standby_path, stopping)
    except (sqlite3.Error, OSError) as error:
        is_locked = isinstance(error, sqlite3.Error) and is_busy(error)
        if not is_locked:
            _log.warning("the WAL of %s stays as it is: %s", path, error)


def _truncate_wal(database: sqlite3.Connection) -> bool:
    """Merge the WAL into the file, and empty the WAL. Returns False if a reader prevents it."""
    database.execute("PRAGMA busy_timeout=0")
    is_blocked: int = database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
    return not is_blocked


def _move_to_standby(database: sqlite3.Connection, standby_path: Path, stopping: Callable[[], bool]) -> None:
    """Copy the newest checkpoint to ``standby_path``, through a temporary file and a rename."""
    temporary_path = standby_path.with_name(standby_path.name + ".new")
    for leftover in (temporary_path, standby_path):
        _remove(leftover)
    with closing(sqlite3.connect(temporary_path, isolation_level=None)) as target:
        sync_fully(target)
        _copy(database, target, stopping)
    temporary_path.replace(standby_path)
    Files().sync_folder(standby_path.parent)


def _copy(source: sqlite3.Connection, target: sqlite3.Connection, stopping: Callable[[], bool]) -> None:
    """Replace the content of ``target`` with that of ``source``, in one durable transaction."""

    def abort_if_needed(status: int, remaining: int, total: int) -> None:
        if (status & _PRIMARY_CODE_MASK) in _BUSY_CODES:
            raise sqlite3.OperationalError("another program has locked it")
        if stopping():
            raise sqlite3.OperationalError("the node stops")

    source.backup(target, pages=_COPY_PAGES, progress=abort_if_needed)


def _file_size(path: Path, suffix: str = "") -> int:
    try:
        return os.stat(f"{path}{suffix}").st_size
    except FileNotFoundError:
        return 0


def _remove(path: Path) -> None:
    """Remove a file and its WAL durably, so that a crash cannot bring it back as the newest checkpoint."""
    for suffix in ("", "-wal", "-shm", "-journal"):
        Path(f"{path}{suffix}").unlink(missing_ok=True)
    Files().sync_folder(path.parent)
