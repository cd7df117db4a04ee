"""Adds up what each account would pay and receive in a list of transfers, for a preview of the payment."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

PAYERS_SHOWN: Final = 5


class Payer(NamedTuple):
    account: int
    amount: int
    balance: int | None

    @property
    def is_short(self) -> bool:
        return self.balance is not None and self.amount > self.balance

    @property
    def covered(self) -> int:
        """The part of ``amount`` that the payer's balance covers."""
        return min(self.amount, self.balance or 0)


class Totals:
    """What each account would pay (``owed``) and receive (``due``) in a list of transfers.

    ``strays`` are the indexes of the rows that name an account which the bank does not have.
    """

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

    def figures(self, balances: Mapping[int, int | None]) -> dict[str, Any]:
        """The figures for a preview of the payment, given the ``balances`` of the largest payers.

        Payers that lack the money are listed first. The sum is of all rows that are sent, as money may come.
        """
        payers = [Payer(account, self.owed[account], balance) for account, balance in balances.items()]
        shown = sorted(payers, key=lambda payer: not payer.is_short)[:PAYERS_SHOWN]
        uncovered = {
            index: amount
            for index, (sender, _, amount) in self._rows.items()
            if (balance := balances.get(sender)) is not None and amount > balance + self.due[sender]
        }
        is_covered = len(payers) == len(self.owed) and all(payer.covered == payer.amount for payer in payers)
        return {
            "sum": self.owed.total() - sum(uncovered.values()),
            "is_covered": is_covered,
            "payer_count": len(self.owed),
            "receiver_count": len(self.due),
            "failing": {"unknown_account": self.strays, "insufficient_funds": [*uncovered]},
            "payers": shown,
            "largest_amount": max((payer.amount for payer in shown), default=1),
            "checked_count": len(payers),
            "short_count": sum(payer.is_short for payer in payers),
        }
