"""Orders a plan's moves greedily by gain, so that the most valuable moves are made first.

A move puts a vertex (an account) into another block (a cluster), and its *gain* is the cost that it saves.
Each gain is computed as if the earlier moves were done.

While the plan is carried out, the size and the load of each block should stay within the *transient* limits.
A move that would exceed these limits is deferred. If no fitting move is found, the best move is made anyway.
"""

from typing import Final

import numpy as np

from consensus.redistribution.partitioner.buckets import (
    empty_buckets,
    highest_bucket,
    highest_bucket_below,
    put,
    remove,
)
from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.gains import Terms, compute_state, fits, gain_of, move
from consensus.redistribution.partitioner.hypergraph import Hypergraph

_SCAN_MAX: Final = 64
"""The most moves into one cluster that are examined in search of one that keeps it within its limits."""


@compiled
def greedy(graph: Hypergraph, term: Terms, current: Ids, target: Ids, k: int) -> Ints:
    """Order the moves from ``current`` to ``target``, best first.

    Args:
        graph: the hypergraph, with n vertices.
        term: the constraints, with the transient limits.
        current: shape (n,), the block of each vertex now. It is not modified.
        target: shape (n,), the block of each vertex after the plan.
        k: the number of blocks.

    Returns:
        One row per move: (vertex, from, to, gain, here, there, load). ``here`` is the weight of the nets
        (transactions) that the vertex shares with other vertices in its old block. ``there`` is the same for
        its new block.
    """
    # ``state`` tracks the partition and the gains as the moves are made.
    state = compute_state(graph, term, current.copy(), k)
    vertices = len(current)
    # The pending moves are queued by gain. For each target block, a bucket lists moves of similar gain.
    buckets = empty_buckets(vertices, k)
    move_count = 0
    for vertex in range(vertices):
        if current[vertex] != target[vertex]:
            move_count += 1
            put(buckets, vertex, target[vertex], gain_of(state, term, vertex, target[vertex]))
    move_rows = np.empty((move_count, 7), dtype=np.int64)
    # Scratch arrays for ``move``, which lists each vertex whose gain it changed, without duplicates.
    changed_vertices = np.empty(vertices, dtype=np.int32)
    last_changed_in_row = np.full(vertices, -1, dtype=np.int32)
    for row in range(move_count):
        # Find the vertex with the best move that fits the limits, and the one with the best move overall.
        best_fitting, best_fitting_gain = -1, 0
        best_overall, best_overall_gain = -1, 0
        for block in range(k):
            bucket = highest_bucket(buckets, block)
            scanned_count = 0
            while bucket >= 0 and scanned_count < _SCAN_MAX:
                vertex = buckets.head[block, bucket]
                while vertex >= 0 and scanned_count < _SCAN_MAX:
                    gain = gain_of(state, term, vertex, block)
                    if best_overall < 0 or gain > best_overall_gain:
                        best_overall, best_overall_gain = vertex, gain
                    scanned_count += 1
                    if fits(graph, state, term, vertex, block):
                        if best_fitting < 0 or gain > best_fitting_gain:
                            best_fitting, best_fitting_gain = vertex, gain
                        scanned_count = _SCAN_MAX  # leave both while loops
                    vertex = buckets.after[vertex, block]
                bucket = highest_bucket_below(buckets, block, bucket)
        vertex = best_fitting if best_fitting >= 0 else best_overall
        destination, source = target[vertex], state.part[vertex]
        move_rows[row, 0], move_rows[row, 1], move_rows[row, 2] = vertex, source, destination
        move_rows[row, 3] = gain_of(state, term, vertex, destination)
        # The last column of ``sums`` holds the negative of ``here`` (see ``gains.State``).
        move_rows[row, 4] = -state.sums[vertex, -1]  # here
        move_rows[row, 5] = state.sums[vertex, destination]  # there
        move_rows[row, 6] = graph.vertex_weight[vertex, 1]  # load
        remove(buckets, vertex, destination)
        changed_count = move(
            graph, state, term, vertex, destination, changed_vertices, last_changed_in_row, row
        )
        for at in range(changed_count):
            neighbour = changed_vertices[at]
            if buckets.where[neighbour, target[neighbour]] >= 0:  # its move is still pending
                put(buckets, neighbour, target[neighbour], gain_of(state, term, neighbour, target[neighbour]))
    return move_rows
