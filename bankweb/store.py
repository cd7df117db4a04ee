"""Accesses the site's database without blocking the event loop, through one writer and one reader thread.

A commit that syncs to disk takes as long for one row as for a thousand. So the writer thread commits in
groups: all writes that were queued during one commit go into the next transaction. Callers continue after the
commit, when their data is on disk.

What runs for every payment is plain SQL (:func:`execute`), since the ORM would take longer than the query.
"""

import asyncio
import datetime
import logging
import os
import sqlite3
import threading
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache, cached_property, wraps
from itertools import batched, chain
from typing import Any, Final

from django.db import Error, InterfaceError, OperationalError, connections, transaction
from django.db.models import QuerySet

from bankweb import wal
from bankweb.database_errors import describe_database_error

_log = logging.getLogger(__name__)

type Handler = Callable[[list[Any]], list[Any]]
"""A function that writes a list of items to the database and returns one result for each item.

It runs inside a transaction. If that transaction is rolled back, it may be called again with the same items.
"""

QUEUE_MAX: Final = 20_000
"""The maximum number of waiting writes. Further writes fail with :class:`StoreOverloadedError`."""
GROUP_MAX: Final = 2_000
ROWS_PER_STATEMENT: Final = 100
LOCK: Final = int.from_bytes(b"writer")
_TAKE_TURN: Final = (
    f"SELECT set_config('idle_in_transaction_session_timeout', '10s', true), pg_advisory_xact_lock({LOCK})"
)
"""Makes the sites that share PostgreSQL write one group at a time, as SQLite does by itself.

Groups lock their rows in any order, and would deadlock. The server ends the turn of a site that has frozen.
"""


class _ThreadState(threading.local):
    """A thread's connection and cursor. Asking Django for them takes longer than a small query."""

    cursor: Any = None
    cursor_of: Any = None
    file_id: tuple[int, int] | None = None
    """The device and inode of the SQLite file that the thread has opened."""

    @cached_property
    def database(self) -> Any:
        return connections["default"]


_own: Final = _ThreadState()


class StoreError(Exception):
    """The site's database did not confirm a write.

    The write had no effect, unless the connection broke during the commit: then it may have succeeded. A
    caller that needs to be sure has to read the data back or repeat the write.
    """


class StoreOverloadedError(StoreError):
    """Too many writes are waiting."""


class _Write:
    __slots__ = ("future", "handler", "item", "loop")

    def __init__(self, handler: Handler, item: Any, loop: asyncio.AbstractEventLoop) -> None:
        self.handler = handler
        self.item = item
        self.loop = loop
        self.future: asyncio.Future[Any] = loop.create_future()


