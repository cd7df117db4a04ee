"""A node's checkpoint: one SQLite file with the state at one slot, written in one transaction.

Other programs may open the file with ``sqlite3`` while the node runs (see :mod:`consensus.storage.database`).
SQLite's setting ``synchronous=FULL`` makes the commit durable. The node's connection is open only while a
checkpoint is written. Closing it merges SQLite's write-ahead log into the file.

A *capture* is a snapshot of the state in memory. The event loop reads its rows in pieces, and a thread writes
each piece to the file.
"""

import logging
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import groupby
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Final

from consensus.core.step_io import Capture
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.messages.rows import TABLES, Row, meta_number
from consensus.protocol.types import Slot
from consensus.storage import database as database_file
from consensus.storage.errors import NewerData, StorageError, storage_error
from consensus.storage.files import THREADS_ADVICE

_log = logging.getLogger(__name__)

FORMAT: Final = 1
"""``PRAGMA user_version`` of the files that this version reads and writes."""
APPLICATION_ID: Final = 0x5042414E  # "PBAN" in ASCII
PIECE_ROWS: Final = 2_000
"""Maximum number of rows read from a capture in one event-loop iteration."""
_STATEMENT_ROWS: Final = 500
"""Maximum number of rows in one SQL statement. Every call into SQLite releases and reacquires the GIL, so one
statement per row would slow down the event loop."""
_LOCK_WAIT_S: Final = database_file.LOCK_WAIT_S
_LOCK_RETRY_S: Final = 0.05
_ACCESS_ERRORS: Final = frozenset(
    {
        sqlite3.SQLITE_BUSY,
        sqlite3.SQLITE_CANTOPEN,
        sqlite3.SQLITE_FULL,
        sqlite3.SQLITE_IOERR,
        sqlite3.SQLITE_PERM,
        sqlite3.SQLITE_READONLY,
    }
)
"""Result codes for access and I/O problems, as opposed to damaged content."""
_COLUMNS: Final = {table: tuple(column.split()[0] for column in columns) for table, columns in TABLES.items()}


class CheckpointDamaged(Exception):
    """The file exists but is not a valid checkpoint; the error message says why."""


