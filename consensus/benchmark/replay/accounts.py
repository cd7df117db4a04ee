"""Maps the accounts of a trace to account numbers of the bank.

A *trace* is a file of recorded transfers. Each account name in it is hashed to a 64-bit *key*, and each
distinct key gets an *index*, counted from 0 in order of first appearance.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from consensus.benchmark.replay.cells import IntArray, Words
from consensus.benchmark.replay.names import NO_ACCOUNT
from consensus.benchmark.replay.rows import RowError
from consensus.protocol.topology_keys import ACCOUNTS_MAX

INITIAL_SLOTS: Final = 1 << 16
"""The initial size of the hash table."""
NEW: Final = -1
"""Marks an account that has no index yet."""


class Accounts:
    """All accounts of a trace, in the order of their first appearance.

    The accounts are stored in an open-addressing hash table that is at most half full. A slot's key and index
    are adjacent, so that one memory access reads both.

    Attributes:
        count: the number of accounts.
    """

    def __init__(self) -> None:
        self.count = 0
        self._allocate_table(INITIAL_SLOTS)
        self._numeric_names: list[IntArray] | None = []
        """The account names, parsed as integers. It becomes None at the first name that is not an integer."""

    def add(self, keys: Words, numbers: IntArray) -> IntArray:
        """Register the keys that are new, and return the account index for every key.

        Args:
            keys: the keys in the order of appearance, without ``NO_ACCOUNT``.
            numbers: the names as numbers; -1 for a name that is not a number.
        """
        while 2 * (self.count + len(keys)) > len(self._keys):
            self._grow()
        slots = self._find_slots(keys)
        indexes = self._indexes[slots]
        unindexed = np.flatnonzero(indexes == NEW)
        if len(unindexed):
            # Find the first occurrence of each new key. With duplicate indexes NumPy keeps the last value
            # written, so the positions are written in reverse.
            positions, unindexed_slots = np.arange(len(unindexed)), slots[unindexed]
            self._indexes[unindexed_slots[::-1]] = positions[::-1]
            is_first = self._indexes[unindexed_slots] == positions
            new = unindexed[is_first]
            self._indexes[slots[new]] = np.arange(self.count, self.count + len(new))
            self.count += len(new)
            if self._numeric_names is not None and (numbers[new] >= 0).all():
                self._numeric_names.append(numbers[new])
            else:
                self._numeric_names = None
            indexes[unindexed] = self._indexes[unindexed_slots]
        return indexes

    def numbers(self, accounts: int) -> IntArray | None:
        """Return each account's name as an integer, or None unless all names are from 1 to ``accounts``."""
        if not self._numeric_names:
            return None
        numbers = np.concatenate(self._numeric_names)
        return numbers if numbers.min() >= 1 and numbers.max() <= accounts else None

    def _find_slots(self, keys: Words) -> IntArray:
        """Find the slot of each key by linear probing. A new key is stored in a free slot."""
        mask = len(self._keys) - 1
        slots = (keys & np.uint64(mask)).astype(np.int64)
        pending = np.arange(len(keys))
        while len(pending):
            probed, wanted = slots[pending], keys[pending]
            stored = self._keys[probed]
            free = np.flatnonzero(stored == NO_ACCOUNT)
            # If several new keys share a slot, the last one gets it and the others try the next.
            self._keys[probed[free]] = wanted[free]
            stored[free] = self._keys[probed[free]]
            pending = pending[stored != wanted]
            slots[pending] = (slots[pending] + 1) & mask
        return slots

    def _allocate_table(self, slot_count: int) -> None:
        # Every key starts as NO_ACCOUNT (0), which marks a free slot.
        table = np.zeros((slot_count, 2), np.uint64)
        self._keys: Words = table[:, 0]
        self._indexes: IntArray = table.view(np.int64)[:, 1]
        self._indexes[:] = NEW

    def _grow(self) -> None:
        occupied = self._keys != NO_ACCOUNT
        keys, indexes = self._keys[occupied], self._indexes[occupied]
        self._allocate_table(4 * len(self._keys))
        self._indexes[self._find_slots(keys)] = indexes


def too_many(transfers: int) -> RowError:
    """The error for a trace with more accounts than a bank can have."""
    return RowError(
        f"the trace has more than the {ACCOUNTS_MAX:,} accounts that a bank can have; "
        f"replay the first {transfers:,} transfers, with --transactions {transfers}",
        is_fatal=True,  # fatal: the row cannot just be skipped
    )
