"""Tracks changed rows of a table whose rows are mostly short-lived.

A transaction across clusters has rows in several tables for a few milliseconds. Hashing and checkpointing
read the changes at intervals of a thousand slots or more. Rows that were both added and deleted within one
interval are left out.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)


class Changes(Generic[K]):
    """Changed keys of one table since the last :meth:`take`.

    ``born`` holds the added keys, and ``changed`` the updated or deleted keys that existed before. No key is
    in both.
    """

    __slots__ = ("born", "changed")

    def __init__(self) -> None:
        self.born: set[K] = set()
        self.changed: set[K] = set()

    def put(self, key: K) -> None:
        """Record that a row was added."""
        if key not in self.changed:
            self.born.add(key)

    def update(self, key: K) -> None:
        """Record that a row was changed."""
        if key not in self.born:
            self.changed.add(key)

    def drop(self, key: K) -> None:
        """Record that a row was deleted."""
        if key in self.born:
            self.born.remove(key)
        else:
            self.changed.add(key)

    def take(self) -> set[K]:
        """Return all changed keys, unordered, and start over."""
        keys = self.born | self.changed
        self.born.clear()
        self.changed.clear()
        return keys
