"""Computes the balances that a student's program must have after a benchmark, given its answers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence


class LoadLedger:
    """Adds up the transfers of a load on accounts that all begin with ``initial``."""

    def __init__(self, initial: int) -> None:
        self._initial = initial
        self._committed: defaultdict[int, int] = defaultdict(int)
        self._unknown_range: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
        """For each account, the minimum and maximum change from transfers with unknown outcomes."""

    def committed(self, legs: Sequence[int]) -> None:
        """Record a committed transfer; ``legs`` alternates accounts and deltas."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed[account] += change

    def unknown(self, legs: Sequence[int]) -> None:
        """Record a transfer that may run at any time from now on, or never."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed[account] += 0  # creates the key, so that `used` lists the account
            bound = 1 if change > 0 else 0  # a credit raises the maximum, a debit lowers the minimum
            self._unknown_range[account][bound] += change

    @property
    def used(self) -> list[int]:
        """The accounts that a transfer may have changed."""
        return sorted(self._committed)

    @property
    def unsettled(self) -> list[int]:
        """The accounts that a transfer may still change."""
        return sorted(self._unknown_range)

    def bounds(self, account: int) -> tuple[int, int]:
        """The minimum and maximum balance that the answers allow."""
        settled = self._initial + self._committed.get(account, 0)
        lowest, highest = self._unknown_range.get(account, (0, 0))
        return settled + lowest, settled + highest

    def fault(self, account: int, balance: int) -> str:
        """Why an account cannot have this balance; empty if it can."""
        lowest, highest = self.bounds(account)
        if lowest <= balance <= highest:
            return ""
        allowed = f"{lowest:,}" if lowest == highest else f"{lowest:,} to {highest:,}"
        return f"account {account} holds {balance:,}, but its transfers' outcomes imply {allowed}"
