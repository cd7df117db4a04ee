"""Orders a plan's moves greedily by gain, so that the most valuable moves are made first.

A move puts a vertex (an account) into another block (a cluster), and its *gain* is the cost that it saves.
Each gain is computed as if the earlier moves were done. The *transient* limits bound the size and load of a
block while the plan is carried out. A move that would exceed them is deferred, unless all remaining moves
would.
"""

from __future__ import annotations

import numpy as np

from consensus.redistribution.partitioner.buckets import below, empty, put, remove, top_of
from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.gains import Rows, Terms, fits, fresh, gain_of, move


@compiled
def greedy(graph: Rows, term: Terms, current: Ids, target: Ids, k: int) -> Ints:
    """Order the moves from ``current`` to ``target``, best first.

    Args:
        graph: the hypergraph, with n vertices.
        term: the constraints, with the transient limits.
        current: shape (n,), the block of each vertex now. It is not modified.
        target: shape (n,), the block of each vertex after the plan.
        k: the number of blocks.

    Returns:
        One row per move: (vertex, from, to, gain, here, there, load). ``here`` is the weight of the nets that
        the vertex shares with other vertices in its old block. ``there`` is the same for its new block.
    """
    state = fresh(graph, term, current.copy(), k)
    vertices = len(current)
    buckets = empty(vertices, k)
    pending = 0
    for vertex in range(vertices):
        if current[vertex] != target[vertex]:
            pending += 1
            put(buckets, vertex, target[vertex], gain_of(state, term, vertex, target[vertex]))
    log = np.empty((pending, 7), dtype=np.int64)
    touched = np.empty(vertices, dtype=np.int32)
    stamp = np.full(vertices, -1, dtype=np.int32)
    for count in range(pending):
        chosen, best = -1, 0
        fallback, fallback_gain = -1, 0
        for block in range(k):
            bucket = top_of(buckets, block)
            tried = 0
            # Examine at most 64 moves per block, and stop at the first that fits.
            while bucket >= 0 and tried < 64:
                vertex = buckets.head[block, bucket]
                while vertex >= 0 and tried < 64:
                    gain = gain_of(state, term, vertex, block)
                    if fallback < 0 or gain > fallback_gain:
                        fallback, fallback_gain = vertex, gain
                    tried += 1
                    if fits(graph, state, term, vertex, block):
                        if chosen < 0 or gain > best:
                            chosen, best = vertex, gain
                        tried = 64
                    vertex = buckets.after[vertex, block]
                bucket = below(buckets, block, bucket)
        vertex = chosen if chosen >= 0 else fallback
        goal, source = target[vertex], state.part[vertex]
        log[count, 0], log[count, 1], log[count, 2] = vertex, source, goal
        log[count, 3] = gain_of(state, term, vertex, goal)
        log[count, 4] = -state.sums[vertex, -1]
        log[count, 5] = state.sums[vertex, goal]
        log[count, 6] = graph.vertex_weight[vertex, 1]
        remove(buckets, vertex, goal)
        changed = move(graph, state, term, vertex, goal, touched, stamp, count)
        for at in range(changed):
            other = touched[at]
            if buckets.where[other, target[other]] >= 0:
                put(buckets, other, target[other], gain_of(state, term, other, target[other]))
    return log
