"""Computes the initial partition of the coarsest hypergraph in the multilevel scheme.

The multilevel scheme (:mod:`.multilevel`) merges vertices until the hypergraph is small. This module splits
that small hypergraph into k *blocks*. It tries several partitions, refines each, and returns the best.

Some tries are random. The others use greedy hypergraph growing (Karypis and Kumar 1999). In each step of
growing, the lightest block receives one unassigned (*free*) vertex: the one with which it shares the heaviest
*nets* (hyperedges).

A vertex has two weights: its number of accounts (column 0) and its load (column 1). ``limit`` holds the
maximum of each weight per block.
"""

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import (
    Flags,
    Ids,
    Ints,
    Seeds,
    compiled,
    random_below,
    shuffled,
)
from consensus.redistribution.partitioner.gains import Terms
from consensus.redistribution.partitioner.hypergraph import Hypergraph, costs
from consensus.redistribution.partitioner.refine import Stall, refine

GROW_MAX: Final = 6_000
"""The most vertices for which an initial partition is grown greedily. Larger graphs get random ones.

Greedy growing is slow on a large graph, because each of its steps scans all unassigned vertices.
"""
WORK: Final = 400_000
"""Limits the number of initial partitions that are tried, so that a large hypergraph gets fewer.

Each try uses up ten units of this budget for each vertex.
"""
TRIES_MAX: Final = 24
TRIES_MIN: Final = 4


class Tries(NamedTuple):
    """Try at most ``most`` initial partitions. ``stall`` says when to stop refining each of them."""

    most: int = TRIES_MAX
    stall: Stall = Stall(share=0.5)


TRIES: Final = Tries()


def best_of_tries(graph: Hypergraph, k: int, term: Terms, seeds: Seeds, fixed: Ids, effort: Tries) -> Ids:
    """Return the best of several refined initial partitions.

    Partitions are compared by *overload*, the amount by which they exceed the limits, and then by cost.

    ``term`` holds the constraints, and ``seeds`` is the state of the random number generator. ``fixed`` holds
    the block of each vertex that must not move (a *locked* vertex), and -1 for the others.
    """
    vertices = len(graph.vertex_weight)
    work_per_try = max(vertices * 10, 1)
    try_count = min(effort.most, max(TRIES_MIN, WORK // work_per_try))
    best_part: Ids | None = None
    best_key = (0.0, 0)
    for try_index in range(try_count):
        # Every fourth try is random.
        if vertices <= GROW_MAX and try_index % 4 != 3:
            part = _grow_partition(graph, k, term.limit, seeds, fixed)
        else:
            part = _random_partition(graph, k, term.limit, seeds, fixed)
        reward = int(term.pull[np.arange(vertices), part].sum()) if len(term.pull) else 0
        cost_before = costs(graph, part)[0] - reward
        part, gain, overload = refine(graph, part, k, term, seeds, passes=6, stall=effort.stall)
        key = (overload, cost_before - gain)
        if best_part is None or key < best_key:
            best_part, best_key = part, key
    assert best_part is not None
    return best_part


@compiled
def _lightest_block(block_weight: Ints, limit: Ints, k: int) -> int:
    """The block that is least full, relative to the limits."""
    best_block, min_fullness = 0, np.inf
    for block in range(k):
        fullness = max(block_weight[block, 0] / max(limit[0], 1), block_weight[block, 1] / max(limit[1], 1))
        if fullness < min_fullness:
            best_block, min_fullness = block, fullness
    return best_block


@compiled
def _add_weight(graph: Hypergraph, block_weight: Ints, target: int, vertex: int) -> None:
    for column in range(2):
        block_weight[target, column] += graph.vertex_weight[vertex, column]


@compiled
def _random_partition(graph: Hypergraph, k: int, limit: Ints, seeds: Seeds, fixed: Ids) -> Ids:
    """Put each vertex into the lightest block, heavy vertices first, equal ones in random order."""
    vertices = len(graph.vertex_weight)
    part = fixed.copy()
    block_weight = np.zeros((k, 2), dtype=np.int64)
    share_of_limit = np.zeros(vertices)  # how heavy each vertex is, indexed like ``order``
    order = shuffled(vertices, seeds)
    for at in range(vertices):
        vertex = order[at]
        if part[vertex] >= 0:
            _add_weight(graph, block_weight, part[vertex], vertex)
        for column in range(2):
            share = graph.vertex_weight[vertex, column] / max(limit[column], 1)
            share_of_limit[at] = max(share_of_limit[at], share)
    for heavy in np.argsort(-share_of_limit, kind="mergesort"):
        vertex = order[heavy]
        if part[vertex] < 0:
            part[vertex] = _lightest_block(block_weight, limit, k)
            _add_weight(graph, block_weight, part[vertex], vertex)
    return part


@compiled
def _grow_partition(graph: Hypergraph, k: int, limit: Ints, seeds: Seeds, fixed: Ids) -> Ids:
    """Build a partition by greedy hypergraph growing."""
    vertices = len(graph.vertex_weight)
    part = np.full(vertices, -1, dtype=np.int32)
    block_weight = np.zeros((k, 2), dtype=np.int64)
    # For each vertex and block, the weight of the vertex's nets that already touch the block.
    shared_weight = np.zeros((vertices, k), dtype=np.int64)
    net_touches_block = np.zeros((len(graph.net_weight), k), dtype=np.bool_)
    order = shuffled(vertices, seeds)  # its first ``free_count`` entries are the free vertices
    free_count = vertices
    next_fixed = 0
    while free_count > 0:
        vertex, target = -1, 0
        # The locked vertices are placed first.
        while next_fixed < vertices and fixed[next_fixed] < 0:
            next_fixed += 1
        if next_fixed < vertices:
            vertex, target = next_fixed, fixed[next_fixed]
            next_fixed += 1
        else:
            target = _lightest_block(block_weight, limit, k)
            best_shared_weight = 0
            # Scan the free vertices from a random position, so that ties are broken at random.
            scan_start = random_below(seeds, free_count)
            for at in range(free_count):
                candidate = order[(at + scan_start) % free_count]
                if shared_weight[candidate, target] > best_shared_weight:
                    has_room = True
                    for column in range(2):
                        new_weight = block_weight[target, column] + graph.vertex_weight[candidate, column]
                        if new_weight > limit[column]:
                            has_room = False
                    if has_room:
                        vertex, best_shared_weight = candidate, shared_weight[candidate, target]
            if vertex < 0:  # no vertex that fits shares a net with the block
                vertex = order[scan_start]
        part[vertex] = target
        _add_weight(graph, block_weight, target, vertex)
        # Remove the vertex from the free vertices.
        for at in range(free_count):
            if order[at] == vertex:
                order[at] = order[free_count - 1]
                break
        free_count -= 1
        for net_at in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
            net = graph.nets[net_at]
            if net_touches_block[net, target]:
                continue
            net_touches_block[net, target] = True
            for at in range(graph.net_start[net], graph.net_start[net + 1]):
                shared_weight[graph.pins[at], target] += graph.net_weight[net]
    return part


def fixed_blocks(part: Ids | None, locked: Flags, vertices: int) -> Ids:
    """An array with the block of each locked vertex, and -1 for the other vertices."""
    fixed = np.full(vertices, -1, dtype=np.int32)
    if part is not None and len(locked):
        fixed[locked] = part[locked]
    return fixed
