"""A small file next to the site's database, for data that the database cannot store at the moment.

:mod:`bankweb.ledger.unstored` writes the bank's answers to this file when the database is locked, full or
unreachable. Each change is synced to disk before :meth:`Spill.change` returns. If the site exits, the next
site process therefore finds the answers.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from queue import Empty, SimpleQueue

_log = logging.getLogger(__name__)

_Change = tuple[str, bytes | None]
"""A name and its new body; None deletes the item."""


class Spill:
    """Stores named items of bytes in an SQLite file. The writes run in a separate thread."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._queued_changes: SimpleQueue[_Change] = SimpleQueue()
        self._unwritten_changes: list[_Change] = []
        """Changes taken from the queue, oldest first. If a write fails, they stay here for the next write."""
        self._executor: ThreadPoolExecutor | None = None

    def load(self) -> dict[str, bytes]:
        """The stored items in insertion order. This blocks while it reads the file."""
        if not self._path.exists():
            return {}
        try:
            with closing(self._connect()) as connection:
                return dict(connection.execute("SELECT name, body FROM item ORDER BY rowid"))
        except sqlite3.Error as error:
            _log.error(
                "%s cannot be read, so answers from the previous site process may be missing: %s",
                self._path,
                error,
            )
            return {}

    async def change(self, name: str, body: bytes | None) -> None:
        """Store ``body`` under ``name``. If ``body`` is None, delete the item instead.

        Raises:
            sqlite3.Error: the write failed.
        """
        if self._executor is None:
            self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="site-spill")
        self._queued_changes.put((name, body))
        await asyncio.get_running_loop().run_in_executor(self._executor, self._write_changes)

    def close(self) -> None:
        executor, self._executor = self._executor, None
        if executor is not None:
            executor.shutdown()

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self._path)
        connection.execute("CREATE TABLE IF NOT EXISTS item (name TEXT PRIMARY KEY, body BLOB NOT NULL)")
        return connection

    def _write_changes(self) -> None:
        """Write all waiting changes in one transaction. An earlier call may have written them already."""
        changes = self._unwritten_changes
        try:
            while True:
                changes.append(self._queued_changes.get_nowait())
        except Empty:
            if not changes:
                return
        # ``closing`` closes the connection; using ``connection`` itself as a context manager commits.
        with closing(self._connect()) as connection, connection:
            for name, body in changes:
                connection.execute("DELETE FROM item WHERE name = ?", (name,))
                if body is not None:
                    connection.execute("INSERT INTO item VALUES (?, ?)", (name, body))
        changes.clear()
