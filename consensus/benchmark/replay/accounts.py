"""Maps the accounts of a trace to account numbers of the bank."""

from __future__ import annotations

from typing import Final

import numpy as np

from consensus.benchmark.replay.cells import Places, Words
from consensus.benchmark.replay.names import NO_ACCOUNT
from consensus.benchmark.replay.rows import RowError
from consensus.protocol.topology_keys import ACCOUNTS_MAX

SLOTS: Final = 1 << 16
NEW: Final = -1
"""Marks an account that has no index yet."""


class Accounts:
    """All accounts of a trace, in the order of their first appearance.

    They are in an open-addressing hash table that is at most half full. A slot's key and index are side by
    side, so that one memory access reads both.

    Attributes:
        count: the number of accounts.
    """

    def __init__(self) -> None:
        self.count = 0
        self._make(SLOTS)
        self._numbers: list[Places] | None = []
        """The names as numbers; None once a name is not a number."""

    def add(self, keys: Words, numbers: Places) -> Places:
        """The index of the account of each key.

        Args:
            keys: the keys in the order of appearance, without ``NO_ACCOUNT``.
            numbers: the names as numbers; -1 for a name that is not a number.
        """
        while 2 * (self.count + len(keys)) > len(self._keys):
            self._grow()
        slots = self._slots(keys)
        indexes = self._indexes[slots]
        fresh = np.flatnonzero(indexes == NEW)
        if len(fresh):
            # Written in reverse, so that each slot ends up with the position of the first appearance.
            places, taken = np.arange(len(fresh)), slots[fresh]
            self._indexes[taken[::-1]] = places[::-1]
            is_first = self._indexes[taken] == places
            new = fresh[is_first]
            self._indexes[slots[new]] = np.arange(self.count, self.count + len(new))
            self.count += len(new)
            if self._numbers is not None and (numbers[new] >= 0).all():
                self._numbers.append(numbers[new])
            else:
                self._numbers = None
            indexes[fresh] = self._indexes[taken]
        return indexes

    def numbers(self, accounts: int) -> Places | None:
        """The number of each account; None if a name is not a number from 1 to ``accounts``."""
        if not self._numbers:
            return None
        numbers = np.concatenate(self._numbers)
        return numbers if numbers.min() >= 1 and numbers.max() <= accounts else None

    def _slots(self, keys: Words) -> Places:
        """The slot of each key; a new key gets a free one."""
        last = len(self._keys) - 1
        slots = (keys & np.uint64(last)).astype(np.int64)
        left = np.arange(len(keys))
        while len(left):
            at, wanted = slots[left], keys[left]
            held = self._keys[at]
            free = np.flatnonzero(held == NO_ACCOUNT)
            # If several new keys share a slot, the last one gets it and the others try the next.
            self._keys[at[free]] = wanted[free]
            held[free] = self._keys[at[free]]
            left = left[held != wanted]
            slots[left] = (slots[left] + 1) & last
        return slots

    def _make(self, slots: int) -> None:
        table = np.zeros((slots, 2), np.uint64)
        self._keys: Words = table[:, 0]
        self._indexes: Places = table.view(np.int64)[:, 1]
        self._indexes[:] = NEW

    def _grow(self) -> None:
        taken = self._keys != NO_ACCOUNT
        keys, indexes = self._keys[taken], self._indexes[taken]
        self._make(4 * len(self._keys))
        self._indexes[self._slots(keys)] = indexes


def too_many(transfers: int) -> RowError:
    """The error for a trace with more accounts than a bank can have."""
    return RowError(
        f"the trace has more than the {ACCOUNTS_MAX:,} accounts that a bank can have; "
        f"replay the first {transfers:,} transfers, with --transactions {transfers}",
        stops=True,
    )
