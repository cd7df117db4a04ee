"""k-way Fiduccia-Mattheyses (FM) refinement: improves a hypergraph partition by moving single vertices.

A partition assigns each vertex (account) to one of k *blocks* (clusters). Its cost grows with the *nets*
(transactions) that span several blocks, and the *gain* of a move is the cost that the move saves.

A *pass* moves each vertex at most once. Of the moves that respect the blocks' limits, it always makes the one
with the highest gain. It does so even if that gain is negative, which lets it escape local optima. At the
end, it undoes all moves made since the best partition that it reached, so a pass never makes things worse
(Fiduccia and Mattheyses 1982, sections 3 and 4).

Each block has two limits: column 0 of a weight or limit is the number of accounts, and column 1 is the
load. Partitions are compared first by *overload*, the amount by which blocks exceed their limits, and then by
cost. The parameter ``term`` holds these limits and the other constraints on moves.
"""

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.buckets import (
    Buckets,
    empty_buckets,
    highest_bucket,
    highest_bucket_below,
    put,
    remove,
)
from consensus.redistribution.partitioner.compiled import (
    Ids,
    Ints,
    Seeds,
    compiled,
    compiled_in_place,
    random_below,
    shuffled,
)
from consensus.redistribution.partitioner.gains import (
    State,
    Terms,
    fits,
    gain_of,
    move,
    overload,
)
from consensus.redistribution.partitioner.hypergraph import Hypergraph

FIT_TRIES_MAX: Final = 64
"""After this many vertices have failed to fit into a block, it counts as full until a vertex leaves it."""
SWAP_TRIES_PER_VERTEX: Final = 40
"""If single moves cannot remove the overload, this many swaps between blocks are tried per vertex."""
_SWAP_LOG_ROWS: Final = 6
"""The number of free rows that the array of recorded moves must have before a swap of vertices is tried."""


class Pass(NamedTuple):
    """The result of a pass. Each row of ``moves`` is (vertex, from, to, gain). ``gain`` is the total."""

    moves: Ints
    gain: int


@compiled_in_place
def _update_candidates(buckets: Buckets, state: State, term: Terms, vertex: int, k: int) -> None:
    """Update the candidate moves of ``vertex`` in the buckets.

    A move to a block is a candidate if one of the vertex's nets has a vertex in that block, or if
    ``term.pull`` rewards the vertex for being there.
    """
    for target in range(k):
        if target == state.part[vertex]:
            continue
        is_candidate = state.sums[vertex, target] > 0  # the weight of its nets that touch the block
        if not is_candidate and len(term.pull):
            is_candidate = term.pull[vertex, target] > 0
        if is_candidate:
            put(buckets, vertex, target, gain_of(state, term, vertex, target))
        else:
            remove(buckets, vertex, target)


@compiled_in_place
def _first_that_fits(graph: Hypergraph, state: State, term: Terms, buckets: Buckets, target: int) -> int:
    """Of the vertices that fit into ``target``, the one with the highest gain, or -1 if none is found."""
    tried_count = 0
    bucket = highest_bucket(buckets, target)
    while bucket >= 0:
        vertex = buckets.head[target, bucket]
        while vertex >= 0:
            if fits(graph, state, term, vertex, target):
                return int(vertex)
            tried_count += 1
            if tried_count >= FIT_TRIES_MAX:
                return -1
            vertex = buckets.after[vertex, target]
        bucket = highest_bucket_below(buckets, target, bucket)
    return -1


@compiled_in_place
def _choose_move(
    graph: Hypergraph, state: State, term: Terms, buckets: Buckets, is_full: Ids, k: int
) -> tuple[int, int]:
    """The best move that fits, as (vertex, target), or (-1, -1). On a tie, the least full block wins.

    ``is_full`` flags the blocks into which no candidate fits. This function skips them, and sets the flag of
    any other block that turns out to be full.
    """
    best_vertex, best_target, best_gain, best_fullness = -1, -1, 0, 0.0
    for target in range(k):
        if is_full[target]:
            continue
        vertex = _first_that_fits(graph, state, term, buckets, target)
        if vertex < 0:
            is_full[target] = 1
            continue
        gain = gain_of(state, term, vertex, target)
        fullness = 0.0
        for column in range(2):
            fullness = max(fullness, state.block[target, column] / max(term.limit[column], 1))
        if best_target < 0 or gain > best_gain or (gain == best_gain and fullness < best_fullness):
            best_vertex, best_target, best_gain, best_fullness = vertex, target, gain, fullness
    return best_vertex, best_target


