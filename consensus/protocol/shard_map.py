"""The shard map: which cluster owns each account. It starts from the topology's ranges and tracks moves."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final

from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId

EXTRA_HINTS: Final = 200
"""The number of other moved accounts that :meth:`ShardMap.hints` appends by default."""


class ShardMap:
    """The owner of each account, as far as one node, client or planner knows.

    Until an account moves, it belongs to the cluster whose range contains it. Its *epoch* counts its moves. A
    *claim* (account, cluster, epoch) says which cluster owns the account in that epoch. The higher epoch
    wins, so claims may arrive in any order.

    Attributes:
        epochs: epoch of each account that is known to have moved; read-only outside this class.
    """

    def __init__(self, topology: Topology) -> None:
        ranges = sorted(
            (cluster.first_account, cluster.last_account, cluster.id)
            for cluster in topology.clusters
            if not cluster.begins_empty
        )
        self._range_firsts = [first for first, _, _ in ranges]
        self._range_lasts = [last for _, last, _ in ranges]
        self._range_owners = [cluster for _, _, cluster in ranges]
        self._clusters = set(topology.cluster_by_id)
        self._moved: dict[AccountId, ClusterId] = {}
        self.epochs: dict[AccountId, int] = {}
        self._hint_order: list[AccountId] = []
        """Accounts that have moved, in the order learnt; :meth:`hints` cycles through them."""
        self._next_hint = 0

    def add_cluster(self, cluster: ClusterId) -> None:
        """Allow claims that name ``cluster``, which was added to the bank."""
        self._clusters.add(cluster)

    def owner(self, account: AccountId) -> ClusterId | None:
        """The cluster that owns ``account`` according to this map; None when there is no such account."""
        new_owner = self._moved.get(account)
        if new_owner is not None:
            return new_owner
        index = bisect_right(self._range_firsts, account) - 1
        return self._range_owners[index] if index >= 0 and account <= self._range_lasts[index] else None

    def destinations(self) -> set[ClusterId]:
        """The clusters that own an account which has moved."""
        return set(self._moved.values())

    def epoch(self, account: AccountId) -> int:
        """How often ``account`` has moved according to this map."""
        return self.epochs.get(account, 0)

    def update(self, account: AccountId, cluster: ClusterId, epoch: int) -> bool:
        """Record that ``cluster`` owns ``account`` in ``epoch``. Returns whether the map changed."""
        if epoch <= self.epochs.get(account, 0) or cluster not in self._clusters:
            return False
        if account not in self._moved:
            self._hint_order.append(account)
        self._moved[account] = cluster
        self.epochs[account] = epoch
        return True

    def update_all(self, owners: tuple[int, ...]) -> bool:
        """Apply a flat tuple of (account, cluster, epoch) claims. Returns whether the map changed."""
        changed = False
        for account, cluster, epoch in zip(owners[::3], owners[1::3], owners[2::3], strict=False):
            changed = self.update(account, cluster, epoch) or changed
        return changed

    def hints(self, accounts: Iterable[AccountId], further: int = EXTRA_HINTS) -> tuple[int, ...]:
        """Ownership claims for a ``wrong_owner`` refusal: one for each moved account in ``accounts``.

        Up to ``further`` other moved accounts are appended, round-robin across calls. A client that has
        missed one move has usually missed more, and this saves it a refusal for each.
        """
        first = self._next_hint if self._next_hint < len(self._hint_order) else 0
        others = self._hint_order[first : first + further]
        self._next_hint = first + len(others)
        flat: list[int] = []
        for account in (*accounts, *others):
            if account in self._moved:
                flat += (account, self._moved[account], self.epochs[account])
        return tuple(flat)

    def rows(self, after: AccountId, limit: int) -> list[tuple[AccountId, ClusterId, int]]:
        """(account, cluster, epoch) of up to ``limit`` moved accounts above ``after``, ascending."""
        accounts = sorted([account for account in self._moved if account > after])[:limit]
        return [(account, self._moved[account], self.epochs[account]) for account in accounts]

    def clear(self) -> None:
        """Forget all moves, after a reset of the bank."""
        self._moved.clear()
        self.epochs.clear()
        self._hint_order.clear()

    def __len__(self) -> int:
        """How many accounts are known to have moved."""
        return len(self._moved)
