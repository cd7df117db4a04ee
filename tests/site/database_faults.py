"""The site's database, made to fail at any of its uses: locked, full, gone, restarted.

The fixture ``database`` (``conftest.py``) is a :class:`DatabaseFaults`; use it beside ``site`` and ``bank``::

    async def test_nothing_is_lost(site, bank, database):
        await site.post(URL, TRANSFER)          # once without a fault, to see the uses
        for use in range(1, len(database.uses) + 1):
            database.fail("gone", use)          # counted from here on
            answer = await site.post(URL, TRANSFER)
            database.heal()
            ...                                 # compare what `answer` says with bank.balances

A *use* is one await of the store: a write (``Writer.put``) or a read (``store.read``), in the order in
which the site asks. From the chosen use on every statement of the whole site fails as Django raises it, those
that go past the store (sessions, users) included, until :meth:`DatabaseFaults.heal`.
"""

from __future__ import annotations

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
_CODES: Final = {"locked": "SQLITE_BUSY", "full": "SQLITE_FULL", "gone": "SQLITE_CANTOPEN"}
KINDS: Final = tuple(MESSAGES)
"""``locked`` and ``full`` refuse writes only. ``restarted`` refuses one use, the following ones work."""
_READS: Final = ("SELECT", "PRAGMA", "EXPLAIN", "ROLLBACK")


class DatabaseFaults:
    """What fails, and from when on.

    Attributes:
        uses: names of the uses since the last :meth:`fail`, :meth:`heal` or the beginning, such as
            ``"write claim"`` or ``"read find"``.
    """

    def __init__(self) -> None:
        self.uses: list[str] = []
        self._planned = ("", 0, False)
        self._now = ""
        self._lock = threading.Lock()

    def fail(self, kind: str, use: int = 1, *, after: bool = False) -> None:
        """Fail from the ``use``-th use on, counted from now (1: the next one).

        Args:
            kind: one of :data:`KINDS`.
            use: the first use that fails.
            after: that use is committed, and the connection breaks before the site learns of it. Of a read
                this makes no difference.
        """
        assert kind in KINDS
        with self._lock:
            self.uses, self._now, self._planned = [], "", (kind, use, after)

    def heal(self) -> None:
        """The database works again."""
        with self._lock:
            self.uses, self._now, self._planned = [], "", ("", 0, False)

    # --- called by what is patched -----------------------------------------------------

    def _begins(self, name: str) -> bool:
        """Note a use; returns whether its acknowledgement gets lost."""
        with self._lock:
            self.uses.append(name)
            kind, use, after = self._planned
            count = len(self.uses)
            if self._now == "restarted":
                self._now = ""
            if not kind or count != use:
                return False
            if not after or name.startswith("read"):
                self._now = kind
                return False
            return True

    def _lose(self) -> None:
        with self._lock:
            kind = self._planned[0]
            self._now = "" if kind == "restarted" else kind
        raise OperationalError(MESSAGES["restarted"])

    def _check(self, sql: Any) -> None:
        with self._lock:
            kind = self._now
        if kind and (kind not in ("locked", "full") or not str(sql).lstrip().upper().startswith(_READS)):
            cause = sqlite3.OperationalError(MESSAGES[kind])
            if kind in _CODES:
                cause.sqlite_errorname = _CODES[kind]
            raise OperationalError(MESSAGES[kind]) from cause


class _Lost:
    """A handler whose write is committed without an acknowledgement."""

    def __init__(self, handler: Callable[[list[Any]], list[Any]]) -> None:
        functools.update_wrapper(self, handler)
        self.handler = handler

    def __call__(self, items: list[Any]) -> list[Any]:
        return self.handler(items)


@contextmanager
def installed() -> Iterator[DatabaseFaults]:
    """The faults, between the site and its database."""
    faults = DatabaseFaults()
    put, apply, ask = store.Writer.put, store._apply, store._run_query
    execute, execute_many = CursorWrapper._execute, CursorWrapper._executemany

    def noted_put(self: Any, handler: Any, item: Any) -> Any:
        if faults._begins(f"write {handler.__name__.strip('_')}"):
            handler = _Lost(handler)
        return put(self, handler, item)

    def lossy_apply(group: list[Any]) -> list[Any]:
        results = apply(group)
        if any(isinstance(one.handler, _Lost) for one in group):
            faults._lose()
        return results

    def noted_ask(query: Any, *args: Any) -> Any:
        faults._begins(f"read {getattr(query, '__name__', 'query')}")
        return ask(query, *args)

    def checked(original: Any) -> Any:
        def run(self: Any, sql: Any, *args: Any) -> Any:
            faults._check(sql)
            return original(self, sql, *args)

        return run

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store.Writer, "put", noted_put)
        patch.setattr(store, "_apply", lossy_apply)
        patch.setattr(store, "_run_query", noted_ask)
        patch.setattr(CursorWrapper, "_execute", checked(execute))
        patch.setattr(CursorWrapper, "_executemany", checked(execute_many))
        yield faults
        faults.heal()
