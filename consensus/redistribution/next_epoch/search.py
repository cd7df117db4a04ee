"""Finds a placement with a low *cost*: the weight across blocks, the price of the moves, and any overload.

The search is multilevel. Its refinement moves many vertices in each round, which suits NumPy: every vertex
proposes its best move, and keeps it if it still gains after the better proposals of its neighbours. Blocks
that have become overloaded then shed what is cheapest (Jet: Gilbert, Madduri, Boman and Rajamanickam 2024).

Overload has a price too, and is no hard limit. Otherwise a hub that fills a block would lose its partners,
though their transactions load the hub's block wherever they are.
"""

from collections import deque
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.next_epoch.forecast import Floats
from consensus.redistribution.partitioner.groups import SWEEPS, Ties, coarsen
from consensus.redistribution.partitioner.traffic import Ints

STALL_ROUNDS: Final = 8
"""A refinement ends after this many rounds without progress."""
PROGRESS_MIN: Final = 0.001
SETBACK: Final = 0.25
"""A vertex may propose a move that makes the placement slightly worse, since its neighbours may follow it.

The loss may be up to this share of the weight of its edges within its present block.
"""
WORK: Final = 300_000
"""Limits how often a search starts again from scratch: this number divided by the graph's edges.

A large graph thus gets fewer searches, but always at least one.
"""


class Effort(NamedTuple):
    """How hard to search.

    ``restarts`` is the most searches from scratch. Each tries ``coarse_starts`` random partitions of the
    coarsest level, and builds each level with ``sweeps`` sweeps of label propagation.
    """

    restarts: int
    coarse_starts: int
    sweeps: int


THOROUGH: Final = Effort(restarts=4, coarse_starts=4, sweeps=SWEEPS)
ROUGH: Final = Effort(restarts=1, coarse_starts=1, sweeps=10)


class Problem(NamedTuple):
    """The input of a search: a graph of n vertices (accounts) to distribute over k blocks (clusters).

    Attributes:
        pull: shape (n, k): the reward for having a vertex in a block. A reward for its current block makes
            a move cost something.
        weight: shape (n, c): how much each vertex uses of each of c resources, such as load.
        room: shape (k, c): how much each block has of each resource. Each unit beyond that costs 1.
    """

    ties: Ties
    pull: Floats
    weight: Floats
    room: Floats

    def used(self, part: Ints) -> Floats:
        return np.array([np.bincount(part, column, len(self.room)) for column in self.weight.T]).T

    def cost(self, part: Ints) -> float:
        overload = np.maximum(self.used(part) - self.room, 0).sum()
        return float(self.ties.cut(part) - self.pull[np.arange(len(part)), part].sum() + overload)

    def worth(self, part: Ints) -> Floats:
        """For each vertex and block, how much is gained by having the vertex in that block.

        That is the weight of the vertex's edges into the block, plus the reward in ``pull``. The gain of a
        move is the value for the new block minus the value for the old one.
        """
        cells = self.ties.tails * len(self.room) + part[self.ties.heads]
        return self.pull + np.bincount(cells, self.ties.weights, self.pull.size).reshape(self.pull.shape)

    def contracted(self, onto: Ints, ties: Ties) -> Problem:
        return Problem(ties, _summed(self.pull, onto), _summed(self.weight, onto), self.room)