class CheckpointWriter:
    """Writes one checkpoint at a time, on a thread. The public methods and callbacks run on the event loop.

    Args:
        path: the SQLite file; created if it does not exist.
        post: thread-safe; schedules a callback on the loop's thread.
        on_done: called with the slot when a checkpoint is durable.
        on_failure: called once when the disk fails; the previous checkpoint stays intact.
    """

    def __init__(
        self,
        path: Path,
        post: Callable[[Callable[[], None]], object],
        on_done: Callable[[Slot], None],
        on_failure: Callable[[StorageError], None],
    ) -> None:
        self._path = path
        self._post = post
        self._on_done = on_done
        self._on_failure = on_failure
        self._capture: Capture | None = None
        self._pieces: SimpleQueue[list[Row] | None] = SimpleQueue()
        """Rows for the thread. An empty list means that all rows were sent; None cancels the checkpoint."""
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def busy(self) -> bool:
        return self._capture is not None

    def begin(self, capture: Capture, first: Callable[[], object] = lambda: None) -> None:
        """Start to write ``capture``, a snapshot of the state, on a thread that first calls ``first``."""
        assert self._capture is None, "one checkpoint at a time"
        self._capture = capture
        self._pieces = SimpleQueue()
        thread = threading.Thread(
            target=self._run,
            args=(capture.slot, capture.replace, self._pieces, first),
            name="checkpoint",
            daemon=True,
        )
        try:
            thread.start()
        except RuntimeError:
            failure = StorageError(f"no thread for a checkpoint can be started; {THREADS_ADVICE}")
            self._post(lambda: self._finish(capture.slot, failure))
        else:
            self._thread = thread

    def stop(self, timeout_s: float) -> bool:
        """Abandon a checkpoint in progress and wait for the thread. Returns False after a timeout."""
        self._stopping.set()
        self._capture = None
        self._pieces.put(None)
        if self._thread is not None:
            self._thread.join(timeout_s)
            return not self._thread.is_alive()
        return True

    def _send_piece(self) -> None:
        if self._capture is not None:
            self._pieces.put(self._capture.take(PIECE_ROWS))

    def _finish(self, slot: Slot, failure: StorageError | None) -> None:
        if self._stopping.is_set():
            return
        self._capture = None
        if failure is None:
            self._on_done(slot)
        else:
            self._on_failure(failure)

    # --- on the thread -----------------------------------------------------------

    def _run(
        self,
        slot: Slot,
        is_whole_state: bool,
        pieces: SimpleQueue[list[Row] | None],
        first: Callable[[], object],
    ) -> None:
        failure: StorageError | None = None
        try:
            first()
            database = self._open_transaction()
            if database is None:
                return
            with closing(database):
                if not self._write_and_commit(database, is_whole_state, pieces):
                    return
                database_file.limit_wal_size(database, self._path, self._stopping.is_set)
        except sqlite3.Error as error:
            failure = _storage_error("writing", self._path, error)
        except OSError as error:
            failure = storage_error("writing", self._path, error)
        self._post(lambda: self._finish(slot, failure))

    def _open_transaction(self) -> sqlite3.Connection | None:
        """Open the file and begin the transaction, waiting while another program has it locked.

        Returns None if :meth:`stop` was called during the wait.
        """
        has_warned = False
        while not self._stopping.is_set():
            try:
                database = _connect(database_file.newest(self._path))
                try:
                    database.execute("BEGIN IMMEDIATE")
                except BaseException:
                    database.close()
                    raise
            except sqlite3.Error as error:
                if not database_file.is_busy(error):
                    raise
                if not has_warned:
                    _log.warning("another program keeps %s locked: the checkpoint waits for it", self._path)
                    has_warned = True
                self._stopping.wait(_LOCK_RETRY_S)  # for some locks, SQLite ignores its busy timeout
            else:
                return database
        return None

    def _write_and_commit(
        self, database: sqlite3.Connection, is_whole_state: bool, pieces: SimpleQueue[list[Row] | None]
    ) -> bool:
        """Write all rows and commit. Returns False if :meth:`stop` was called first.

        The rows are either the whole state or only the changes since the previous checkpoint.
        """
        _make_tables(database)
        if is_whole_state:
            for table in TABLES:
                database.execute(f"DELETE FROM {table}")
        # Request two pieces, so that the event loop can prepare one while this thread writes the other.
        self._post(self._send_piece)
        self._post(self._send_piece)
        while rows := pieces.get():
            self._post(self._send_piece)
            write_rows(database, rows)
        if rows is None or self._stopping.is_set():
            return False
        database.execute("COMMIT")
        return True


def create(path: Path, rows: list[Row]) -> None:
    """Write a whole checkpoint into a new file. The caller syncs the folder.

    Raises:
        StorageError: the disk fails.
    """
    try:
        with closing(_connect(path)) as database:
            database.execute("BEGIN IMMEDIATE")
            _make_tables(database)
            write_rows(database, rows)
            database.execute("COMMIT")
    except sqlite3.Error as error:
        raise _storage_error("writing", path, error) from error


def load(path: Path) -> list[Row]:
    """Read all rows of the checkpoint; an empty list if there is none yet.

    The rows include a hash of the state. The caller has to verify that hash.

    Raises:
        CheckpointDamaged: the file is not a valid checkpoint.
        NewerData: a later release has written it.
        StorageError: the file cannot be opened.
    """
    path = database_file.newest(path)
    if not path.exists():
        return []
    try:
        with closing(_connect(path)) as database:
            check_result = database.execute("PRAGMA quick_check(1)").fetchone()[0]
            if check_result != "ok":
                raise CheckpointDamaged(f"{path}: {check_result}")
            version = database.execute("PRAGMA user_version").fetchone()[0]
            if version == 0:
                return []  # the first checkpoint was not completed
            if version > FORMAT:
                raise NewerData(path, "format", version, FORMAT)
            if version != FORMAT:
                raise CheckpointDamaged(f"{path}: format {version} is not supported, only {FORMAT}")
            rows = list(_read_rows(database))
            if (level := meta_number(rows, "level")) > FEATURE_LEVEL:
                raise NewerData(path, "feature level", level, FEATURE_LEVEL)
            return rows
    except sqlite3.Error as error:
        if database_file.primary_code(error) in _ACCESS_ERRORS:
            raise _storage_error("reading", path, error) from error
        raise CheckpointDamaged(f"{path}: {error}") from error


