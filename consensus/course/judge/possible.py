"""All states in which a correct bank can be, given its answers since the last reset.

A transfer without a known outcome may run at any time until the next reset, so each of them doubles the
possible states. Every answer is about one account, so only these transfers connect accounts: the states are
kept separately for each group of accounts that they connect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

UNKNOWN_MAX: Final = 8
"""A group with more transfers without a known outcome is not judged: it has too many possible states."""


class Transfer(NamedTuple):
    sender: int
    receiver: int
    amount: int

    def delta(self, account: int) -> int:
        """The change that this transfer makes to an account's balance."""
        return (account == self.receiver) * self.amount - (account == self.sender) * self.amount


@dataclass(eq=False)
class _Group:
    """Transfers without a known outcome. ``ran`` has a bitmask for each subset that may have run."""

    transfers: list[Transfer] = field(default_factory=list)
    ran: set[int] = field(default_factory=lambda: {0})

    @property
    def judged(self) -> bool:
        return len(self.transfers) <= UNKNOWN_MAX

    def change(self, account: int, mask: int) -> int:
        return sum(each.delta(account) for at, each in enumerate(self.transfers) if mask >> at & 1)


class PossibleStates:
    """Follows the answers of a bank whose accounts all begin with ``initial``.

    Each method that takes an answer returns whether a correct bank can give it. An impossible one changes
    nothing.
    """

    def __init__(self, initial: int) -> None:
        self._initial = initial
        self._known: dict[int, int] = {}
        self._groups: dict[int, _Group] = {}

    def balances(self, account: int) -> set[int] | None:
        """The possible balances of an account; None for too many."""
        group = self._group(account)
        return {self._balance(account, group, mask) for mask in group.ran} if group.judged else None

    def read(self, account: int, balance: int) -> bool:
        """Record that a read of the account returned ``balance``."""
        return self._narrow(account, lambda held: held == balance)

    def may_lack(self, transfer: Transfer) -> bool:
        """Whether the sender may have less than the amount."""
        held = self.balances(transfer.sender)
        return held is None or min(held) < transfer.amount

    def too_little(self, transfer: Transfer) -> bool:
        """Record that the transfer aborted because the sender has less than its amount."""
        return self._narrow(transfer.sender, lambda held: held < transfer.amount)

    def committed(self, transfer: Transfer) -> bool:
        """Record that the transfer committed."""
        if not self._narrow(transfer.sender, lambda held: held >= transfer.amount):
            return False
        self._add(transfer)
        for account in transfer[:2]:
            self._add_reachable_states(self._group(account))
        return True

    def unknown(self, transfer: Transfer) -> None:
        """Record that the transfer may run at any time from now on, or never."""
        first, second = (self._group(account) for account in transfer[:2])
        if first is not second:
            shift = len(first.transfers)
            first.transfers += second.transfers
            if first.judged:
                first.ran = {one | other << shift for one in first.ran for other in second.ran}
            for account, group in self._groups.items():
                if group is second:
                    self._groups[account] = first
        first.transfers.append(transfer)
        self._groups |= dict.fromkeys(transfer[:2], first)
        self._add_reachable_states(first)

    def _group(self, account: int) -> _Group:
        return self._groups.get(account) or _Group()

    def _balance(self, account: int, group: _Group, mask: int) -> int:
        return self._known.get(account, self._initial) + group.change(account, mask)

    def _narrow(self, account: int, fits: Callable[[int], bool]) -> bool:
        """Keep the states in which the balance of ``account`` fits; False if there is none."""
        group = self._group(account)
        if not group.judged:
            return True
        left = {mask for mask in group.ran if fits(self._balance(account, group, mask))}
        if left:
            group.ran = left
            self._settle(group)
            self._add_reachable_states(group)
        return bool(left)

    def _settle(self, group: _Group) -> None:
        """Remove from a group the transfers that have run in all of its possible states."""
        for at in reversed(range(len(group.transfers))):
            if all(mask >> at & 1 for mask in group.ran):
                self._add(group.transfers.pop(at))
                low = (1 << at) - 1
                group.ran = {mask & low | mask >> 1 & ~low for mask in group.ran}

    def _add(self, transfer: Transfer) -> None:
        for account in transfer[:2]:
            self._known[account] = self._known.get(account, self._initial) + transfer.delta(account)

    def _add_reachable_states(self, group: _Group) -> None:
        """Add the states that follow when further transfers of the group run."""
        if not group.judged:
            return
        new: Iterable[int] = list(group.ran)
        while new:
            found = set()
            for mask in new:
                for at, each in enumerate(group.transfers):
                    enough = self._balance(each.sender, group, mask) >= each.amount
                    if not mask >> at & 1 and enough:
                        found.add(mask | 1 << at)
            new = found - group.ran
            group.ran |= found
