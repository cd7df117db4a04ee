"""Makes the site's database fail at a chosen moment, as if it were locked, full, gone or restarted.

The moment is given as the number of a *use*. A use is one write (``Writer.put``) or one read (``store.read``)
through :mod:`bankweb.store`. Uses are numbered in the order in which the site makes them.

From the chosen use until :meth:`DatabaseFaults.heal`, SQL statements raise Django's ``OperationalError``.
This includes statements that bypass the store, such as those for sessions and users.

The fixture ``database`` in ``conftest.py`` provides a :class:`DatabaseFaults`::

    async def test_nothing_is_lost(site, bank, database):
        await site.post(URL, TRANSFER)          # once without a fault, to count the uses
        for use in range(1, len(database.uses) + 1):
            database.fail("gone", use)          # the numbering restarts here
            answer = await site.post(URL, TRANSFER)
            database.heal()
            ...                                 # compare `answer` with bank.balances
"""

import functools
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import pytest
from django.db import OperationalError
from django.db.backends.utils import CursorWrapper

from bankweb import store

MESSAGES: Final = {
    "locked": "database is locked",
    "full": "database or disk is full",
    "gone": "unable to open database file",
    "restarted": "server closed the connection unexpectedly",
}
_SQLITE_ERROR_NAMES: Final = {"locked": "SQLITE_BUSY", "full": "SQLITE_FULL", "gone": "SQLITE_CANTOPEN"}
KINDS: Final = tuple(MESSAGES)
"""With ``locked`` and ``full``, only writes fail. With ``restarted``, one use fails and later uses work."""
_READ_ONLY_STATEMENTS: Final = ("SELECT", "PRAGMA", "EXPLAIN", "ROLLBACK")


class DatabaseFaults:
    """Records the uses of the database, and decides which of them fail.

    Attributes:
        uses: the names of the uses so far, such as ``"write claim"`` or ``"read find"``. :meth:`fail` and
            :meth:`heal` clear the list.
    """

    def __init__(self) -> None:
        self.uses: list[str] = []
        self._planned_fault = ("", 0, False)  # the arguments of fail(): kind, use, after
        self._active_kind = ""
        self._lock = threading.Lock()

    def fail(self, kind: str, use: int = 1, *, after: bool = False) -> None:
        """Plan a fault of the database.

        Args:
            kind: one of :data:`KINDS`.
            use: the number of the first use that fails; 1 is the next use.
            after: commit that use, but break the connection before the site gets the acknowledgement.
                Ignored if the use is a read.
        """
        assert kind in KINDS
        with self._lock:
            self.uses, self._active_kind, self._planned_fault = [], "", (kind, use, after)

    def heal(self) -> None:
        """Make the database work again."""
        with self._lock:
            self.uses, self._active_kind, self._planned_fault = [], "", ("", 0, False)

    # --- called by the patches below ---------------------------------------------------

    def _record_use(self, name: str) -> bool:
        """Record a use, and start the fault if it is due. Return whether to lose the acknowledgement."""
        with self._lock:
            self.uses.append(name)
            kind, failing_use, after = self._planned_fault
            if self._active_kind == "restarted":
                self._active_kind = ""
            if not kind or len(self.uses) != failing_use:
                return False
            if not after or name.startswith("read"):
                self._active_kind = kind
                return False
            return True

    def _lose_acknowledgement(self) -> None:
        with self._lock:
            kind = self._planned_fault[0]
            self._active_kind = "" if kind == "restarted" else kind
        raise OperationalError(MESSAGES["restarted"])

    def _raise_if_failing(self, sql: Any) -> None:
        with self._lock:
            kind = self._active_kind
        if not kind:
            return
        is_read = str(sql).lstrip().upper().startswith(_READ_ONLY_STATEMENTS)
        allows_reads = kind in ("locked", "full")
        if not (is_read and allows_reads):
            cause = sqlite3.OperationalError(MESSAGES[kind])
            if kind in _SQLITE_ERROR_NAMES:
                cause.sqlite_errorname = _SQLITE_ERROR_NAMES[kind]
            raise OperationalError(MESSAGES[kind]) from cause


class _UnacknowledgedHandler:
    """Wraps a write handler, to mark its write as one that is committed but not acknowledged."""

    def __init__(self, handler: Callable[[list[Any]], list[Any]]) -> None:
        functools.update_wrapper(self, handler)
        self.handler = handler

    def __call__(self, items: list[Any]) -> list[Any]:
        return self.handler(items)


@contextmanager
def installed() -> Iterator[DatabaseFaults]:
    """Patch the store and Django's cursors, and yield the object that controls the faults."""
    faults = DatabaseFaults()
    real_put, real_apply, real_run_query = store.Writer.put, store._apply, store._run_query
    execute, execute_many = CursorWrapper._execute, CursorWrapper._executemany

    def recording_put(self: Any, handler: Any, item: Any) -> Any:
        if faults._record_use(f"write {handler.__name__.strip('_')}"):
            handler = _UnacknowledgedHandler(handler)
        return real_put(self, handler, item)

    def apply_and_lose_acknowledgement(group: list[Any]) -> list[Any]:
        results = real_apply(group)
        if any(isinstance(write.handler, _UnacknowledgedHandler) for write in group):
            faults._lose_acknowledgement()
        return results

    def recording_query(query: Any, *args: Any) -> Any:
        faults._record_use(f"read {getattr(query, '__name__', 'query')}")
        return real_run_query(query, *args)

    def with_fault_check(original: Any) -> Any:
        def checked_execute(self: Any, sql: Any, *args: Any) -> Any:
            faults._raise_if_failing(sql)
            return original(self, sql, *args)

        return checked_execute

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store.Writer, "put", recording_put)
        patch.setattr(store, "_apply", apply_and_lose_acknowledgement)
        patch.setattr(store, "_run_query", recording_query)
        patch.setattr(CursorWrapper, "_execute", with_fault_check(execute))
        patch.setattr(CursorWrapper, "_executemany", with_fault_check(execute_many))
        yield faults
        faults.heal()
