"""All states in which a correct bank can be, given its answers since the last reset.

A transfer without a known outcome may run at any time until the next reset, so each such transfer doubles the
number of possible states.

To limit that growth, the states are tracked separately for groups of accounts. Two accounts are in the same
group if transfers with unknown outcomes connect them. The groups are independent, because each answer depends
on the balance of only one account: the account that is read, or the sender of a transfer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

UNKNOWN_OUTCOMES_MAX: Final = 8
"""A group with more unknown outcomes than this is not judged, because it has too many possible states."""


class Transfer(NamedTuple):
    sender: int
    receiver: int
    amount: int

    def delta(self, account: int) -> int:
        credit = self.amount if account == self.receiver else 0
        debit = self.amount if account == self.sender else 0
        return credit - debit


@dataclass(eq=False)
class _Group:
    """The transfers with unknown outcomes that connect a group of accounts.

    Each bitmask in ``masks`` is one possible state. Bit ``i`` is set if ``transfers[i]`` has run in that
    state.
    """

    transfers: list[Transfer] = field(default_factory=list)
    masks: set[int] = field(default_factory=lambda: {0})

    @property
    def is_tracked(self) -> bool:
        return len(self.transfers) <= UNKNOWN_OUTCOMES_MAX

    def balance_change(self, account: int, mask: int) -> int:
        return sum(
            transfer.delta(account) for index, transfer in enumerate(self.transfers) if mask >> index & 1
        )


class PossibleStates:
    """Tracks the possible states of a bank whose accounts all start with the balance ``initial``.

    Each method that records an answer returns whether a correct bank can give that answer. An impossible
    answer changes nothing.
    """

    def __init__(self, initial: int) -> None:
        self._initial_balance = initial
        self._settled_balances: dict[int, int] = {}
        """The balances after the transfers that have certainly run."""
        self._group_by_account: dict[int, _Group] = {}

    def balances(self, account: int) -> set[int] | None:
        """The possible balances of an account; None if there are too many to track."""
        group = self._group_for(account)
        return {self._balance(account, group, mask) for mask in group.masks} if group.is_tracked else None

    def record_read(self, account: int, balance: int) -> bool:
        return self._keep_states(account, lambda actual: actual == balance)

    def may_lack_funds(self, transfer: Transfer) -> bool:
        """Whether the sender may have less than the amount."""
        balances = self.balances(transfer.sender)
        return balances is None or min(balances) < transfer.amount

    def record_aborted_for_funds(self, transfer: Transfer) -> bool:
        return self._keep_states(transfer.sender, lambda balance: balance < transfer.amount)

    def record_committed(self, transfer: Transfer) -> bool:
        if not self._keep_states(transfer.sender, lambda balance: balance >= transfer.amount):
            return False
        self._apply(transfer)
        for account in (transfer.sender, transfer.receiver):
            self._add_reachable_states(self._group_for(account))
        return True

    def record_unknown(self, transfer: Transfer) -> None:
        """Record that the transfer may run at any time from now on, or never."""
        sender_group, receiver_group = self._group_for(transfer.sender), self._group_for(transfer.receiver)
        if sender_group is not receiver_group:
            # Merge the receiver's group into the sender's. Every pair of their states is a possible state.
            shift = len(sender_group.transfers)
            sender_group.transfers += receiver_group.transfers
            if sender_group.is_tracked:
                sender_group.masks = {
                    low | (high << shift) for low in sender_group.masks for high in receiver_group.masks
                }
            for account, group in self._group_by_account.items():
                if group is receiver_group:
                    self._group_by_account[account] = sender_group
        sender_group.transfers.append(transfer)
        self._group_by_account |= dict.fromkeys((transfer.sender, transfer.receiver), sender_group)
        self._add_reachable_states(sender_group)

    def _group_for(self, account: int) -> _Group:
        return self._group_by_account.get(account) or _Group()

    def _balance(self, account: int, group: _Group, mask: int) -> int:
        settled_balance = self._settled_balances.get(account, self._initial_balance)
        return settled_balance + group.balance_change(account, mask)

    def _keep_states(self, account: int, is_consistent: Callable[[int], bool]) -> bool:
        """Keep the states in which the balance of ``account`` satisfies ``is_consistent``.

        If there is no such state, changes nothing and returns False.
        """
        group = self._group_for(account)
        if not group.is_tracked:
            return True
        remaining_masks = {mask for mask in group.masks if is_consistent(self._balance(account, group, mask))}
        if remaining_masks:
            group.masks = remaining_masks
            self._settle(group)
            self._add_reachable_states(group)
        return bool(remaining_masks)

    def _settle(self, group: _Group) -> None:
        """Move the transfers that have run in all of a group's states into the settled balances."""
        for index in reversed(range(len(group.transfers))):
            if all(mask >> index & 1 for mask in group.masks):
                self._apply(group.transfers.pop(index))
                # Delete bit `index` from each mask: the bits above it move down by one.
                low_bits = (1 << index) - 1
                group.masks = {(mask & low_bits) | ((mask >> 1) & ~low_bits) for mask in group.masks}

    def _apply(self, transfer: Transfer) -> None:
        for account in (transfer.sender, transfer.receiver):
            balance = self._settled_balances.get(account, self._initial_balance)
            self._settled_balances[account] = balance + transfer.delta(account)

    def _add_reachable_states(self, group: _Group) -> None:
        """Add the states that follow when further transfers of the group run."""
        if not group.is_tracked:
            return
        frontier: Iterable[int] = list(group.masks)
        while frontier:
            reachable_masks = set()
            for mask in frontier:
                for index, transfer in enumerate(group.transfers):
                    has_funds = self._balance(transfer.sender, group, mask) >= transfer.amount
                    has_run = mask >> index & 1
                    if has_funds and not has_run:
                        reachable_masks.add(mask | (1 << index))
            frontier = reachable_masks - group.masks
            group.masks |= reachable_masks
