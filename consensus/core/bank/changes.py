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

    ``added`` holds the added keys, and ``changed`` the updated or deleted keys that existed before. No key is
    in both.
    """

    __slots__ = ("added", "changed")

    def __init__(self) -> None:
        self.added: set[K] = set()
        self.changed: set[K] = set()

    def put(self, key: K) -> None:
        """Record that a row was added."""
        if key not in self.changed:
            self.added.add(key)

    def update(self, key: K) -> None:
        """Record that a row was changed."""
        if key not in self.added:
            self.changed.add(key)

    def drop(self, key: K) -> None:
        """Record that a row was deleted."""
        if key in self.added:
            self.added.remove(key)
        else:
            self.changed.add(key)

    def take(self) -> set[K]:
        """Return all changed keys, unordered, and start over."""
        keys = self.added | self.changed
        self.added.clear()
        self.changed.clear()
        return keys
