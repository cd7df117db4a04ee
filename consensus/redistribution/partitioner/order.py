"""Orders a plan's moves greedily by gain, so that the most valuable moves are made first.

A move puts a vertex (an account) into another block (a cluster), and its *gain* is the cost that it saves.
Each gain is computed as if the earlier moves were done. The *transient* limits bound the size and load of a
block while the plan is carried out. A move that would exceed them is deferred, unless all remaining moves
would.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from consensus.redistribution.partitioner.buckets import below, empty, put, remove, top_of
from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.gains import Rows, Terms, fits, fresh, gain_of, move

_SCAN_MAX: Final = 64
"""Maximum number of moves per block that are examined in search of one that fits."""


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
    move_count = 0
    for vertex in range(vertices):
        if current[vertex] != target[vertex]:
            move_count += 1
            put(buckets, vertex, target[vertex], gain_of(state, term, vertex, target[vertex]))
    log = np.empty((move_count, 7), dtype=np.int64)
    touched = np.empty(vertices, dtype=np.int32)
    stamp = np.full(vertices, -1, dtype=np.int32)
    for row in range(move_count):
        # ``chosen`` is the best move that fits the limits. ``fallback`` is the best one, fitting or not.
        chosen, chosen_gain = -1, 0
        fallback, fallback_gain = -1, 0
        for block in range(k):
            bucket = top_of(buckets, block)
            tried = 0
            while bucket >= 0 and tried < _SCAN_MAX:
                vertex = buckets.head[block, bucket]
                while vertex >= 0 and tried < _SCAN_MAX:
                    gain = gain_of(state, term, vertex, block)
                    if fallback < 0 or gain > fallback_gain:
                        fallback, fallback_gain = vertex, gain
                    tried += 1
                    if fits(graph, state, term, vertex, block):
                        if chosen < 0 or gain > chosen_gain:
                            chosen, chosen_gain = vertex, gain
                        tried = _SCAN_MAX  # ends both loops
                    vertex = buckets.after[vertex, block]
                bucket = below(buckets, block, bucket)
        vertex = chosen if chosen >= 0 else fallback
        destination, source = target[vertex], state.part[vertex]
        log[row, 0], log[row, 1], log[row, 2] = vertex, source, destination
        log[row, 3] = gain_of(state, term, vertex, destination)
        log[row, 4] = -state.sums[vertex, -1]  # here
        log[row, 5] = state.sums[vertex, destination]  # there
        log[row, 6] = graph.vertex_weight[vertex, 1]  # load
        remove(buckets, vertex, destination)
        touched_count = move(graph, state, term, vertex, destination, touched, stamp, row)
        for at in range(touched_count):
            other = touched[at]
            if buckets.where[other, target[other]] >= 0:  # its move is still pending
                put(buckets, other, target[other], gain_of(state, term, other, target[other]))
    return log