@compiled
def fm_pass(graph: Hypergraph, state: State, term: Terms, seeds: Seeds, stall: int) -> Pass:
    """Run one pass, and leave ``state`` at the best partition that the pass reached.

    The pass stops when nothing can move, or after ``stall`` moves without a new best partition.
    """
    vertex_count, k = len(state.part), len(state.block)
    buckets = empty_buckets(vertex_count, k)
    locked = term.locked.copy() if len(term.locked) else np.zeros(vertex_count, dtype=np.bool_)
    for vertex in shuffled(vertex_count, seeds):
        if not locked[vertex]:
            _update_candidates(buckets, state, term, vertex, k)
    move_log = np.empty((vertex_count, 4), dtype=np.int64)  # a row per move, as in Pass.moves
    # move() lists in ``touched`` the vertices whose gains it changed. To avoid duplicates, it writes its last
    # argument into ``stamp`` for each listed vertex. That argument must therefore differ from call to call.
    touched = np.empty(vertex_count, dtype=np.int32)
    stamp = np.full(vertex_count, -1, dtype=np.int32)
    is_full = np.zeros(k, dtype=np.int32)
    current_overload = overload(state, term)
    best_overload, best_gain, gain_sum = current_overload, 0, 0
    move_count, move_count_at_best = 0, 0
    while move_count - move_count_at_best < stall:
        vertex, target = _choose_move(graph, state, term, buckets, is_full, k)
        if vertex < 0:
            break
        gain = gain_of(state, term, vertex, target)
        source = state.part[vertex]
        locked[vertex] = True
        for block in range(k):
            remove(buckets, vertex, block)
        accounts_away_before = state.moved[0]  # accounts that are not in the block where the bank has them
        touched_count = move(graph, state, term, vertex, target, touched, stamp, move_count)
        for index in range(touched_count):
            if not locked[touched[index]]:
                _update_candidates(buckets, state, term, touched[index], k)
        is_full[source] = 0
        # ``term.budget`` limits the number of accounts that are away. If that number fell, moves that the
        # budget ruled out may be possible again, so no block counts as full any more.
        if state.moved[0] < accounts_away_before:
            is_full.fill(0)
        move_log[move_count, 0] = vertex
        move_log[move_count, 1] = source
        move_log[move_count, 2] = target
        move_log[move_count, 3] = gain
        move_count += 1
        gain_sum += gain
        if current_overload > 0.0:
            current_overload = overload(state, term)
        if current_overload < best_overload or (current_overload == best_overload and gain_sum > best_gain):
            best_overload, best_gain, move_count_at_best = current_overload, gain_sum, move_count
    # Undo the moves made after the best partition.
    for index in range(move_count - 1, move_count_at_best - 1, -1):
        undo_vertex, old_block = move_log[index, 0], move_log[index, 1]
        move(graph, state, term, undo_vertex, old_block, touched, stamp, vertex_count + index)
    return Pass(move_log[:move_count_at_best].copy(), best_gain)


@compiled
def rebalance(graph: Hypergraph, state: State, term: Terms, seeds: Seeds) -> Ints:
    """Move vertices out of overloaded blocks until all limits are met or no move fits.

    Vertices move in order of the cost of their move per unit of weight, cheapest first. If single moves
    leave some overload, vertices are swapped between blocks.

    Returns:
        The moves, as rows of (vertex, from, to, gain).
    """
    vertex_count, k = len(state.part), len(state.block)
    touched = np.empty(vertex_count, dtype=np.int32)
    stamp = np.full(vertex_count, -1, dtype=np.int32)
    move_log = np.empty((2 * vertex_count + _SWAP_LOG_ROWS, 4), dtype=np.int64)
    move_count = 0
    for _round in range(4):
        if overload(state, term) <= 0.0:
            break
        # Give each vertex the priority of its best move. -inf means that no move fits or helps.
        priority = np.full(vertex_count, -np.inf)
        for vertex in shuffled(vertex_count, seeds):
            source = state.part[vertex]
            if len(term.locked) and term.locked[vertex]:
                continue
            # The vertex's weight, as a fraction of the limits that its block exceeds.
            relief = 0.0
            for column in range(2):
                if state.block[source, column] > term.limit[column]:
                    relief += graph.vertex_weight[vertex, column] / max(term.limit[column], 1)
            if relief <= 0.0:
                continue
            for target in range(k):
                if target != source and fits(graph, state, term, vertex, target):
                    gain = gain_of(state, term, vertex, target)
                    # More relief must raise the priority, whether the gain is positive or negative.
                    priority[vertex] = max(priority[vertex], gain * relief if gain > 0 else gain / relief)
        # Move the vertices in order of priority. Each move changes the blocks, so check everything again.
        move_count_before_round = move_count
        for vertex in np.argsort(-priority, kind="mergesort"):
            if priority[vertex] == -np.inf or move_count == len(move_log):
                break
            source = state.part[vertex]
            relieves_source = False
            for column in range(2):
                if (
                    state.block[source, column] > term.limit[column]
                    and graph.vertex_weight[vertex, column] > 0
                ):
                    relieves_source = True
            if not relieves_source:
                continue
            best_target, best_gain = -1, 0
            for target in range(k):
                if target != source and fits(graph, state, term, vertex, target):
                    gain = gain_of(state, term, vertex, target)
                    if best_target < 0 or gain > best_gain:
                        best_target, best_gain = target, gain
            if best_target < 0:
                continue
            move(graph, state, term, vertex, best_target, touched, stamp, move_count)
            move_log[move_count, 0] = vertex
            move_log[move_count, 1] = source
            move_log[move_count, 2] = best_target
            move_log[move_count, 3] = best_gain
            move_count += 1
            if overload(state, term) <= 0.0:
                break
        if move_count == move_count_before_round:
            break
    if overload(state, term) > 0.0:
        move_count = _swap_vertices(graph, state, term, seeds, move_log, move_count, touched, stamp)
    return move_log[:move_count].copy()


