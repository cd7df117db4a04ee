"""Assigns whole groups of trading partners to clusters, so that the load is even and few accounts move.

Transactions between different groups are ignored.
"""

from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.nets import sums
from consensus.redistribution.partitioner.traffic import Ints

type Floats = npt.NDArray[np.float64]

SWAPPED_MAX: Final = 40
"""The most groups of accounts that are considered for swaps between two clusters.

They are picked evenly from the least busy group to the busiest. With more groups than that, moving single
groups evens the load well enough.
"""
STEPS_MAX: Final = 50
EXCESS_PRICE: Final = 1e9
"""The cost of overloading a block, counted in moves of accounts.

It is so high that an even load comes first.
"""
STRICTNESS: Final = (100.0, 1.0)
"""The weights of an excess of accounts and of load. Only the limit on load may yield to whole groups."""


class Packing(NamedTuple):
    """The problem of packing n groups of accounts into k clusters (*blocks*), without splitting a group.

    Attributes:
        weight: shape (n, 2): the number of accounts and the load of each group.
        staying: shape (n, k): how many moves are saved if a group goes to a block, since some of its accounts
            are there already.
        room: shape (k, 2): the maximum number of accounts and the maximum load of each block.
        beside_idle: shape (k,): how many accounts fit into each block as it is. For each further one, an
            account without traffic must move out.
    """

    weight: Floats
    staying: Floats
    room: Floats
    beside_idle: Ints

    def solved(self) -> Ints:
        """Solve the packing problem, and return the cluster (*block*) of each group."""
        part = self._largest_first()
        for _ in range(STEPS_MAX):
            if not self._improve(part):
                break
        return part

    def _largest_first(self) -> Ints:
        """A first packing: each group goes to the block that has most of its accounts, if it fits there.

        The groups with the most accounts go first. If they were ordered by load, a crowded block would keep
        the groups that were busy by chance, and get less than its share later.
        """
        second, best = np.sort(self.staying, axis=1)[:, -2:].T
        part, blocks = np.zeros(len(best), dtype=np.int64), range(len(self.room))
        free_accounts, free_load = self.room.T.tolist()
        weights, staying = self.weight.tolist(), self.staying.tolist()
        for group in np.lexsort((second - best, -self.weight[:, 0])).tolist():
            accounts, load = weights[group]
            fitting = [b for b in blocks if accounts <= free_accounts[b] and load <= free_load[b]]
            if fitting:
                block = max((staying[group][b], free_load[b], b) for b in fitting)[-1]
            else:
                block = max((accounts <= free_accounts[b], free_load[b], b) for b in blocks)[-1]
            part[group] = block
            free_accounts[block] -= accounts
            free_load[block] -= load
        return part

    def _improve(self, part: Ints) -> bool:
        """Make the best move of one group, or swap of two. Returns whether any has lowered the cost."""
        count, k = self.staying.shape
        # A move is a swap with an empty group, of which each block gets one.
        weight, staying = np.r_[self.weight, np.zeros((k, 2))], np.r_[self.staying, np.zeros((k, k))]
        block = np.r_[part, np.arange(k)]
        swapped = np.argsort(self.weight[:, 1], kind="stable")[:: -(-count // SWAPPED_MAX)]
        one, other = np.c_[_pairs(np.arange(count), count + np.arange(k)), _pairs(swapped, swapped)]
        one, other = (side[block[one] != block[other]] for side in (one, other))
        here, there, shifted = block[one], block[other], weight[one] - weight[other]
        used = sums(part, self.weight, k)
        cost = self._cost(used, np.arange(k))
        gain = (
            cost[here] - self._cost(used[here] - shifted, here)
            + cost[there] - self._cost(used[there] + shifted, there)
            + staying[one, there] - staying[one, here] + staying[other, here] - staying[other, there]
        )  # fmt: skip
        best = gain.argmax()
        if gain[best] < 0.5:
            return False
        block[one[best]], block[other[best]] = there[best], here[best]
        part[:] = block[:count]
        return True

    def _cost(self, used: Floats, blocks: Ints) -> Floats:
        """The cost of each of ``blocks`` if it holds the accounts and the load in ``used``.

        An excess over the room also counts squared, so that it is cheaper to spread it over several blocks.
        """
        excess = np.maximum(used - self.room[blocks], 0) / np.maximum(self.room.mean(axis=0), 1)
        cost: Floats = EXCESS_PRICE * ((excess + excess**2) * STRICTNESS).sum(axis=1)
        return cost + np.maximum(used[:, 0] - self.beside_idle[blocks], 0)


def _pairs(firsts: Ints, seconds: Ints) -> Ints:
    return np.array([np.repeat(firsts, len(seconds)), np.tile(seconds, len(firsts))])
