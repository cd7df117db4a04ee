"""Tracks changed rows of a table whose rows are mostly short-lived.

A transaction across clusters has rows in several tables for a few milliseconds. The state hash and the
checkpoints are updated from the changed rows, but only every thousand log slots or more. A row that is both
added and deleted between two such updates does not affect them, so it is not reported as changed.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)


class Changes(Generic[K]):
    """Changed keys of one table since the last :meth:`take`.

    ``added`` holds the keys of new rows. ``changed`` holds the keys of rows that already existed at the last
    :meth:`take` and have been updated or deleted since. No key is in both sets.
    """

    __slots__ = ("added", "changed")

    def __init__(self) -> None:
        self.added: set[K] = set()
        self.changed: set[K] = set()

    def put(self, key: K) -> None:
        if key not in self.changed:  # a row that was deleted and is added again stays in `changed`
            self.added.add(key)

    def update(self, key: K) -> None:
        if key not in self.added:
            self.changed.add(key)

    def drop(self, key: K) -> None:
        if key in self.added:
            self.added.remove(key)
        else:
            self.changed.add(key)

    def take(self) -> set[K]:
        keys = self.added | self.changed
        self.added.clear()
        self.changed.clear()
        return keys