class Writer:
    """A thread with one connection, which puts all waiting writes into one transaction."""

    def __init__(self) -> None:
        self._waiting: list[_Write] = []
        self._queue_changed = threading.Condition()
        self._is_due = self._closed = False
        self._thread = threading.Thread(target=self._run, name="site-writer", daemon=True)
        self._thread.start()
        self.commits = 0
        self.items = 0
        """The number of writes processed so far, including failed ones."""

    async def write[Item, Result](self, handler: Callable[[list[Item]], list[Result]], item: Item) -> Result:
        """Pass ``item`` to ``handler``, together with other waiting items, and return its result.

        Raises:
            StoreError: the write was not confirmed; the text says why.
        """
        return await self.put(handler, item)

    def put[Item, Result](
        self, handler: Callable[[list[Item]], list[Result]], item: Item
    ) -> asyncio.Future[Result]:
        """Like :meth:`write`, but returns a future, so that callers can limit their wait."""
        write = _Write(handler, item, asyncio.get_running_loop())
        with self._queue_changed:
            if self._closed:
                write.future.set_exception(StoreError("the site is stopping"))
            elif len(self._waiting) >= QUEUE_MAX:
                message = f"{QUEUE_MAX} writes are waiting for the site's database"
                write.future.set_exception(StoreOverloadedError(message))
            else:
                if not self._waiting:
                    write.loop.call_soon(self._wake)
                self._waiting.append(write)
        return write.future

    def _wake(self) -> None:
        """Wake the writer thread.

        The first write schedules this call on the event loop, instead of making it at once. Other tasks that
        are ready can then add their writes to the same commit.
        """
        with self._queue_changed:
            self._is_due = bool(self._waiting)
            self._queue_changed.notify()

    async def write_together(self, *parts: tuple[Handler, Any]) -> None:
        """Write several ``(handler, item)`` pairs in one transaction, so that all or none are stored."""
        await self.write(_write_parts, parts)

    def close(self) -> None:
        """Complete the waiting writes, then stop the thread. Call once, from any thread but the writer's."""
        with self._queue_changed:
            self._closed = True
            self._queue_changed.notify()
        self._thread.join(timeout=10)

    def _run(self) -> None:
        checkpoints = wal.Checkpoints()
        while True:
            with self._queue_changed:
                self._queue_changed.wait_for(lambda: self._is_due or self._closed, wal.PAUSE_MAX_S)
                group, self._waiting = self._waiting[:GROUP_MAX], self._waiting[GROUP_MAX:]
                self._is_due = bool(self._waiting)
                if self._closed and not group:
                    break
            if group:
                self._commit(group)
            _checkpoint(checkpoints, _own.database)
        _close_connection()

    def _commit(self, group: list[_Write]) -> None:
        try:
            reconnect_if_stale()
            results = _apply(group)
        except Exception as error:
            _own.database.close_if_unusable_or_obsolete()
            if len(group) > 1 and not isinstance(error, OperationalError | InterfaceError):
                # One bad item must not make the others fail, so retry each write in a separate transaction.
                for write in group:
                    self._commit([write])
                return
            # Give up: either a single write has failed, or the database itself is locked or unreachable.
            handler_names = ", ".join(sorted({write.handler.__qualname__ for write in group}))
            _log.error("%d writes failed (%s): %s", len(group), handler_names, error)
            results = [_to_store_error(error) for _ in group]
        self.commits += 1
        self.items += len(group)
        results_by_loop: dict[asyncio.AbstractEventLoop, list[tuple[_Write, Any]]] = {}
        for write, result in zip(group, results, strict=True):
            results_by_loop.setdefault(write.loop, []).append((write, result))
        for loop, write_results in results_by_loop.items():
            if not loop.is_closed():
                loop.call_soon_threadsafe(_resolve_futures, write_results)


def _checkpoint(checkpoints: wal.Checkpoints, database: Any) -> None:
    if database.vendor == "sqlite" and database.connection is not None:
        try:
            checkpoints.make_if_due(database.connection, database.settings_dict["NAME"])
        except sqlite3.Error as error:  # the data stay in the WAL
            _log.warning("the site's database was not checkpointed: %s", error)


def reconnect_if_stale() -> None:
    """Reconnect this thread if the database file has been replaced or the database server has restarted.

    A stale SQLite connection would keep writing to the old file.

    Raises:
        OperationalError: the file is missing. This function does not create a new file, which would have no
            tables. The site creates one when it next starts.
    """
    database = _own.database
    if database.vendor != "sqlite":
        # Django makes this call between requests. After it, the next query checks the connection first.
        database.close_if_unusable_or_obsolete()
        return
    try:
        stat = os.stat(database.settings_dict["NAME"])
    except OSError as error:
        database.close()
        if isinstance(error, FileNotFoundError):
            raise OperationalError("the database's file is gone") from error
        # Imitate the error of the driver, so that ``database_errors.describe_database_error`` finds the
        # remedy.
        cause = sqlite3.OperationalError(str(error))
        cause.sqlite_errorname = "SQLITE_CANTOPEN"
        raise OperationalError("the database's file cannot be reached") from cause
    file_id = (stat.st_dev, stat.st_ino)
    if _own.file_id not in (None, file_id):
        database.close()
    _own.file_id = file_id


def _to_store_error(error: Exception) -> StoreError:
    message = f"the site could not write: {type(error).__name__}"
    if isinstance(error, Error):
        message = f"the site's database does not accept writes: {describe_database_error(error)}"
    failure = StoreError(message)
    failure.__cause__ = error
    return failure


