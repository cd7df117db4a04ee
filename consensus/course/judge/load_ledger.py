"""Computes the balances that a student's program must have after a benchmark, given its answers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence


class LoadLedger:
    """Adds up a benchmark's transfers for each account. Every account starts with the balance ``initial``."""

    def __init__(self, initial: int) -> None:
        self._initial_balance = initial
        self._committed_change: defaultdict[int, int] = defaultdict(int)
        self._unknown_change_range: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
        """For each account, the [minimum, maximum] change from transfers with unknown outcomes."""

    def record_committed(self, legs: Sequence[int]) -> None:
        """Record a committed transfer; ``legs`` is the flat sequence (account, change, account, change)."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed_change[account] += change

    def record_unknown(self, legs: Sequence[int]) -> None:
        """Record a transfer that may run at any time from now on, or never."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed_change[account] += 0  # creates the key, so that `used` lists it
            bound_index = 1 if change > 0 else 0  # a credit raises the maximum, a debit lowers the minimum
            self._unknown_change_range[account][bound_index] += change

    @property
    def used(self) -> list[int]:
        """The accounts that a transfer may have changed."""
        return sorted(self._committed_change)

    @property
    def unsettled(self) -> list[int]:
        """The accounts that a transfer with an unknown outcome may still change."""
        return sorted(self._unknown_change_range)

    def bounds(self, account: int) -> tuple[int, int]:
        """The minimum and maximum balance that the answers allow."""
        committed_balance = self._initial_balance + self._committed_change.get(account, 0)
        min_change, max_change = self._unknown_change_range.get(account, (0, 0))
        return committed_balance + min_change, committed_balance + max_change

    def balance_error(self, account: int, balance: int) -> str:
        """Why an account cannot have this balance; empty if it can."""
        lowest, highest = self.bounds(account)
        if lowest <= balance <= highest:
            return ""
        allowed_text = f"{lowest:,}" if lowest == highest else f"{lowest:,} to {highest:,}"
        return f"account {account} holds {balance:,}, but its transfers' outcomes imply {allowed_text}"
