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
NO_INDEX: Final = -1
"""Marks an account that has no index yet."""


class Accounts:
    """All accounts of a trace, in the order of their first appearance.

    The accounts are stored in an open-addressing hash table that is at most half full. Each slot holds a key
    and its index side by side, so that one memory access reads both.

    Attributes:
        count: the number of accounts.
    """

    def __init__(self) -> None:
        self.count = 0
        self._allocate_table(INITIAL_SLOTS)
        self._numeric_names: list[IntArray] | None = []
        """The account names as integers, in order of index. None once any name is not an integer."""

    def add(self, keys: Words, numbers: IntArray) -> IntArray:
        """Register the keys that are new, and return the account index for every key.

        Args:
            keys: the keys in order of appearance. ``NO_ACCOUNT``, the key of a missing name, is not allowed.
            numbers: for each key, the account name as a number; -1 for a name that is not a number.
        """
        while 2 * (self.count + len(keys)) > len(self._keys):
            self._grow()
        slots = self._find_slots(keys)
        indexes = self._indexes[slots]
        unindexed_positions = np.flatnonzero(indexes == NO_INDEX)
        if len(unindexed_positions):
            # Find the first occurrence of each new key by temporarily writing ranks (0, 1, 2, ...) into the
            # slots. If one assignment writes a slot several times, NumPy keeps the last value. The ranks are
            # therefore written in reverse, which leaves the lowest one in each slot.
            ranks, unindexed_slots = np.arange(len(unindexed_positions)), slots[unindexed_positions]
            self._indexes[unindexed_slots[::-1]] = ranks[::-1]
            is_first_occurrence = self._indexes[unindexed_slots] == ranks
            first_occurrences = unindexed_positions[is_first_occurrence]
            self._indexes[slots[first_occurrences]] = np.arange(
                self.count, self.count + len(first_occurrences)
            )
            self.count += len(first_occurrences)
            if self._numeric_names is not None and (numbers[first_occurrences] >= 0).all():
                self._numeric_names.append(numbers[first_occurrences])
            else:
                self._numeric_names = None
            indexes[unindexed_positions] = self._indexes[unindexed_slots]
        return indexes

    def numbers(self, highest_account: int) -> IntArray | None:
        """Return each account's name as an integer, in order of index.

        Returns None unless every name is a number from 1 to ``highest_account``.
        """
        if not self._numeric_names:
            return None
        numbers = np.concatenate(self._numeric_names)
        return numbers if numbers.min() >= 1 and numbers.max() <= highest_account else None

    def _find_slots(self, keys: Words) -> IntArray:
        """Find the slot of each key by linear probing. A new key is stored in a free slot."""
        mask = len(self._keys) - 1
        slots = (keys & np.uint64(mask)).astype(np.int64)
        pending_positions = np.arange(len(keys))
        while len(pending_positions):
            probed_slots, wanted_keys = slots[pending_positions], keys[pending_positions]
            stored_keys = self._keys[probed_slots]
            free_positions = np.flatnonzero(stored_keys == NO_ACCOUNT)
            # If several new keys share a slot, the last one gets it and the others try the next.
            self._keys[probed_slots[free_positions]] = wanted_keys[free_positions]
            stored_keys[free_positions] = self._keys[probed_slots[free_positions]]
            pending_positions = pending_positions[stored_keys != wanted_keys]
            slots[pending_positions] = (slots[pending_positions] + 1) & mask
        return slots

    def _allocate_table(self, slot_count: int) -> None:
        # Every key starts as NO_ACCOUNT (0), which marks a free slot.
        table = np.zeros((slot_count, 2), np.uint64)
        self._keys: Words = table[:, 0]
        self._indexes: IntArray = table.view(np.int64)[:, 1]
        self._indexes[:] = NO_INDEX

    def _grow(self) -> None:
        is_occupied = self._keys != NO_ACCOUNT
        keys, indexes = self._keys[is_occupied], self._indexes[is_occupied]
        self._allocate_table(4 * len(self._keys))
        self._indexes[self._find_slots(keys)] = indexes


def too_many_accounts_error(transfers_that_fit: int) -> RowError:
    """The error for a trace with more accounts than a bank can have."""
    return RowError(
        f"the trace has more than the {ACCOUNTS_MAX:,} accounts that a bank can have; "
        f"replay the first {transfers_that_fit:,} transfers, "
        f"with --transactions {transfers_that_fit}",
        is_fatal=True,  # skipping the row would not help
    )
