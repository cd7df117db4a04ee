"""Multilevel hypergraph partitioning.

A partition assigns each vertex (an account) to one of k *blocks* (clusters). The hypergraph is coarsened
repeatedly by merging vertices, which gives a series of ever smaller *levels*. The coarsest level is
partitioned. That partition is then copied back to each finer level in turn, and *refined* there: single
vertices are moved to lower the cost.

A *V-cycle* repeats this process from an existing partition. It merges only vertices of the same block, so the
partition is also valid on the coarsest level, and has the same cost there. Refinement can then move groups of
vertices that it could not move one by one (Karypis and Kumar 1999, section 3.3).
"""

from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner.coarsen import Level, contract, merge_vertices
from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds
from consensus.redistribution.partitioner.division import MULTILEVEL, V_CYCLE, Division
from consensus.redistribution.partitioner.gains import UNLIMITED_BUDGET, Terms
from consensus.redistribution.partitioner.hypergraph import Hypergraph
from consensus.redistribution.partitioner.initial import TRIES, Tries, best_of_tries, fixed_blocks
from consensus.redistribution.partitioner.nets import sums
from consensus.redistribution.partitioner.refine import PATIENT, Observer, Stall, refine

COARSEST_VERTICES_PER_BLOCK: Final = 40
"""Coarsening stops at this many vertices per block."""
MERGED_WEIGHT_FACTOR: Final = 1.2
"""Maximum weight of a merged vertex, as a multiple of the mean weight at the coarsest level."""
SHRINK_MIN: Final = 0.03
"""Coarsening stops when a new level would remove less than this fraction of the vertices."""
LEVELS_MAX: Final = 40


def multilevel(
    graph: Hypergraph,
    k: int,
    limit: Ints,
    seeds: Seeds,
    *,
    start: Ids | None = None,
    fixed: Ids | None = None,
    pull: Ints | None = None,
    tries: Tries = TRIES,
    stall: Stall = PATIENT,
    observer: Observer | None = None,
) -> Division:
    """Partition the hypergraph from scratch, or run a V-cycle from ``start``.

    Args:
        graph: the hypergraph.
        k: the number of blocks.
        limit: shape (2,): maximum accounts and load per block.
        seeds: the state of the random number generator, which is modified in place.
        start: shape (n,): the partition that a V-cycle starts from.
        fixed: shape (n,): the block of each vertex that must not move (a *locked* vertex), and -1 for the
            others. If it is None, every vertex may move.
        pull: shape (n, k): the reward for having a vertex in a block. It is used to put a price on moving an
            account. If it is None, there are no rewards.
        tries: how many initial partitions to try on the coarsest hypergraph.
        stall: when the refinement of a level gives up.
        observer: an optional callback for trace events, which describe each level and the moves made on it.
    """
    method = MULTILEVEL if start is None else V_CYCLE
    locked = np.zeros(0, dtype=np.bool_) if fixed is None else fixed >= 0
    # These lists have an entry per level, finest first. An empty array stands for "none".
    levels = [Level(graph, np.zeros(0, dtype=np.int32))]
    pull_by_level = [np.zeros((0, k), dtype=np.int64) if pull is None else pull]
    part_by_level = [np.zeros(0, dtype=np.int32) if start is None else start.astype(np.int32)]
    locked_by_level: list[Flags] = [locked]
    fixed_by_level = [fixed_blocks(fixed, locked, graph.vertices)]
    total_weight = graph.vertex_weight.sum(axis=0)
    target_size = COARSEST_VERTICES_PER_BLOCK * k
    max_merged_weight = np.maximum(MERGED_WEIGHT_FACTOR * total_weight / target_size, 1).astype(np.int64)
    while levels[-1].graph.vertices > target_size and len(levels) < LEVELS_MAX:
        fine_graph = levels[-1].graph
        # A level shrinks by a factor of 1.8 at most, so that there are enough levels to refine.
        min_vertices = max(target_size, int(fine_graph.vertices / 1.8))
        # ``onto`` maps each vertex to its coarse vertex.
        onto, coarse_size = merge_vertices(
            fine_graph,
            part_by_level[-1],
            locked_by_level[-1],
            max_merged_weight,
            min_vertices,
            seeds,
        )
        if coarse_size > (1 - SHRINK_MIN) * fine_graph.vertices:
            break
        levels.append(Level(contract(fine_graph, onto, coarse_size), onto))
        fine_pull = pull_by_level[-1]
        pull_by_level.append(sums(onto, fine_pull, coarse_size) if len(fine_pull) else fine_pull)
        part_by_level.append(_map_to_coarse_level(part_by_level[-1], onto, coarse_size))
        locked_by_level.append(_map_to_coarse_level(locked_by_level[-1], onto, coarse_size))
        fixed_by_level.append(_map_to_coarse_level(fixed_by_level[-1], onto, coarse_size))
        if observer is not None:
            coarse_graph = levels[-1].graph
            observer(
                {
                    "k": "hg.level",  # this "k" is the kind of event
                    "method": method, "level": len(levels) - 1, "vertices": coarse_graph.vertices,
                    "nets": coarse_graph.net_count, "pins": len(coarse_graph.pins),
                }
            )  # fmt: skip
    # Go back from the coarsest level to the finest, and refine the partition on each.
    part = part_by_level[-1]
    parts: list[Ids] = []
    for depth in range(len(levels) - 1, -1, -1):
        level_graph = levels[depth].graph
        constraints = Terms(
            limit,
            pull_by_level[depth],
            home=np.zeros(0, dtype=np.int32),
            budget=UNLIMITED_BUDGET,
            locked=locked_by_level[depth],
        )
        if depth == len(levels) - 1 and start is None:
            part = best_of_tries(level_graph, k, constraints, seeds, fixed_by_level[depth], tries)
        parts = parts or [part]
        level_label = {"method": method, "level": depth}
        part, _gain, _overload = refine(
            level_graph, part, k, constraints, seeds, stall=stall, observer=observer, label=level_label
        )
        parts.append(part)
        if depth > 0:
            part = part[levels[depth].onto]
    ontos = [level.onto for level in levels[1:]]
    levels.clear()  # makes room for the steps
    return Division.by_levels(method, ontos, parts)


def _map_to_coarse_level(values: Any, onto: Ids, coarse_size: int) -> Any:
    """Map per-vertex values to the next coarser level. Vertices that are merged have equal values."""
    if not len(values):
        return values
    coarse_values = np.empty(coarse_size, dtype=values.dtype)
    coarse_values[onto] = values
    return coarse_values
