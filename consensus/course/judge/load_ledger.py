"""Computes the balances that a student's program must have after a benchmark, given its answers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence


class LoadLedger:
    """Adds up the transfers of a load on accounts that all begin with ``initial``."""

    def __init__(self, initial: int) -> None:
        self._initial = initial
        self._committed: defaultdict[int, int] = defaultdict(int)
        self._open: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
        """For each account, the minimum and maximum change from transfers with unknown outcomes."""

    def committed(self, legs: Sequence[int]) -> None:
        """Record a committed transfer; ``legs`` alternates accounts and deltas."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed[account] += change

    def unknown(self, legs: Sequence[int]) -> None:
        """Record a transfer that may run at any time from now on, or never."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed[account] += 0  # creates the key, so that `used` lists the account
            self._open[account][change > 0] += change

    @property
    def used(self) -> list[int]:
        """The accounts that a transfer may have changed."""
        return sorted(self._committed)

    @property
    def unsettled(self) -> list[int]:
        """The accounts that a transfer may still change."""
        return sorted(self._open)

    def bounds(self, account: int) -> tuple[int, int]:
        """The minimum and maximum balance that the answers allow."""
        settled = self._initial + self._committed.get(account, 0)
        least, greatest = self._open.get(account, (0, 0))
        return settled + least, settled + greatest

    def fault(self, account: int, balance: int) -> str:
        """Why an account cannot have this balance; empty if it can."""
        least, greatest = self.bounds(account)
        if least <= balance <= greatest:
            return ""
        allowed = f"{least:,}" if least == greatest else f"{least:,} to {greatest:,}"
        return f"account {account} holds {balance:,}, but its transfers' outcomes imply {allowed}"
