"""Multilevel hypergraph partitioning.

The hypergraph is coarsened repeatedly by merging vertices, which gives a series of ever smaller *levels*. The
coarsest level is partitioned. That partition is then projected back and refined, level by level.

A *V-cycle* repeats this from an existing partition. It merges only vertices of the same block, so the
coarsest level starts with the same cost. Refinement can then move groups of vertices that it could not move
one by one (Karypis and Kumar 1999, section 3.3).
"""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner.coarsen import Level, cluster, contract, summed
from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds
from consensus.redistribution.partitioner.gains import UNLIMITED_BUDGET, Rows, Terms, rows
from consensus.redistribution.partitioner.hypergraph import Hypergraph
from consensus.redistribution.partitioner.initial import TRIES, Tries, best_of_tries, fixed_blocks
from consensus.redistribution.partitioner.refine import PATIENT, Observer, Stall, refine

COARSEST: Final = 40
"""Coarsening stops at this many vertices per block."""
HEAVIEST: Final = 1.2
"""Maximum weight of a merged vertex, as a multiple of the mean weight at the coarsest level."""
SHRINK_MIN: Final = 0.03
"""Coarsening stops when a level removes a smaller share of the vertices."""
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
    label: dict[str, Any] | None = None,
) -> Ids:
    """Partition the hypergraph from scratch, or run a V-cycle from ``start``.

    Args:
        graph: the hypergraph.
        k: the number of blocks.
        limit: shape (2,): maximum accounts and load per block.
        seeds: the state of the random number generator; it advances.
        start: shape (n,): the partition that a V-cycle starts from.
        fixed: shape (n,): the block of each locked vertex, -1 for the others. None locks no vertex.
        pull: shape (n, k): the reward for having a vertex in a block. With None, moving a vertex has no
            price.
        tries: how many initial partitions to try on the coarsest hypergraph.
        stall: when the refinement of a level gives up.
        observer: receives an event for each level and for the moves of each pass, unless it is None.
        label: fields added to each event.
    """
    locked = np.zeros(0, dtype=np.bool_) if fixed is None else fixed >= 0
    # These lists have an entry per level, finest first. An empty array stands for "none".
    levels = [Level(graph, np.zeros(0, dtype=np.int32))]
    pull_by_level = [np.zeros((0, k), dtype=np.int64) if pull is None else pull]
    part_by_level = [np.zeros(0, dtype=np.int32) if start is None else start.astype(np.int32)]
    locked_by_level: list[Flags] = [locked]
    fixed_by_level = [fixed_blocks(fixed, locked, graph.vertices)]
    total_weight = graph.vertex_weight.sum(axis=0)
    target_size = COARSEST * k
    max_merged_weight = np.maximum(HEAVIEST * total_weight / target_size, 1).astype(np.int64)
    while levels[-1].graph.vertices > target_size and len(levels) < LEVELS_MAX:
        finer = levels[-1].graph
        # A level shrinks by a factor of 1.8 at most, so that there are enough levels to refine.
        min_vertices = max(target_size, int(finer.vertices / 1.8))
        onto, coarse_size = cluster(
            rows(finer), part_by_level[-1], locked_by_level[-1], max_merged_weight, min_vertices, seeds
        )
        if coarse_size > (1 - SHRINK_MIN) * finer.vertices:
            break
        levels.append(Level(contract(finer, onto, coarse_size), onto))
        pull_by_level.append(
            summed(pull_by_level[-1], onto, coarse_size) if len(pull_by_level[-1]) else pull_by_level[-1]
        )
        part_by_level.append(_coarse_values(part_by_level[-1], onto, coarse_size))
        locked_by_level.append(_coarse_values(locked_by_level[-1], onto, coarse_size))
        fixed_by_level.append(_coarse_values(fixed_by_level[-1], onto, coarse_size))
        if observer is not None:
            coarse = levels[-1].graph
            observer(
                {
                    "k": "hg.level", **(label or {}), "level": len(levels) - 1, "vertices": coarse.vertices,
                    "nets": coarse.net_count, "pins": len(coarse.pins),
                }
            )  # fmt: skip
    part = part_by_level[-1]
    for depth in range(len(levels) - 1, -1, -1):
        level_graph: Rows = rows(levels[depth].graph)
        term = Terms(
            limit,
            pull_by_level[depth],
            home=np.zeros(0, dtype=np.int32),
            budget=UNLIMITED_BUDGET,
            locked=locked_by_level[depth],
        )
        if depth == len(levels) - 1 and start is None:
            part = best_of_tries(level_graph, k, term, seeds, fixed_by_level[depth], tries)
        level_label = None if observer is None else {**(label or {}), "level": depth}
        part, _gain, _overload = refine(
            level_graph, part, k, term, seeds, stall=stall, observer=observer, label=level_label
        )
        if depth > 0:
            part = part[levels[depth].onto]
    return part


def _coarse_values(values: Any, onto: Ids, count: int) -> Any:
    """Map per-vertex values to the next coarser level. Vertices that are merged have equal values."""
    if not len(values):
        return values
    result = np.empty(count, dtype=values.dtype)
    result[onto] = values
    return result
