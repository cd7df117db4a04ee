"""k-way Fiduccia-Mattheyses (FM) refinement: improves a hypergraph partition by moving single vertices.

A *pass* moves each vertex at most once. It always takes the move with the highest gain that respects the
block limits, even if that gain is negative, and so escapes local optima. The pass stops when nothing can
move, or after ``stall`` moves without a new best partition. It then undoes all moves made since the best
partition, so a pass never makes things worse (Fiduccia and Mattheyses 1982, sections 3 and 4).

Partitions are compared first by *overload*, the amount by which blocks exceed their limits, and then by cost.
Each block has two limits, so ``column`` 0 stands for the number of accounts and 1 for the load.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.buckets import Buckets, below, empty, put, remove, top_of
from consensus.redistribution.partitioner.compiled import Ids, Ints, Seeds, compiled, draw, shuffled
from consensus.redistribution.partitioner.gains import Rows, State, Terms, fits, gain_of, move, overload

SCAN: Final = 64
"""If this many candidate vertices do not fit into a block, the block counts as full until a vertex leaves."""
EXCHANGES: Final = 40
"""Exchanges tried per vertex when single moves cannot remove the overload."""
_EXCHANGE_ROWS: Final = 6
"""An exchange is tried only if the log of moves has this many free rows."""


class Pass(NamedTuple):
    """The result of a pass. Each row of ``moves`` is (vertex, from, to, gain), and ``gain`` is their sum."""

    moves: Ints
    gain: int


@compiled
def _update_candidates(buckets: Buckets, state: State, term: Terms, vertex: int, k: int) -> None:
    """Update the candidate moves of ``vertex`` in the buckets.

    A block is a candidate if one of the vertex's nets touches it, or if ``term.pull`` rewards moving there.
    """
    for target in range(k):
        if target == state.part[vertex]:
            continue
        is_candidate = state.sums[vertex, target] > 0
        if not is_candidate and len(term.pull):
            is_candidate = term.pull[vertex, target] > 0
        if is_candidate:
            put(buckets, vertex, target, gain_of(state, term, vertex, target))
        else:
            remove(buckets, vertex, target)


@compiled
def _first_that_fits(graph: Rows, state: State, term: Terms, buckets: Buckets, target: int) -> int:
    """The vertex with the highest gain that fits into ``target``, or -1. At most ``SCAN`` are tried."""
    tried = 0
    bucket = top_of(buckets, target)
    while bucket >= 0:
        vertex = buckets.head[target, bucket]
        while vertex >= 0:
            if fits(graph, state, term, vertex, target):
                return int(vertex)
            tried += 1
            if tried >= SCAN:
                return -1
            vertex = buckets.after[vertex, target]
        bucket = below(buckets, target, bucket)
    return -1


@compiled
def _choose(graph: Rows, state: State, term: Terms, buckets: Buckets, full: Ids, k: int) -> tuple[int, int]:
    """The best move (vertex, target) that fits, or (-1, -1); ties go to the lightest block.

    ``full`` flags the blocks into which no candidate fits. They are skipped, and newly found ones are added.
    """
    best_vertex, best_target, best_gain, best_fullness = -1, -1, 0, 0.0
    for target in range(k):
        if full[target]:
            continue
        vertex = _first_that_fits(graph, state, term, buckets, target)
        if vertex < 0:
            full[target] = 1
            continue
        gain = gain_of(state, term, vertex, target)
        fullness = 0.0
        for column in range(2):
            fullness = max(fullness, state.block[target, column] / max(term.limit[column], 1))
        if best_target < 0 or gain > best_gain or (gain == best_gain and fullness < best_fullness):
            best_vertex, best_target, best_gain, best_fullness = vertex, target, gain, fullness
    return best_vertex, best_target


@compiled
def fm_pass(graph: Rows, state: State, term: Terms, seeds: Seeds, stall: int) -> Pass:
    """Run one pass, and leave ``state`` at the best partition that the pass reached."""
    vertices, k = len(state.part), len(state.block)
    buckets = empty(vertices, k)
    locked = term.locked.copy() if len(term.locked) else np.zeros(vertices, dtype=np.bool_)
    for vertex in shuffled(vertices, seeds):
        if not locked[vertex]:
            _update_candidates(buckets, state, term, vertex, k)
    log = np.empty((vertices, 4), dtype=np.int64)  # a row per move, as in Pass.moves
    # move() lists in ``touched`` the vertices whose gains it changed. It avoids duplicates by marking them in
    # ``stamp`` with its last argument, which must therefore differ from call to call.
    touched = np.empty(vertices, dtype=np.int32)
    stamp = np.full(vertices, -1, dtype=np.int32)
    full = np.zeros(k, dtype=np.int32)
    current_overload = overload(state, term)
    best_overload, best_gain, gain_sum = current_overload, 0, 0
    logged, logged_at_best = 0, 0
    while logged - logged_at_best < stall:
        vertex, target = _choose(graph, state, term, buckets, full, k)
        if vertex < 0:
            break
        gain = gain_of(state, term, vertex, target)
        source = state.part[vertex]
        locked[vertex] = True
        for other in range(k):
            remove(buckets, vertex, other)
        displaced_before = state.moved[0]
        touched_count = move(graph, state, term, vertex, target, touched, stamp, logged)
        for at in range(touched_count):
            if not locked[touched[at]]:
                _update_candidates(buckets, state, term, touched[at], k)
        full[source] = 0
        # A vertex that returns home frees some of the budget of moves, so any block may accept one again.
        if state.moved[0] < displaced_before:
            full.fill(0)
        log[logged, 0], log[logged, 1], log[logged, 2], log[logged, 3] = vertex, source, target, gain
        logged += 1
        gain_sum += gain
        if current_overload > 0.0:
            current_overload = overload(state, term)
        if current_overload < best_overload or (current_overload == best_overload and gain_sum > best_gain):
            best_overload, best_gain, logged_at_best = current_overload, gain_sum, logged
    # Undo the moves made after the best partition.
    for at in range(logged - 1, logged_at_best - 1, -1):
        move(graph, state, term, log[at, 0], log[at, 1], touched, stamp, vertices + at)
    return Pass(log[:logged_at_best].copy(), best_gain)


@compiled
def rebalance(graph: Rows, state: State, term: Terms, seeds: Seeds) -> Ints:
    """Move vertices out of overloaded blocks until all limits are met or no move fits.

    The vertices whose move costs least per unit of weight move first.

    Returns:
        The moves, as rows of (vertex, from, to, gain).
    """
    vertices, k = len(state.part), len(state.block)
    touched = np.empty(vertices, dtype=np.int32)
    stamp = np.full(vertices, -1, dtype=np.int32)
    log = np.empty((2 * vertices + _EXCHANGE_ROWS, 4), dtype=np.int64)
    count = 0
    for _round in range(4):
        if overload(state, term) <= 0.0:
            break
        priority = np.full(vertices, -np.inf)
        for vertex in shuffled(vertices, seeds):
            source = state.part[vertex]
            if len(term.locked) and term.locked[vertex]:
                continue
            relief = 0.0  # the weight that the vertex takes out of its block, relative to the exceeded limits
            for column in range(2):
                if state.block[source, column] > term.limit[column]:
                    relief += graph.vertex_weight[vertex, column] / max(term.limit[column], 1)
            if relief <= 0.0:
                continue
            for target in range(k):
                if target != source and fits(graph, state, term, vertex, target):
                    gain = gain_of(state, term, vertex, target)
                    priority[vertex] = max(priority[vertex], gain * relief if gain > 0 else gain / relief)
        count_before = count
        for vertex in np.argsort(-priority, kind="mergesort"):
            if priority[vertex] == -np.inf or count == len(log):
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
            move(graph, state, term, vertex, best_target, touched, stamp, count)
            log[count, 0], log[count, 1], log[count, 2], log[count, 3] = (
                vertex,
                source,
                best_target,
                best_gain,
            )
            count += 1
            if overload(state, term) <= 0.0:
                break
        if count == count_before:
            break
    if overload(state, term) > 0.0:
        count = _exchange(graph, state, term, seeds, log, count, touched, stamp)
    return log[:count].copy()


@compiled
def _exchange(
    graph: Rows, state: State, term: Terms, seeds: Seeds, log: Ints, count: int, touched: Ids, stamp: Ids
) -> int:
    """Swap random vertices between an overloaded block and another block, if that lowers the overload.

    One or two vertices are swapped for one. This helps when every block has reached one of its two limits, so
    that no single move fits. The moves are appended to the ``count`` rows of ``log``. Returns the new count.
    """
    vertices = len(state.part)
    current_overload = overload(state, term)
    swapped = np.empty(3, dtype=np.int64)
    for attempt in range(EXCHANGES * vertices):
        if current_overload <= 0.0 or count + _EXCHANGE_ROWS > len(log):
            break
        # Pick two or three vertices. The last moves from ``target`` to ``source``, the others the other way.
        size = 2 + draw(seeds, 2)
        for at in range(size):
            swapped[at] = draw(seeds, vertices)
        source = state.part[swapped[0]]
        returning = swapped[size - 1]
        target = state.part[returning]
        usable = source != target and swapped[0] != swapped[1]
        for at in range(size - 1):
            usable = usable and state.part[swapped[at]] == source
        for at in range(size):
            usable = usable and not (len(term.locked) and term.locked[swapped[at]])
        if not usable:
            continue
        either_overloaded = False
        for column in range(2):
            either_overloaded = either_overloaded or state.block[source, column] > term.limit[column]
            either_overloaded = either_overloaded or state.block[target, column] > term.limit[column]
        if not either_overloaded:
            continue
        displaced_before = state.moved[0]
        first_row = count
        for at in range(size):
            vertex = swapped[at]
            destination = target if at < size - 1 else source
            origin = state.part[vertex]
            gain = gain_of(state, term, vertex, destination)
            move(graph, state, term, vertex, destination, touched, stamp, 2 * vertices + attempt)
            log[count, 0], log[count, 1], log[count, 2], log[count, 3] = vertex, origin, destination, gain
            count += 1
        new_overload = overload(state, term)
        budget_allows = state.moved[0] <= term.budget or state.moved[0] <= displaced_before
        if new_overload < current_overload and budget_allows:
            current_overload = new_overload
            continue
        # Undo the exchange.
        for at in range(count - 1, first_row - 1, -1):
            move(graph, state, term, log[at, 0], log[at, 1], touched, stamp, 2 * vertices + attempt)
        count = first_row
    return count