def _apply(group: list[_Write]) -> list[Any]:
    """Write ``group`` in one transaction. Each handler is called once, with its items in arrival order."""
    indexes_by_handler: dict[Handler, list[int]] = {}
    for index, write in enumerate(group):
        indexes_by_handler.setdefault(write.handler, []).append(index)
    results: list[Any] = [None] * len(group)
    with transaction.atomic():
        if _own.database.vendor == "postgresql":
            execute(_TAKE_TURN)
        for handler, indexes in indexes_by_handler.items():
            handler_results = handler([group[index].item for index in indexes])
            assert len(handler_results) == len(indexes), (
                f"{handler.__qualname__} owes one result for each item"
            )
            for index, result in zip(indexes, handler_results, strict=True):
                results[index] = result
    return results


def _write_parts(calls: list[tuple[tuple[Handler, Any], ...]]) -> list[None]:
    for parts in calls:
        for handler, item in parts:
            handler([item])
    return [None] * len(calls)


def _resolve_futures(write_results: list[tuple[_Write, Any]]) -> None:
    for write, result in write_results:
        if write.future.done():
            continue
        if isinstance(result, StoreError):
            write.future.set_exception(result)
        else:
            write.future.set_result(result)


@cache
def writer() -> Writer:
    return Writer()


@cache
def _reader() -> ThreadPoolExecutor:
    return ThreadPoolExecutor(max_workers=1, thread_name_prefix="site-reader")


async def write[Result](change: Callable[..., Result], *args: Any) -> Result:
    """Run a function that changes the database, in the writer's next transaction.

    If that is rolled back, the function may be called again. Writes that are so frequent that they should
    share their statements go to :meth:`Writer.write` instead.
    """
    return await writer().write(wraps(change)(lambda _: [change(*args)]), None)


async def read[Result](query: Callable[..., Result], *args: Any) -> Result:
    """Run a function that reads the database, on the reader's thread and connection."""
    return await asyncio.get_running_loop().run_in_executor(_reader(), _run_query, query, *args)


def _run_query[Result](query: Callable[..., Result], *args: Any) -> Result:
    try:
        reconnect_if_stale()
        return query(*args)
    except Error:
        _own.database.close_if_unusable_or_obsolete()
        raise


def execute(sql: str, parameters: Sequence[object] = ()) -> list[Any]:
    """Run one statement on this thread's connection, and return its rows, if it has any."""
    database = _own.database
    database.close_if_health_check_failed()
    if database.connection is None or database.connection is not _own.cursor_of:
        _own.cursor = database.cursor()
        _own.cursor_of = database.connection
    _own.cursor.execute(sql, parameters)
    return _own.cursor.fetchall() if _own.cursor.description else []


def execute_for(sql: str, rows: Iterable[Sequence[object]]) -> list[Any]:
    """Like :func:`execute`, with ``rows`` in place of the ``{}`` in ``sql``: ``(1, 2), (3, 4), …``.

    ``executemany`` would give up the GIL for each row, and then wait for the busy event loop to return it.
    """
    found = []
    for some in batched(rows, ROWS_PER_STATEMENT, strict=False):
        row = f"({', '.join(['%s'] * len(some[0]))})"
        found += execute(sql.format(", ".join([row] * len(some))), [*chain.from_iterable(some)])
    return found


def sql_time(moment: datetime.datetime) -> object:
    return _own.database.ops.adapt_datetimefield_value(moment)


def keep_newest(rows: QuerySet[Any], count: int) -> None:
    """Delete all of ``rows`` but the ``count`` with the highest ids."""
    newest_surplus_pk = rows.order_by("-pk").values_list("pk", flat=True)[count:].first()
    if newest_surplus_pk is not None:
        rows.filter(pk__lte=newest_surplus_pk).only("pk").delete()


def _close_connection() -> None:
    _own.database.close()


def close() -> None:
    """Complete the waiting writes and close both connections. The next use opens new ones."""
    if writer.cache_info().currsize:
        writer().close()
        writer.cache_clear()
    if _reader.cache_info().currsize:
        executor = _reader()
        executor.submit(_close_connection).result(timeout=10)
        executor.shutdown()
        _reader.cache_clear()