@compiled
def _swap_vertices(
    graph: Hypergraph,
    state: State,
    term: Terms,
    seeds: Seeds,
    move_log: Ints,
    move_count: int,
    touched: Ids,
    stamp: Ids,
) -> int:
    """Swap random vertices between an overloaded block and another block, if that lowers the overload.

    One or two vertices are swapped for one. This helps when no single move fits, because every block has
    reached one of its two limits.

    ``move_log`` already has ``move_count`` rows. The new moves are appended, and the new count is returned.
    """
    vertex_count = len(state.part)
    current_overload = overload(state, term)
    swapped_vertices = np.empty(3, dtype=np.int64)
    for attempt in range(SWAP_TRIES_PER_VERTEX * vertex_count):
        if current_overload <= 0.0 or move_count + _SWAP_LOG_ROWS > len(move_log):
            break
        # Pick two or three vertices. The last one will move from ``target`` to ``source``, and the others
        # from ``source`` to ``target``.
        swap_size = 2 + random_below(seeds, 2)
        for index in range(swap_size):
            swapped_vertices[index] = random_below(seeds, vertex_count)
        source = state.part[swapped_vertices[0]]
        last_vertex = swapped_vertices[swap_size - 1]
        target = state.part[last_vertex]
        is_valid_swap = source != target and swapped_vertices[0] != swapped_vertices[1]
        for index in range(swap_size - 1):
            is_valid_swap = is_valid_swap and state.part[swapped_vertices[index]] == source
        for index in range(swap_size):
            is_valid_swap = is_valid_swap and not (len(term.locked) and term.locked[swapped_vertices[index]])
        if not is_valid_swap:
            continue
        is_either_overloaded = False
        for column in range(2):
            is_either_overloaded = is_either_overloaded or state.block[source, column] > term.limit[column]
            is_either_overloaded = is_either_overloaded or state.block[target, column] > term.limit[column]
        if not is_either_overloaded:
            continue
        accounts_away_before = state.moved[0]
        first_row = move_count
        for index in range(swap_size):
            vertex = swapped_vertices[index]
            destination = target if index < swap_size - 1 else source
            origin = state.part[vertex]
            gain = gain_of(state, term, vertex, destination)
            move(graph, state, term, vertex, destination, touched, stamp, 2 * vertex_count + attempt)
            move_log[move_count, 0] = vertex
            move_log[move_count, 1] = origin
            move_log[move_count, 2] = destination
            move_log[move_count, 3] = gain
            move_count += 1
        new_overload = overload(state, term)
        budget_allows = state.moved[0] <= term.budget or state.moved[0] <= accounts_away_before
        if new_overload < current_overload and budget_allows:
            current_overload = new_overload
            continue
        # Undo the swap.
        for index in range(move_count - 1, first_row - 1, -1):
            undo_vertex, old_block = move_log[index, 0], move_log[index, 1]
            move(graph, state, term, undo_vertex, old_block, touched, stamp, 2 * vertex_count + attempt)
        move_count = first_row
    return move_count
