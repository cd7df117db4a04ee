"""Checkpoints the write-ahead log (WAL) of the site's SQLite file, avoiding a bug of older SQLite versions.

Before 3.51.3, SQLite can lose data if a checkpoint begins just as another connection's commit resets the WAL:
it takes the new pages for ones that it has already copied (sqlite.org/wal.html#walresetbug). SQLite's
automatic checkpoints run after the write lock is released, so the settings turn them off. The checkpoint in
this module holds the write lock, which keeps out the commits of every thread and process.
"""

import sqlite3
import time
from contextlib import closing
from pathlib import Path
from typing import Final

COMMITS_MAX: Final = 40
ROWS_MAX: Final = 500
"""SQLite's WAL is checkpointed after this many changed rows, or after ``COMMITS_MAX`` commits.

Both limits keep a checkpoint to a few hundred database pages. SQLite's default is 1,000 pages, and a
checkpoint of that size can delay a request by 200 ms.
"""
PAUSE_MAX_S: Final = 10.0
"""A commit is followed by a checkpoint of SQLite's WAL if the last checkpoint is this old.

The limits on rows and commits are not enough, since they miss large rows and other connections' writes.
"""
PAGES_MAX: Final = 1_000
"""While SQLite's WAL has more pages than this, every commit is followed by a checkpoint.

A checkpoint lets SQLite empty the WAL only if nobody is reading from it, so several tries may be needed.
"""


class Checkpoints:
    """Decides when a checkpoint is due, for the connection that writes most.

    It counts commits, rows and time, because asking the file for its size would slow each commit.
    """

    def __init__(self) -> None:
        self._rows_then = self._commits = self._pages = 0
        self._then_s = time.monotonic()

    def make_if_due(self, database: sqlite3.Connection, path: Path | str) -> None:
        """Make a checkpoint if enough has been written, or enough time has passed. Call it after each commit.

        ``database`` is a connection to ``path``, outside a transaction.
        """
        self._commits += 1
        rows = abs(database.total_changes - self._rows_then)  # a new connection counts from 0
        is_long = self._commits >= COMMITS_MAX or rows >= ROWS_MAX or self._pages > PAGES_MAX
        if is_long or time.monotonic() - self._then_s >= PAUSE_MAX_S:
            self._rows_then, self._commits, self._then_s = database.total_changes, 0, time.monotonic()
            self._pages = checkpoint(database, Path(path)) or self._pages


def checkpoint(database: sqlite3.Connection, path: Path) -> int:
    """Checkpoint the WAL while holding the write lock, and return the number of pages in the WAL.

    If another connection is writing, this does nothing and returns 0.
    """
    # A connection cannot checkpoint inside its own transaction. The mode FULL would take the lock by itself,
    # but goes on without it if it is busy.
    with closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=rw", timeout=0, uri=True)) as lock:
        try:
            lock.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorname.startswith("SQLITE_BUSY"):
                return 0
            raise
        [(_, pages, _)] = database.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        return int(pages)
