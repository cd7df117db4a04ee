"""Computes the initial partition of the coarsest hypergraph in the multilevel scheme.

Several partitions are tried and refined, and the best one is used. Some are random. The others come from
greedy hypergraph growing (Karypis and Kumar 1999): the lightest block repeatedly takes the unassigned
(*free*) vertex that shares the heaviest nets with it.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds, compiled, draw, shuffled
from consensus.redistribution.partitioner.gains import Rows, Terms
from consensus.redistribution.partitioner.refine import Stall, refine

GROW_MAX: Final = 6_000
"""With more vertices, only random partitions are tried, because each growing step scans every free vertex."""
WORK: Final = 400_000
"""Budget of vertex visits for all tries together."""
TRIES_MAX: Final = 24
TRIES_MIN: Final = 4


class Tries(NamedTuple):
    """The maximum number of initial partitions to try, and when to stop refining each."""

    most: int = TRIES_MAX
    stall: Stall = Stall(share=0.5)


TRIES: Final = Tries()


def best_of_tries(graph: Rows, k: int, term: Terms, seeds: Seeds, fixed: Ids, effort: Tries) -> Ids:
    """The best of several refined initial partitions: the least overloaded, then the cheapest.

    ``fixed`` has shape (n,). It holds the block of each locked vertex and -1 for the others.
    """
    vertices = len(graph.vertex_weight)
    work_per_try = max(vertices * 10, 1)
    tries = min(effort.most, max(TRIES_MIN, WORK // work_per_try))
    best: Ids | None = None
    best_key = (0.0, 0)
    for number in range(tries):
        # Every fourth try is random.
        if vertices <= GROW_MAX and number % 4 != 3:
            part = _grow_partition(graph, k, term.limit, seeds, fixed)
        else:
            part = _random_partition(graph, k, term.limit, seeds, fixed)
        cost_before = _cost(graph, part, k, term.pull)
        part, gain, overload = refine(graph, part, k, term, seeds, passes=6, stall=effort.stall)
        key = (overload, cost_before - gain)
        if best is None or key < best_key:
            best, best_key = part, key
    assert best is not None
    return best


@compiled
def _cost(graph: Rows, part: Ids, k: int, pull: Ints) -> int:
    """Each net costs its weight for every block beyond its first. The rewards in ``pull`` are subtracted."""
    last_net_in = np.full(k, -1, dtype=np.int64)
    total = 0
    for net in range(len(graph.net_weight)):
        blocks_touched = 0
        for at in range(graph.net_start[net], graph.net_start[net + 1]):
            block = part[graph.pins[at]]
            if last_net_in[block] != net:
                last_net_in[block] = net
                blocks_touched += 1
        total += (blocks_touched - 1) * graph.net_weight[net]
    if len(pull):
        for vertex in range(len(part)):
            total -= pull[vertex, part[vertex]]
    return total


@compiled
def _lightest(block_weight: Ints, limit: Ints, k: int) -> int:
    best, best_share = 0, np.inf
    for b in range(k):
        share = max(block_weight[b, 0] / max(limit[0], 1), block_weight[b, 1] / max(limit[1], 1))
        if share < best_share:
            best, best_share = b, share
    return best


@compiled
def _add_weight(graph: Rows, block_weight: Ints, target: int, vertex: int) -> None:
    for column in range(2):
        block_weight[target, column] += graph.vertex_weight[vertex, column]


@compiled
def _random_partition(graph: Rows, k: int, limit: Ints, seeds: Seeds, fixed: Ids) -> Ids:
    """Put each vertex into the lightest block, heavy vertices first, equal ones in random order."""
    vertices = len(graph.vertex_weight)
    part = fixed.copy()
    block_weight = np.zeros((k, 2), dtype=np.int64)
    share = np.zeros(vertices)
    order = shuffled(vertices, seeds)
    for at in range(vertices):
        vertex = order[at]
        if part[vertex] >= 0:
            _add_weight(graph, block_weight, part[vertex], vertex)
        for column in range(2):
            share[at] = max(share[at], graph.vertex_weight[vertex, column] / max(limit[column], 1))
    for at in np.argsort(-share, kind="mergesort"):
        vertex = order[at]
        if part[vertex] < 0:
            part[vertex] = _lightest(block_weight, limit, k)
            _add_weight(graph, block_weight, part[vertex], vertex)
    return part


@compiled
def _grow_partition(graph: Rows, k: int, limit: Ints, seeds: Seeds, fixed: Ids) -> Ids:
    vertices = len(graph.vertex_weight)
    part = np.full(vertices, -1, dtype=np.int32)
    block_weight = np.zeros((k, 2), dtype=np.int64)
    shared_weight = np.zeros((vertices, k), dtype=np.int64)
    net_touches = np.zeros((len(graph.net_weight), k), dtype=np.bool_)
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
            target = _lightest(block_weight, limit, k)
            best_shared = 0
            # The random order breaks ties, and picks the vertex if none shares a net with the block.
            shift = draw(seeds, free_count)
            for at in range(free_count):
                other = order[(at + shift) % free_count]
                if shared_weight[other, target] > best_shared:
                    has_room = True
                    for column in range(2):
                        if block_weight[target, column] + graph.vertex_weight[other, column] > limit[column]:
                            has_room = False
                    if has_room:
                        vertex, best_shared = other, shared_weight[other, target]
            if vertex < 0:
                vertex = order[shift]
        part[vertex] = target
        _add_weight(graph, block_weight, target, vertex)
        for at in range(free_count):
            if order[at] == vertex:
                order[at] = order[free_count - 1]
                break
        free_count -= 1
        for place in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
            net = graph.nets[place]
            if net_touches[net, target]:
                continue
            net_touches[net, target] = True
            for at in range(graph.net_start[net], graph.net_start[net + 1]):
                shared_weight[graph.pins[at], target] += graph.net_weight[net]
    return part


def fixed_blocks(part: Ids | None, locked: Flags, vertices: int) -> Ids:
    """Shape (n,): the block of each locked vertex, -1 for the others."""
    fixed = np.full(vertices, -1, dtype=np.int32)
    if part is not None and len(locked):
        fixed[locked] = part[locked]
    return fixed
