"""Records which accounts are used together, as input for the partitioner.

Ring buffers hold this node's most recent transactions and reads, without sampling. Their size is fixed, so
heavier traffic means a shorter history. A transaction is recorded by the leader that receives it (for a
cross-cluster transaction, the coordinator's leader). A retry counts as another transaction. The data stays on
the node until a planner requests it.

A *pair* is a transaction with two accounts, and a *set* is one with more. Entries have no timestamps.
Instead, a *mark* periodically records the time and the write position of each buffer.
"""

from __future__ import annotations

import time
from array import array
from collections import Counter, deque
from collections.abc import Iterable
from itertools import islice
from typing import Any, Final

from consensus.protocol.messages.client import ReadItem
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import LEGS_MAX

PAIRS: Final = 1 << 17
"""Capacity for transactions with two legs: 1 MiB."""
SETS: Final = 1 << 12
"""Capacity for transactions with more legs."""
READS: Final = 1 << 17
"""Capacity for the accounts of reads."""
MARK_INTERVAL_US: Final = 250_000
"""Time between two marks, which is the precision with which the age of an entry is known."""
MARKS_MAX: Final = 2_048
ROWS_MAX: Final = 8_192
"""Maximum number of entries of one kind in a reply."""
ACCOUNT_BITS: Final = 32
"""A pair is packed into one integer as ``payer << ACCOUNT_BITS | payee``."""

Position = tuple[int, int, int]
"""Counts since startup: (two-leg transactions, transactions with more legs, reads)."""


class Ring:
    """A ring buffer of integers.

    ``capacity`` is a power of two; ``position`` counts all values ever added.
    """

    __slots__ = ("_capacity", "_values", "position")

    def __init__(self, typecode: str, capacity: int) -> None:
        assert capacity & (capacity - 1) == 0
        self._values = array(typecode, bytes(array(typecode).itemsize * capacity))
        self._capacity = capacity
        self.position = 0

    def add(self, values: Iterable[int]) -> None:
        """Append ``values``. Those that do not fit the array's type are skipped: they are not accounts."""
        buffer, position, mask = self._values, self.position, self._capacity - 1
        for value in values:
            try:
                buffer[position & mask] = value
            except OverflowError:
                continue
            position += 1
        self.position = position

    def since(self, position: int, limit: int) -> tuple[int, bytes]:
        """Read up to ``limit`` integers from ``position`` on. Returns the actual start and the bytes."""
        first = max(position, self.position - self._capacity)  # older values have been overwritten
        stop = min(self.position, first + limit)
        if first >= stop:
            return self.position, b""
        mask = self._capacity - 1
        start_index, stop_index = first & mask, stop & mask
        buffer = self._values
        if start_index < stop_index:
            part = buffer[start_index:stop_index]
        else:  # the range wraps around
            part = buffer[start_index:] + buffer[:stop_index]
        return first, part.tobytes()


class AccessCounts:
    """The recorded accesses of one process, in memory only. Times are wall-clock times in milliseconds."""

    def __init__(self) -> None:
        self.started_ms = time.time_ns() // 1_000_000
        self._pairs = Ring("Q", PAIRS)
        self._reads = Ring("I", READS)
        self._sets: deque[tuple[int, ...]] = deque(maxlen=SETS)
        self._sets_total = 0
        self._marks: deque[tuple[int, int, int, int]] = deque(maxlen=MARKS_MAX)
        """Each mark is a time followed by the positions of pairs, sets and reads."""
        self._next_mark_us = 0

    def submitted(self, items: list[Item], now_us: int) -> None:
        """Record transactions that arrived at this leader."""
        if now_us >= self._next_mark_us:
            self._mark(now_us)
        pairs: list[int] = []
        for item in items:
            legs = item.legs
            if len(legs) == 4:  # two legs, flattened as account, delta, account, delta
                payer, _, payee, _ = legs
                if not payee >> ACCOUNT_BITS:  # the payee fits into the lower half
                    pairs.append(payer << ACCOUNT_BITS | payee)
            elif 4 < len(legs) <= 2 * LEGS_MAX:
                self._sets.append(tuple(legs[::2]))
                self._sets_total += 1
        self._pairs.add(pairs)

    def read(self, items: list[ReadItem], now_us: int) -> None:
        """Record reads that arrived at this node."""
        if now_us >= self._next_mark_us:
            self._mark(now_us)
        self._reads.add([account for item in items for account in item.accounts])

    def _mark(self, now_us: int) -> None:
        self._next_mark_us = now_us + MARK_INTERVAL_US
        now_ms = time.time_ns() // 1_000_000
        self._marks.append((now_ms, self._pairs.position, self._sets_total, self._reads.position))

    @property
    def position(self) -> Position:
        return self._pairs.position, self._sets_total, self._reads.position

    def count(self, uses: Counter[int], since: Position) -> Position:
        """Add the accounts of all recorded accesses after ``since`` to ``uses``; returns the new position."""
        pairs, sets, reads = since
        # Read as 32-bit integers, each packed pair yields its two accounts.
        for _, data in (self._pairs.since(pairs, PAIRS), self._reads.since(reads, READS)):
            uses.update(memoryview(data).cast("I"))
        new_sets = min(self._sets_total - sets, len(self._sets))
        for accounts in islice(reversed(self._sets), new_sets):
            uses.update(accounts)
        return self.position

    def document(self, pairs: int, sets: int, reads: int, limit: int) -> dict[str, Any]:
        """The recorded accesses from these positions on, oldest first, at most ``limit`` of each kind.

        * ``pairs.data``: 64-bit integers with the payer's account in the upper half and the payee's in the
          lower one;
        * ``reads.data``: accounts as 32-bit integers;
        * ``marks``: rows of a time and the positions at that time.
        """
        first_pair, pair_data = self._pairs.since(pairs, limit)
        first_read, read_data = self._reads.since(reads, limit)
        oldest_set = self._sets_total - len(self._sets)
        first_set = max(sets, oldest_set)
        skip = first_set - oldest_set
        rows = [list(row) for row in list(self._sets)[skip : skip + limit]]
        return {
            "started_ms": self.started_ms,
            "now_ms": time.time_ns() // 1_000_000,
            "pairs": {
                "first": first_pair,
                "next": first_pair + len(pair_data) // 8,
                "total": self._pairs.position,
                "data": pair_data,
            },
            "sets": {
                "first": first_set,
                "next": first_set + len(rows),
                "total": self._sets_total,
                "rows": rows,
            },
            "reads": {
                "first": first_read,
                "next": first_read + len(read_data) // 4,
                "total": self._reads.position,
                "data": read_data,
            },
            "marks": [
                [time_ms, pair_position, set_position, read_position]
                for time_ms, pair_position, set_position, read_position in self._marks
                if pair_position >= first_pair or read_position >= first_read
            ],
        }
