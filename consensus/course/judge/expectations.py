"""The answers and printed balances that a correct bank may give during a test set.

The course requires that a transfer commits only if each cluster that it touches has a majority of live nodes.
A failed node keeps its data. If a correct program could give several answers, all of them are accepted.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from consensus.course.judge.possible import PossibleStates, Transfer
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import majority

VALUES_MAX: Final = 4_096
"""The balance on a failed or lagging node is not judged if it has more possible values than this."""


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
        """After a node recovers, all nodes of its cluster may lag until the cluster's next commit."""
        self._possible_lock_holders: dict[int, list[tuple[Transfer, bool]]] = {}
        """For each account, the transfers that may still lock it, as (transfer, is_unknown) pairs."""

    # --- clusters ---------------------------------------------------------

    def members(self, account: int) -> tuple[int, ...]:
        """The nodes of the account's cluster; none if there is no such account."""
        cluster = self.topology.initial_owner(account)
        return () if cluster is None else cluster.members

    def has_majority(self, cluster: Cluster) -> bool:
        return sum(node in self.live for node in cluster.members) >= majority(len(cluster.members))

    def describe_lost_majority(self, accounts: Iterable[int]) -> str:
        """Describe a cluster of ``accounts`` that has no majority; empty if all have one."""
        for cluster in map(self.topology.initial_owner, accounts):
            if cluster is not None and not self.has_majority(cluster):
                members = cluster.members
                live_names = ", ".join(f"n{node}" for node in members if node in self.live) or "none"
                return f"cluster {cluster.id} has no majority ({live_names} of n{members[0]}-n{members[-1]})"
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
        """Whether the transfer has a positive amount and two different accounts that exist."""
        sender, receiver, amount = transfer
        return bool(self.members(sender) and self.members(receiver)) and sender != receiver and amount > 0

    def record_sent(self, transfer: Transfer, outcome: str) -> None:
        """Record the changes and locks that a transfer may leave on nodes, whatever its answer was.

        An ``outcome`` other than ``committed`` or ``unknown`` means that the transfer was aborted or refused.
        Even then, a cross-cluster transfer may have been prepared on some nodes.
        """
        is_cross_cluster = self.members(transfer.sender) != self.members(transfer.receiver)
        accounts = (transfer.sender, transfer.receiver)
        if outcome == "committed":
            # The commit proves that earlier locks on these accounts were released. Only a transfer with an
            # unknown outcome may still run and lock them again.
            for account in accounts:
                self._lagging_nodes.difference_update(self.members(account))
                self._possible_lock_holders[account] = [
                    (earlier_transfer, is_unknown)
                    for earlier_transfer, is_unknown in self._possible_lock_holders.get(account, [])
                    if is_unknown
                ]
        if is_cross_cluster or outcome in ("committed", "unknown"):
            self._maybe_applied.append(transfer)
        if is_cross_cluster or outcome == "unknown":
            for account in accounts:
                self._possible_lock_holders.setdefault(account, []).append((transfer, outcome == "unknown"))

    def may_be_locked(self, accounts: Iterable[int]) -> bool:
        """Whether one of the accounts may be locked by a transfer that is waiting for a majority."""
        accounts_to_visit, reached_accounts = list(accounts), set(accounts)
        while accounts_to_visit:
            for transfer, is_unknown in self._possible_lock_holders.get(accounts_to_visit.pop(), ()):
                transfer_accounts = (transfer.sender, transfer.receiver)
                if self.describe_lost_majority(transfer_accounts):
                    return True
                if is_unknown:  # it may in turn be waiting for a lock on its other account
                    accounts_to_visit += set(transfer_accounts) - reached_accounts
                    reached_accounts.update(transfer_accounts)
        return False

    def can_decide(self, accounts: Iterable[int]) -> bool:
        """Whether a correct bank must be able to answer a request for these accounts."""
        requested_accounts = tuple(accounts)
        has_majorities = not self.describe_lost_majority(requested_accounts)
        return has_majorities and not self.may_be_locked(requested_accounts)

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
