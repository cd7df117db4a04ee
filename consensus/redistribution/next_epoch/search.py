"""Finds a placement with a low *cost*: km1, the price of the moves, and any overload.

The search is multilevel. Its refinement moves many vertices in each round, which suits NumPy: every vertex
proposes its best move, and keeps it if it still gains after the better proposals of its neighbours. Blocks
that have become overloaded then shed what is cheapest (Jet: Gilbert, Madduri, Boman and Rajamanickam 2024).

Overload has a price too, and is no hard limit. Otherwise a hub that fills a block would lose its partners,
though their transactions load the hub's block wherever they are.
"""

from collections import deque
from itertools import accumulate
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.next_epoch.forecast import Floats
from consensus.redistribution.partitioner.division import FLAT, Division
from consensus.redistribution.partitioner.groups import SWEEPS, coarsen, ties_of
from consensus.redistribution.partitioner.nets import Nets, sums
from consensus.redistribution.partitioner.traffic import Ints

METHOD: Final = "forecast + FM"
STALL_ROUNDS: Final = 8
"""A refinement ends after this many rounds without progress."""
PROGRESS_MIN: Final = 0.001
SETBACK: Final = 0.25
"""A vertex may propose a move that makes the placement slightly worse, since its neighbours may follow it.

The loss may be up to this share of the worth of its present block.
"""
WORK: Final = 300_000
"""Limits how often a search starts again from scratch: this number divided by the number of pins.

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
    """The input of a search: a hypergraph of n vertices (accounts) to distribute over k blocks (clusters).

    Attributes:
        pull: shape (n, k): the reward for having a vertex in a block. A reward for its current block makes
            a move cost something.
        weight: shape (n, c): how much each vertex uses of each of c resources, such as load.
        room: shape (k, c): how much each block has of each resource. Each unit beyond that costs 1.
    """

    nets: Nets
    pull: Floats
    weight: Floats
    room: Floats

    def used(self, part: Ints) -> Floats:
        return sums(part, self.weight, len(self.room))

    def cost(self, part: Ints) -> float:
        overload = np.maximum(self.used(part) - self.room, 0).sum()
        return float(self.nets.km1(part) - self.pull[np.arange(len(part)), part].sum() + overload)

    def worth(self, part: Ints) -> Floats:
        """The worth of each block to each vertex (see :mod:`.nets`), plus the reward in ``pull``."""
        return self.pull + self.nets.worth(part, len(self.room))

    def contracted(self, onto: Ints) -> Problem:
        nets = self.nets.contracted(onto)
        pull, weight = (sums(onto, table, nets.vertices) for table in (self.pull, self.weight))
        return Problem(nets, pull, weight, self.room)


def search(problem: Problem, current: Ints, rng: np.random.Generator, effort: Effort) -> list[Division]:
    """Return ``current``, refined, and the best of some multilevel searches, the cheaper one first."""
    flat, ties, results = Division(FLAT).then("refine", refine(problem, current)), ties_of(problem.nets), []
    for _ in range(min(max(WORK // max(len(problem.nets.pins), 1), 1), effort.restarts)):
        levels = coarsen(ties, rng, effort.sweeps)
        *finer, coarsest = accumulate(levels, Problem.contracted, initial=problem)
        starts = [coarsest.pull.argmax(axis=1)]
        starts += [_grown(coarsest, rng) for _ in range(effort.coarse_starts)]
        parts = min(
            ([start, refine(coarsest, start)] for start in starts), key=lambda each: coarsest.cost(each[1])
        )
        for onto in reversed(levels):
            parts.append(refine(finer.pop(), parts[-1][onto]))
        results.append(Division.by_levels(METHOD, levels, parts))

    def cost(division: Division) -> float:
        return problem.cost(division.part)

    return sorted((flat, min(results, key=cost)), key=cost)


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
    progress_min = PROGRESS_MIN * max(problem.nets.km1(part), 1)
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
    order = np.flatnonzero(proposes)[np.argsort(-gain[proposes], kind="stable")]
    here, there = problem.nets.worth_in_turn(order, part, target)
    gain = there - here + problem.pull[everyone, target] - problem.pull[everyone, part]
    return np.where(proposes & (gain > 0), target, part)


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
