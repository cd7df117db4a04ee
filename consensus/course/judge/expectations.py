"""The answers and printed balances that a correct bank may give during a test set.

The course requires that a transfer commits only if each cluster that it touches has a majority of live nodes.
A failed node keeps its data. If a correct program could give several answers, all of them are accepted.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from consensus.course.testset.prints import no_majority_text
from consensus.protocol.topology import Topology

UNKNOWN_OUTCOMES_MAX: Final = 8
"""A group with more unknown outcomes than this is not judged, because it has too many possible states."""

VALUES_MAX: Final = 4_096
"""The balance on a failed or lagging node is not judged if it has more possible values than this."""


class Transfer(NamedTuple):
    sender: int
    receiver: int
    amount: int

    @property
    def accounts(self) -> tuple[int, int]:
        return self.sender, self.receiver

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
    """The states in which a correct bank can be, given its answers since the last reset.

    A transfer without a known outcome may run at any time until the next reset, so each doubles the number
    of states. They are therefore tracked separately for groups of accounts that such transfers connect. The
    groups are independent, because each answer depends on the balance of one account only.

    Each method that records an answer returns whether a correct bank can give it. An impossible answer
    changes nothing.
    """

    def __init__(self, initial: int) -> None:
        self._initial_balance = initial
        self._settled_balances: dict[int, int] = {}
        """The balances after the transfers that have certainly run."""
        self._group_by_account: dict[int, _Group] = {}

    def balances(self, account: int) -> set[int] | None:
        """The balances that ``account`` may have; None if there are too many states to track."""
        group = self._group_for(account)
        return {self._balance(account, group, mask) for mask in group.masks} if group.is_tracked else None

    def record_read(self, account: int, balance: int) -> bool:
        return self._keep_states(account, lambda actual: actual == balance)

    def may_lack_funds(self, transfer: Transfer) -> bool:
        balances = self.balances(transfer.sender)
        return balances is None or min(balances) < transfer.amount

    def record_aborted_for_funds(self, transfer: Transfer) -> bool:
        return self._keep_states(transfer.sender, lambda balance: balance < transfer.amount)

    def record_committed(self, transfer: Transfer) -> bool:
        if not self._keep_states(transfer.sender, lambda balance: balance >= transfer.amount):
            return False
        self._apply(transfer)
        for account in transfer.accounts:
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
        self._group_by_account |= dict.fromkeys(transfer.accounts, sender_group)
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
        for account in transfer.accounts:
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


class Expectations:
    """The state of a correct bank with this topology; initially only the nodes in ``live`` are up."""

    def __init__(self, topology: Topology, live: Iterable[int]) -> None:
        self.topology = topology
        self.states = PossibleStates(topology.initial_balance)
        self.live = set(live)
        self._maybe_applied: list[Transfer] = []
        """Transfers that some node may have applied, including those that were later undone by an abort."""
        self._transfer_count_at_failure = {node: 0 for node in topology.nodes if node not in self.live}
        """For each failed node, how many transfers in ``_maybe_applied`` were sent before it failed."""
        self._lagging_nodes: set[int] = set()
        """The nodes that may print outdated balances.

        When a node recovers, all nodes of its cluster are added. They are removed at that cluster's next
        commit.
        """
        self._possible_lock_holders: dict[int, list[tuple[Transfer, bool]]] = {}
        """For each account, the transfers that may still lock it, as (transfer, is_unknown) pairs."""

    # --- clusters ---------------------------------------------------------

    def members(self, account: int) -> tuple[int, ...]:
        cluster = self.topology.initial_owner(account)
        return () if cluster is None else cluster.members

    def describe_lost_majority(self, accounts: Iterable[int]) -> str:
        """Describe a cluster of ``accounts`` that has no majority; empty if all have one."""
        for cluster in map(self.topology.initial_owner, accounts):
            if cluster is not None and not cluster.has_majority(self.live):
                return no_majority_text(cluster, self.live)
        return ""

    def fail(self, node: int) -> None:
        if node in self.live:
            self.live.discard(node)
            self._transfer_count_at_failure[node] = len(self._maybe_applied)

    def recover(self, node: int) -> None:
        self.live.add(node)
        self._transfer_count_at_failure.pop(node, None)
        self._lagging_nodes.update(self.topology.cluster_by_node[node].members)

    # --- transfers --------------------------------------------------------

    def moves_money(self, transfer: Transfer) -> bool:
        sender, receiver, amount = transfer
        return bool(self.members(sender) and self.members(receiver)) and sender != receiver and amount > 0

    def record_sent(self, transfer: Transfer, outcome: str) -> None:
        """Record the changes and locks that a transfer may leave on nodes, whatever its answer was.

        An ``outcome`` other than ``committed`` or ``unknown`` means that the transfer was aborted or refused.
        Even then, a cross-cluster transfer may have been prepared on some nodes.
        """
        is_cross_cluster = self.members(transfer.sender) != self.members(transfer.receiver)
        if outcome == "committed":
            # The commit proves that earlier locks on these accounts were released. Only a transfer with an
            # unknown outcome may still run and lock them again.
            for account in transfer.accounts:
                self._lagging_nodes.difference_update(self.members(account))
                self._possible_lock_holders[account] = [
                    (earlier_transfer, is_unknown)
                    for earlier_transfer, is_unknown in self._possible_lock_holders.get(account, [])
                    if is_unknown
                ]
        if is_cross_cluster or outcome in ("committed", "unknown"):
            self._maybe_applied.append(transfer)
        if is_cross_cluster or outcome == "unknown":
            for account in transfer.accounts:
                self._possible_lock_holders.setdefault(account, []).append((transfer, outcome == "unknown"))

    def may_be_locked(self, accounts: Iterable[int]) -> bool:
        """Whether one of the accounts may be locked by a transfer that is waiting for a majority."""
        accounts_to_visit, reached_accounts = list(accounts), set(accounts)
        while accounts_to_visit:
            for transfer, is_unknown in self._possible_lock_holders.get(accounts_to_visit.pop(), ()):
                if self.describe_lost_majority(transfer.accounts):
                    return True
                if is_unknown:  # it may in turn be waiting for a lock on its other account
                    accounts_to_visit += set(transfer.accounts) - reached_accounts
                    reached_accounts.update(transfer.accounts)
        return False

    def can_decide(self, accounts: Sequence[int]) -> bool:
        """Whether a correct bank must be able to answer a request for these accounts."""
        return not self.describe_lost_majority(accounts) and not self.may_be_locked(accounts)

    # --- what nodes hold --------------------------------------------------

    def possible_balances(self, node: int, account: int) -> set[int] | None:
        """The balances that a node may print for an account of its cluster; None if there are too many."""
        if node in self.live and node not in self._lagging_nodes and self.can_decide((account,)):
            return self.states.balances(account)
        # The count is None for a live node, so the slice includes all transfers.
        transfer_count = self._transfer_count_at_failure.get(node)
        return self._balances_after_any_subset(account, self._maybe_applied[:transfer_count])

    def _balances_after_any_subset(self, account: int, transfers: list[Transfer]) -> set[int] | None:
        balances = {self.topology.initial_balance}
        for transfer in transfers:
            delta = transfer.delta(account)
            if delta:
                balances |= {value + delta for value in balances}
                if len(balances) > VALUES_MAX:
                    return None
        return balances
