"""What a list of transfers would pay, without the rows that are sure to fail."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence


class Totals:
    """``strays`` are the indexes of the rows that name an account which the bank does not have."""

    def __init__(self, columns: Iterable[Sequence[int]], accounts: int) -> None:
        self._rows: dict[int, tuple[int, int, int]] = {}
        self.strays: list[int] = []
        self.owed: Counter[int] = Counter()
        self.due: Counter[int] = Counter()
        for index, (sender, receiver, amount) in enumerate(zip(*columns, strict=True)):
            if 1 <= sender <= accounts and 1 <= receiver <= accounts:
                self._rows[index] = sender, receiver, amount
                self.owed[sender] += amount
                self.due[receiver] += amount
            else:
                self.strays.append(index)

    def uncovered(self, balances: Mapping[int, int]) -> dict[int, int]:
        """By index, the amounts that exceed their payer's balance and all that the list pays to it."""
        return {
            index: amount
            for index, (sender, _, amount) in self._rows.items()
            if sender in balances and amount > balances[sender] + self.due[sender]
        }
