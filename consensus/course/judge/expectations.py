"""The answers and printed balances that a correct bank may give during a test set.

The rule of the course: a transfer commits only with a majority in each cluster that it touches. A failed node
keeps its data. If a correct program could give several answers, all of them are accepted.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from consensus.course.judge.possible import PossibleStates, Transfer
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import majority

VALUES_MAX: Final = 4_096
"""A failed node's balance is not judged if it has more possible values than this."""


class Expectations:
    """The state of a correct bank with this topology; initially only the nodes in ``live`` are up."""

    def __init__(self, topology: Topology, live: Iterable[int]) -> None:
        self.topology = topology
        self.states = PossibleStates(topology.initial_balance)
        self.live = set(live)
        self._effects: list[Transfer] = []
        """Transfers that some node may have applied, including those that were later undone by an abort."""
        self._effects_before_failure = {node: 0 for node in topology.nodes if node not in self.live}
        """For each failed node, how many of ``_effects`` were sent before it failed."""
        self._behind: set[int] = set()
        """Nodes that may lag until their cluster's next commit, because one of its members has recovered."""
        self._lockers: dict[int, list[tuple[Transfer, bool]]] = {}
        """For each account, the transfers that may still lock it, as (transfer, outcome is unknown)."""

    # --- clusters ---------------------------------------------------------

    def members(self, account: int) -> tuple[int, ...]:
        """The nodes of the account's cluster; none if there is no such account."""
        cluster = self.topology.home(account)
        return () if cluster is None else cluster.members

    def has_majority(self, cluster: Cluster) -> bool:
        return sum(node in self.live for node in cluster.members) >= majority(len(cluster.members))

    def without_majority(self, accounts: Iterable[int]) -> str:
        """Describe a cluster of ``accounts`` that has no majority; empty if all have one."""
        for cluster in map(self.topology.home, accounts):
            if cluster is not None and not self.has_majority(cluster):
                members = cluster.members
                live = ", ".join(f"n{node}" for node in members if node in self.live) or "none"
                return f"cluster {cluster.id} has no majority ({live} of n{members[0]}-n{members[-1]})"
        return ""

    def fail(self, node: int) -> None:
        if node in self.live:
            self.live.discard(node)
            self._effects_before_failure[node] = len(self._effects)

    def recover(self, node: int) -> None:
        self.live.add(node)
        self._effects_before_failure.pop(node, None)
        self._behind.update(self.topology.cluster_by_node[node].members)

    # --- transfers --------------------------------------------------------

    def moves_money(self, transfer: Transfer) -> bool:
        """Whether the transfer can move money at all."""
        sender, receiver, amount = transfer
        return bool(self.members(sender) and self.members(receiver)) and sender != receiver and amount > 0

    def sent(self, transfer: Transfer, outcome: str) -> None:
        """Record the changes and locks that a transfer may leave on nodes, whatever its answer was.

        ``outcome`` is ``committed`` or ``unknown``. Any other value means that the transfer never takes
        effect.
        """
        is_cross_cluster = self.members(transfer.sender) != self.members(transfer.receiver)
        accounts = (transfer.sender, transfer.receiver)
        if outcome == "committed":
            # The commit proves that earlier locks on these accounts were released. Only a transfer with an
            # unknown outcome may still run and lock them again.
            for account in accounts:
                self._behind.difference_update(self.members(account))
                self._lockers[account] = [
                    (earlier, is_unknown)
                    for earlier, is_unknown in self._lockers.get(account, [])
                    if is_unknown
                ]
        if is_cross_cluster or outcome in ("committed", "unknown"):
            self._effects.append(transfer)
        if is_cross_cluster or outcome == "unknown":
            for account in accounts:
                self._lockers.setdefault(account, []).append((transfer, outcome == "unknown"))

    def may_be_locked(self, accounts: Iterable[int]) -> bool:
        """Whether one of the accounts may be locked by a transfer that is waiting for a majority."""
        to_visit, seen = list(accounts), set(accounts)
        while to_visit:
            for transfer, is_unknown in self._lockers.get(to_visit.pop(), ()):
                touched = (transfer.sender, transfer.receiver)
                if self.without_majority(touched):
                    return True
                if is_unknown:  # it may in turn be waiting for a lock on its other account
                    to_visit += set(touched) - seen
                    seen.update(touched)
        return False

    def can_decide(self, accounts: Iterable[int]) -> bool:
        """Whether a correct bank must be able to answer a request for these accounts."""
        asked = tuple(accounts)
        return not self.without_majority(asked) and not self.may_be_locked(asked)

    # --- what nodes hold --------------------------------------------------

    def possible_balances(self, node: int, account: int) -> set[int] | None:
        """The balances that a node may print for an account of its cluster; None if there are too many."""
        if node in self.live and node not in self._behind and self.can_decide((account,)):
            return self.states.balances(account)
        end = self._effects_before_failure.get(node)  # None for a live node, which may have applied any
        return self._partly_applied(account, self._effects[:end])

    def _partly_applied(self, account: int, transfers: list[Transfer]) -> set[int] | None:
        """The possible balances after applying any subset of ``transfers``."""
        balances = {self.topology.initial_balance}
        for transfer in transfers:
            delta = transfer.delta(account)
            if delta:
                balances |= {value + delta for value in balances}
                if len(balances) > VALUES_MAX:
                    return None
        return balances