def slot_in(rows: list[Row]) -> Slot:
    return meta_number(rows, "slot")


def set_aside(path: Path) -> None:
    """Rename the files of a damaged checkpoint, so that they can be examined later.

    Files that an earlier call set aside are removed.
    """
    for file in (path, database_file.standby(path)):
        for sqlite_suffix in ("", "-wal", "-shm"):
            current_path = file.with_name(file.name + sqlite_suffix)
            damaged_path = file.with_name(f"{file.stem}.damaged{file.suffix}{sqlite_suffix}")
            damaged_path.unlink(missing_ok=True)
            if current_path.exists():
                current_path.rename(damaged_path)


def write_rows(database: sqlite3.Connection, rows: list[Row]) -> None:
    """Upsert ``rows`` in order, in the current transaction. A row whose ``values`` is None is deleted."""
    for (table, is_deletion), group in groupby(rows, key=lambda row: (row.table, row.values is None)):
        columns = _COLUMNS[table]
        group_rows = list(group)
        for start in range(0, len(group_rows), _STATEMENT_ROWS):
            chunk = group_rows[start : start + _STATEMENT_ROWS]
            values: list[Any] = []
            if is_deletion:
                placeholders = ",".join(["?"] * len(chunk))
                values = [row.key for row in chunk]
                database.execute(f"DELETE FROM {table} WHERE {columns[0]} IN ({placeholders})", values)
                continue
            for row in chunk:
                values.append(row.key)
                values.extend(row.values or ())
            row_placeholders = "(" + ",".join("?" * len(columns)) + ")"
            placeholders = ",".join([row_placeholders] * len(chunk))
            database.execute(f"INSERT OR REPLACE INTO {table} VALUES {placeholders}", values)


def _read_rows(database: sqlite3.Connection) -> Iterator[Row]:
    for table, columns in _COLUMNS.items():
        for key, *values in database.execute(f"SELECT {','.join(columns)} FROM {table} ORDER BY 1"):
            yield Row(table, key, tuple(values))


def _connect(path: Path) -> sqlite3.Connection:
    return database_file.connect(path, _LOCK_WAIT_S)


def _make_tables(database: sqlite3.Connection) -> None:
    database.execute(f"PRAGMA user_version={FORMAT}")
    database.execute(f"PRAGMA application_id={APPLICATION_ID}")
    for table, columns in TABLES.items():
        database.execute(f"CREATE TABLE IF NOT EXISTS {table} ({', '.join(columns)})")


def _storage_error(action: str, path: Path, error: sqlite3.Error) -> StorageError:
    advice_by_code = {
        sqlite3.SQLITE_FULL: "the disk is full; free some space and start the node again",
        sqlite3.SQLITE_IOERR: "input/output error; check the disk and its free space",
        sqlite3.SQLITE_BUSY: "another program keeps the file locked; close it and start the node again",
        sqlite3.SQLITE_READONLY: "the file is not writable; change its owner or choose another data folder",
        sqlite3.SQLITE_CANTOPEN: "the file cannot be opened; check the folder's owner and the free space",
        sqlite3.SQLITE_CORRUPT: "the file is damaged; start the node again, and it catches up",
        sqlite3.SQLITE_NOTADB: "the file is damaged; start the node again, and it catches up",
    }
    advice = advice_by_code.get(database_file.primary_code(error), str(error))
    return StorageError(f"{action} the checkpoint {path} failed: {advice}")