def search(problem: Problem, current: Ints, rng: np.random.Generator, effort: Effort = THOROUGH) -> Ints:
    """Find the partition with the lowest cost.

    One candidate is ``current``, refined. The others come from multilevel searches, which place whole groups
    of vertices and then refine the result.
    """
    results = [refine(problem, current)]
    for _ in range(min(max(WORK // max(len(problem.ties.tails), 1), 1), effort.restarts)):
        levels = coarsen(problem.ties, rng, effort.sweeps)
        problems = [problem]
        for onto, ties in levels:
            problems.append(problems[-1].contracted(onto, ties))
        coarsest = problems.pop()
        starts = [coarsest.pull.argmax(axis=1)]
        starts += [_grown(coarsest, rng) for _ in range(effort.coarse_starts)]
        part = min((refine(coarsest, start) for start in starts), key=coarsest.cost)
        for onto, _ in reversed(levels):
            part = refine(problems.pop(), part[onto])
        results.append(part)
    return min(results, key=problem.cost)


def renumbered(part: Ints, pull: Floats) -> Ints:
    """Renumber the blocks of the partition ``part``, so that many vertices can stay where they are.

    ``pull[vertex, block]`` is the reward for having the vertex in that block. Its sum is maximised greedily.
    """
    k = pull.shape[1]
    overlap = np.zeros((k, k))
    np.add.at(overlap, part, pull)
    number = np.zeros(k, dtype=np.intp)
    for _ in range(k):
        old, new = divmod(int(overlap.argmax()), k)
        number[old] = new
        overlap[old, :] = overlap[:, new] = -np.inf
    return number[part]


def refine(problem: Problem, part: Ints) -> Ints:
    best, best_cost = part, problem.cost(part)
    progress_min = PROGRESS_MIN * max(problem.ties.cut(part), 1)
    may_move, stalled = np.ones(len(part), dtype=np.bool_), 0
    recent: deque[bytes] = deque(maxlen=STALL_ROUNDS)
    while stalled < STALL_ROUNDS:
        state = part.tobytes() + may_move.tobytes()
        if state in recent:  # the rounds go in a circle
            break
        recent.append(state)
        moved = _improved(problem, part, may_move)
        if may_move.all() and (moved == part).all() and stalled:
            break
        may_move = moved == part  # or a vertex would swing back and forth
        part = _relieved(problem, moved)
        cost = problem.cost(part)
        stalled = 0 if cost < best_cost - progress_min else stalled + 1
        if cost < best_cost:
            best, best_cost = part, cost
    return best


def _improved(problem: Problem, part: Ints, may_move: np.ndarray) -> Ints:
    everyone, worth = np.arange(len(part)), problem.worth(part)
    at_home = worth[everyone, part]
    worth[everyone, part] = -np.inf
    target = worth.argmax(axis=1)
    gain = worth[everyone, target] - at_home
    proposes = may_move & (gain > -SETBACK * (at_home - problem.pull[everyone, part]))
    edges = np.flatnonzero(proposes[problem.ties.tails] & proposes[problem.ties.heads])
    tails, heads = problem.ties.tails[edges], problem.ties.heads[edges]
    goes_first = (gain[heads] > gain[tails]) | ((gain[heads] == gain[tails]) & (heads < tails))

    def advantage(blocks: Ints) -> Ints:
        return np.asarray(blocks[heads] == target[tails], np.int64) - np.equal(blocks[heads], part[tails])

    change = goes_first * problem.ties.weights[edges] * (advantage(target) - advantage(part))
    return np.where(proposes & (gain + np.bincount(tails, change, len(part)) > 0), target, part)


def _relieved(problem: Problem, part: Ints) -> Ints:
    """Move vertices out of overloaded blocks, if the overload costs more than the moves do.

    The moves that cost least for each unit of overload that they remove go first.
    """
    free = problem.room - problem.used(part)
    excess = np.maximum(-free, 0)
    if not excess.any():
        return part
    relief = np.minimum(problem.weight, excess.take(part, axis=0)).sum(axis=1)
    vertices = np.flatnonzero(relief)
    weight, rows = problem.weight[vertices], np.arange(len(vertices))
    worth = problem.worth(part).take(vertices, axis=0)
    at_home = worth[rows, part[vertices]]
    for column, column_free in zip(weight.T, np.maximum(free, 0).T, strict=True):
        worth -= np.maximum(column[:, None] - column_free, 0)
    worth[rows, part[vertices]] = -np.inf
    target = (worth + 1e-9 * free.sum(axis=1)).argmax(axis=1)  # of equal blocks, the emptiest
    loss = (at_home - worth[rows, target]) / relief[vertices]
    order = np.argsort(loss, kind="stable")[: np.count_nonzero(loss < 1)]
    if not len(order):
        return part
    vertices, weight, target = vertices[order], weight[order], target[order]
    is_needed = (_sums_before(weight, part[vertices]) < excess[part[vertices]]).any(axis=1)
    vertices, weight, target = vertices[is_needed], weight[is_needed], target[is_needed]
    fits = (_sums_before(weight, target) <= np.maximum(free[target] - weight, 0)).all(axis=1)
    part = part.copy()
    part[vertices[fits]] = target[fits]
    return part


def _grown(problem: Problem, rng: np.random.Generator) -> Ints:
    """A random initial partition: the shuffled vertices are cut into blocks of equal load, and refined."""
    order = rng.permutation(len(problem.weight))
    load = problem.weight[order, 0]
    part = np.zeros(len(order), dtype=np.intp)
    part[order] = (np.cumsum(load) - load / 2) * len(problem.room) // (load.sum() + 1)
    return renumbered(refine(problem._replace(pull=np.zeros_like(problem.pull)), part), problem.pull)


def _sums_before(weight: Floats, group: Ints) -> Floats:
    """For each row of ``weight``, the sum of the earlier rows of its group."""
    order = group.astype(np.int16).argsort(kind="stable")  # short integers get a radix sort
    weight, group = weight.take(order, axis=0), group[order]
    before = weight.cumsum(axis=0) - weight
    sums = np.empty_like(weight)
    sums[order] = before - before.take(group.searchsorted(group), axis=0)
    return sums


def _summed(table: Floats, onto: Ints) -> Floats:
    return np.column_stack([np.bincount(onto, column) for column in table.T])
