"""All states in which a correct bank can be, given its answers since the last reset.

A transfer without a known outcome may run at any time until the next reset, so each such transfer doubles the
number of possible states. To limit that growth, accounts are split into groups: two accounts are in the same
group if transfers with unknown outcomes connect them. Each answer depends on only one account's balance, so
the groups are independent, and the possible states are tracked per group.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

UNKNOWN_MAX: Final = 8
"""A group with more unknown outcomes than this is not judged, because it has too many possible states."""


class Transfer(NamedTuple):
    sender: int
    receiver: int
    amount: int

    def delta(self, account: int) -> int:
        """The change that this transfer makes to an account's balance."""
        return (account == self.receiver) * self.amount - (account == self.sender) * self.amount


@dataclass(eq=False)
class _Group:
    """Transfers without a known outcome.

    ``masks`` has a bitmask for each subset that may have run; bit ``i`` stands for ``transfers[i]``.
    """

    transfers: list[Transfer] = field(default_factory=list)
    masks: set[int] = field(default_factory=lambda: {0})

    @property
    def is_tracked(self) -> bool:
        return len(self.transfers) <= UNKNOWN_MAX

    def change(self, account: int, mask: int) -> int:
        return sum(
            transfer.delta(account) for index, transfer in enumerate(self.transfers) if mask >> index & 1
        )


class PossibleStates:
    """Follows the answers of a bank whose accounts all begin with ``initial``.

    Each method that records an answer returns whether a correct bank can give that answer. An impossible
    answer changes nothing.
    """

    def __init__(self, initial: int) -> None:
        self._initial = initial
        self._settled_balances: dict[int, int] = {}
        self._groups: dict[int, _Group] = {}

    def balances(self, account: int) -> set[int] | None:
        """The possible balances of an account; None if there are too many to track."""
        group = self._group(account)
        return {self._balance(account, group, mask) for mask in group.masks} if group.is_tracked else None

    def read(self, account: int, balance: int) -> bool:
        """Record that a read of the account returned ``balance``."""
        return self._narrow(account, lambda actual: actual == balance)

    def may_lack_funds(self, transfer: Transfer) -> bool:
        """Whether the sender may have less than the amount."""
        balances = self.balances(transfer.sender)
        return balances is None or min(balances) < transfer.amount

    def aborted_for_funds(self, transfer: Transfer) -> bool:
        """Record that the transfer aborted because the sender has less than its amount."""
        return self._narrow(transfer.sender, lambda balance: balance < transfer.amount)

    def committed(self, transfer: Transfer) -> bool:
        """Record that the transfer committed."""
        if not self._narrow(transfer.sender, lambda balance: balance >= transfer.amount):
            return False
        self._apply(transfer)
        for account in (transfer.sender, transfer.receiver):
            self._add_reachable_states(self._group(account))
        return True

    def unknown(self, transfer: Transfer) -> None:
        """Record that the transfer may run at any time from now on, or never."""
        first, second = self._group(transfer.sender), self._group(transfer.receiver)
        if first is not second:
            shift = len(first.transfers)
            first.transfers += second.transfers
            if first.is_tracked:
                first.masks = {low | (high << shift) for low in first.masks for high in second.masks}
            for account, group in self._groups.items():
                if group is second:
                    self._groups[account] = first
        first.transfers.append(transfer)
        self._groups |= dict.fromkeys((transfer.sender, transfer.receiver), first)
        self._add_reachable_states(first)

    def _group(self, account: int) -> _Group:
        return self._groups.get(account) or _Group()

    def _balance(self, account: int, group: _Group, mask: int) -> int:
        return self._settled_balances.get(account, self._initial) + group.change(account, mask)

    def _narrow(self, account: int, fits: Callable[[int], bool]) -> bool:
        """Keep the states in which the balance of ``account`` satisfies ``fits``.

        Returns False if none does.
        """
        group = self._group(account)
        if not group.is_tracked:
            return True
        remaining = {mask for mask in group.masks if fits(self._balance(account, group, mask))}
        if remaining:
            group.masks = remaining
            self._settle(group)
            self._add_reachable_states(group)
        return bool(remaining)

    def _settle(self, group: _Group) -> None:
        """Remove from a group the transfers that have run in all of its possible states."""
        for index in reversed(range(len(group.transfers))):
            if all(mask >> index & 1 for mask in group.masks):
                self._apply(group.transfers.pop(index))
                # Delete bit `index` from each mask: the bits above it move down by one.
                low_bits = (1 << index) - 1
                group.masks = {(mask & low_bits) | ((mask >> 1) & ~low_bits) for mask in group.masks}

    def _apply(self, transfer: Transfer) -> None:
        for account in (transfer.sender, transfer.receiver):
            balance = self._settled_balances.get(account, self._initial)
            self._settled_balances[account] = balance + transfer.delta(account)

    def _add_reachable_states(self, group: _Group) -> None:
        """Add the states that follow when further transfers of the group run."""
        if not group.is_tracked:
            return
        frontier: Iterable[int] = list(group.masks)
        while frontier:
            reachable = set()
            for mask in frontier:
                for index, transfer in enumerate(group.transfers):
                    has_funds = self._balance(transfer.sender, group, mask) >= transfer.amount
                    has_run = mask >> index & 1
                    if has_funds and not has_run:
                        reachable.add(mask | (1 << index))
            frontier = reachable - group.masks
            group.masks |= reachable
