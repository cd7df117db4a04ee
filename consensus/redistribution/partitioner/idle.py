"""Keeps each cluster within its maximum number of accounts, by moving out accounts that have no traffic.

An account is *idle* if the window has neither a transaction nor a read of it, and *busy* otherwise. All three
planners search among the busy accounts only, as if the idle ones took no room. Idle accounts then leave the
clusters (*blocks*) that have become too full.
"""

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.request import Limit, coverage
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

type Mask = npt.NDArray[np.bool_]


class Room:
    """Computes how many accounts each cluster can take, and which accounts without traffic must make room.

    In the methods, ``target`` has each account's planned cluster, before any such *idle* account has moved.

    Args:
        window: the traffic, which shows the idle accounts. If it is too small to show them, none moves.
        limit: the limit on a cluster's number of accounts. If it is only the default, a cluster that exceeds
            it already need not shrink.
        locked: the accounts that must not move.
        groups: for each account the group that an earlier plan has put it with, or -1.
    """

    def __init__(
        self,
        window: Sample,
        current: Ids,
        k: int,
        limit: Limit,
        *,
        max_moves: int | None = None,
        locked: npt.ArrayLike = (),
        groups: Ids | None = None,
    ) -> None:
        self.current, self.k, self._max_moves, self._groups = current, k, max_moves, groups
        uses, sizes = window.uses(), self._sizes(current)
        self._load = uses + window.reads
        self.is_busy: Mask = self._load > 0
        self.is_locked: Mask = np.zeros(len(current), dtype=np.bool_)
        self.is_locked[np.asarray(locked, dtype=np.int64)] = True
        can_tell = coverage(window.count, uses).is_enough
        self._may_yield = ~self.is_busy & ~self.is_locked & (current >= 0) & can_tell
        self._yielding = self._sizes(current[self._may_yield])
        total = int(sizes.sum())
        self._limit = max(int((1 + limit.fraction) * total / k), -(-total // k))
        is_affordable = max_moves is None or np.maximum(sizes - self._limit, 0).sum() <= max_moves
        must_shrink = limit.is_set and can_tell and is_affordable
        self._size_max: Ints = np.full(k, self._limit) if must_shrink else np.maximum(sizes, self._limit)

    def _sizes(self, blocks: Ids | Ints) -> Ints:
        return np.bincount(blocks[blocks >= 0], minlength=self.k)

    def beside_idle(self, accounts: Ints) -> Ints:
        """How many of ``accounts`` each block can hold if all other accounts stay."""
        return self._size_max - self._sizes(self.current) + self._sizes(self.current[accounts])

    def at_most(self, accounts: Ints) -> Ints:
        """How many of ``accounts`` each block can hold if the idle accounts make room."""
        room: Ints = np.clip(self.beside_idle(accounts) + self._yielding, 0, self._limit)
        return room

    def displaced(self, target: Ids) -> Ints:
        """For each cluster, how many accounts without traffic must leave it to make room for ``target``.

        ``target`` has the planned cluster of each account.
        """
        return self._displaced_at(self._sizes(target))

    def _displaced_at(self, sizes: Ints) -> Ints:
        displaced: Ints = np.clip(sizes - self._size_max, 0, self._yielding)
        return displaced

    def moves(self, target: Ids) -> int:
        """The number of moves needed to reach ``target``, including those of displaced idle accounts."""
        return int(np.count_nonzero(target != self.current) + self.displaced(target).sum())

    def affordable(self, order: Ints, target: Ids) -> Ints:
        """The longest prefix of ``order``, a list of accounts to move, that stays within ``max_moves``.

        The idle accounts that must leave to make room for them count as moves too.
        """
        if self._max_moves is None or self.moves(target) <= self._max_moves:
            return order
        order, block = order[: self._max_moves], np.eye(self.k, dtype=np.int64)
        sizes = self._sizes(self.current) + (block[target[order]] - block[self.current[order]]).cumsum(axis=0)
        counts = np.arange(1, len(order) + 1)
        is_affordable = counts + self._displaced_at(sizes).sum(axis=1) <= self._max_moves
        return order[: counts[is_affordable].max(initial=0)]

    def made(self, target: Ids) -> Ids:
        """Complete the planned placement ``target``, so that it keeps to the limit on the clusters' sizes.

        Accounts without traffic are moved from the clusters that would be too full to the emptiest ones.
        """
        target = self._fitting(target)
        leaving = self._in_turn(np.flatnonzero(self._may_yield))
        displaced, homes = self.displaced(target), self.current[leaving]
        leaving = np.concatenate([leaving[homes == block][:count] for block, count in enumerate(displaced)])
        free = np.maximum(self._size_max - self._sizes(target), 0)
        emptiest_first = np.argsort(-free, kind="stable")
        placement = target.copy()
        placement[leaving] = np.repeat(emptiest_first, free[emptiest_first])[: len(leaving)]
        return placement

    def _fitting(self, target: Ids) -> Ids:
        """A copy of the planned placement ``target``, without the moves that would overfill a cluster.

        Of the accounts that would enter such a cluster, the least busy stay where they are. A cluster can be
        overfilled when a plan is cut down to its maximum number of moves, and so loses moves out of that
        cluster.
        """
        target = target.copy()
        size_max = np.maximum(self._size_max + self._yielding, self._sizes(self.current))
        while (excess := self._sizes(target) - size_max).max() > 0:
            arriving = np.flatnonzero((target == excess.argmax()) & (target != self.current))
            staying = arriving[np.argsort(self._load[arriving], kind="stable")[: excess.max()]]
            target[staying] = self.current[staying]
        return target

    def _in_turn(self, idle: Ints) -> Ints:
        """Sort accounts without traffic into the order in which they leave a cluster that is too full.

        Accounts in no known group of partners go first, and then one group after another. Among equals, the
        highest ids go first, since people tend to use the lowest ids.
        """
        idle = idle[::-1]
        return idle if self._groups is None else idle[np.argsort(self._groups[idle], kind="stable")]

    def interleaved(self, order: Ints, placement: Ids) -> Ints:
        """Merge the moves of accounts without traffic evenly into ``order``, the moves of those with traffic.

        Returns all accounts that move, in order. Accounts without traffic then leave a cluster at the pace at
        which the others arrive, so its size stays steady.
        """
        idle = self._in_turn(np.flatnonzero((placement != self.current) & ~self.is_busy))
        route = self.current[idle].astype(np.int64) * self.k + placement[idle]
        busy = order[self.is_busy[order] & (placement != self.current)[order]]
        runs = [idle[route == one] for one in np.unique(route)] + [busy]
        progress = np.concatenate([np.arange(len(run)) / max(len(run), 1) for run in runs])
        return np.concatenate(runs)[np.argsort(progress, kind="stable")]
