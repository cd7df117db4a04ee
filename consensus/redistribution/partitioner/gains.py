"""Keeps the *gain* of every possible move up to date: the cost saved by moving a vertex to another block.

The hypergraph has n vertices (accounts) and m nets (transactions), and is split into k blocks (clusters). The
vertices of a net are its *pins*.

Let net e have weight w, and let Φ(e, b) be the number of its pins in block b. Moving v from block a to b
saves w when Φ(e, a) = 1 (the net leaves a) and costs w when Φ(e, b) = 0 (the net enters b). Summing over the
nets of v, whose total weight is W(v), gives:

    gain(v, b) = benefit(v) - (W(v) - joined(v, b)) + pull(v, b) - pull(v, a)

where benefit(v) is the weight of the nets whose only pin in a is v, and joined(v, b) is the weight of the
nets that already touch b (Fiduccia and Mattheyses 1982; for k blocks Sanchis 1989). ``pull`` puts a price on
moving an account away from its cluster. If v stands for c accounts that the bank currently stores in block b,
then pull(v, b) is c times the price.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, compiled
from consensus.redistribution.partitioner.hypergraph import Hypergraph

UNLIMITED_BUDGET: Final = 2**62
"""The value of ``Terms.budget`` that allows any number of moves."""


class Rows(NamedTuple):
    """The arrays of a :class:`Hypergraph`, in a form that compiled code accepts."""

    net_start: Ints
    pins: Ids
    net_weight: Ints
    vertex_weight: Ints
    vertex_start: Ints
    nets: Ids


class Terms(NamedTuple):
    """The constraints of a refinement. An optional array has length 0 if it is not used.

    Attributes:
        limit: shape (2,), the maximum number of accounts and the maximum load per block.
        pull: optional, shape (n, k), the reward for having a vertex in a block.
        home: optional, shape (n,), the block in which the bank currently stores each vertex.
        budget: the maximum number of accounts outside their ``home`` block.
        locked: optional, shape (n,), flags for vertices that must not move.
    """

    limit: Ints
    pull: Ints
    home: Ids
    budget: int
    locked: Flags


class State(NamedTuple):
    """A partition, and the sums that its gains are computed from.

    Attributes:
        part: shape (n,), the block of each vertex.
        pins_in: shape (m, k), the number of pins that each net has in each block (Φ).
        sums: shape (n, k + 1). Row v holds joined(v, b) for each block b, followed by benefit(v) - W(v). A
            gain needs both values, and keeping them adjacent saves a memory access.
        block: shape (k, 2), the number of accounts and the load of each block.
        moved: shape (1,), the number of accounts outside their ``home`` block.
    """

    part: Ids
    pins_in: Ids
    sums: Ints
    block: Ints
    moved: Ints


def rows(graph: Hypergraph) -> Rows:
    return Rows(
        graph.net_start, graph.pins, graph.net_weight, graph.vertex_weight, graph.vertex_start, graph.nets
    )


def terms(
    limit: Ints,
    k: int,
    *,
    pull: Ints | None = None,
    home: Ids | None = None,
    budget: int | None = None,
    locked: Flags | None = None,
) -> Terms:
    """Terms with their defaults filled in."""
    return Terms(
        limit,
        np.zeros((0, k), dtype=np.int64) if pull is None else pull,
        np.zeros(0, dtype=np.int32) if home is None or budget is None else home,
        UNLIMITED_BUDGET if budget is None else budget,
        np.zeros(0, dtype=np.bool_) if locked is None else locked,
    )


@compiled
def fresh(graph: Rows, term: Terms, part: Ids, k: int) -> State:
    """Compute the state of ``part``; later moves change ``part`` in place."""
    vertices = len(part)
    net_count = len(graph.net_weight)
    pins_in = np.zeros((net_count, k), dtype=np.int32)
    sums = np.zeros((vertices, k + 1), dtype=np.int64)
    block_weight = np.zeros((k, 2), dtype=np.int64)
    moved = np.zeros(1, dtype=np.int64)
    for net in range(net_count):
        weight = graph.net_weight[net]
        for at in range(graph.net_start[net], graph.net_start[net + 1]):
            pins_in[net, part[graph.pins[at]]] += 1
        for at in range(graph.net_start[net], graph.net_start[net + 1]):
            vertex = graph.pins[at]
            if pins_in[net, part[vertex]] != 1:
                sums[vertex, k] -= weight
            for b in range(k):
                if pins_in[net, b] > 0:
                    sums[vertex, b] += weight
    for vertex in range(vertices):
        block_weight[part[vertex], 0] += graph.vertex_weight[vertex, 0]
        block_weight[part[vertex], 1] += graph.vertex_weight[vertex, 1]
        if len(term.home) and term.home[vertex] != part[vertex]:
            moved[0] += graph.vertex_weight[vertex, 0]
    return State(part, pins_in, sums, block_weight, moved)


@compiled
def gain_of(state: State, term: Terms, vertex: int, target: int) -> int:
    """The weight that moving ``vertex`` to ``target`` saves; negative if it costs."""
    gain = state.sums[vertex, target] + state.sums[vertex, -1]
    if len(term.pull):
        gain += term.pull[vertex, target] - term.pull[vertex, state.part[vertex]]
    return int(gain)


@compiled
def fits(graph: Rows, state: State, term: Terms, vertex: int, target: int) -> bool:
    """Whether ``target`` has room for ``vertex`` and the budget allows the move."""
    for column in range(2):
        weight = graph.vertex_weight[vertex, column]
        if weight > 0 and state.block[target, column] + weight > term.limit[column]:
            return False
    # Only a move out of the home block uses up budget.
    if len(term.home) and term.home[vertex] == state.part[vertex]:
        return bool(state.moved[0] + graph.vertex_weight[vertex, 0] <= term.budget)
    return True


@compiled
def overload(state: State, term: Terms) -> float:
    """By how much the blocks exceed the limits, as a fraction of them; 0 if both limits are met."""
    total = 0.0
    for b in range(state.block.shape[0]):
        for column in range(2):
            excess = state.block[b, column] - term.limit[column]
            if excess > 0:
                total += excess / max(term.limit[column], 1)
    return total


@compiled
def move(
    graph: Rows, state: State, term: Terms, vertex: int, target: int, touched: Ids, stamp: Ids, now: int
) -> int:
    """Move ``vertex`` and update every gain.

    Vertices whose gains changed are written to ``touched``, each once. ``now`` is a number that identifies
    this call: a vertex u is already in ``touched`` if ``stamp[u] == now``.

    Returns:
        The number of vertices in ``touched``.
    """
    part, pins_in, sums = state.part, state.pins_in, state.sums
    benefit_column = sums.shape[1] - 1
    source = part[vertex]
    touched_count = 0
    part[vertex] = target
    vertex_benefit = 0
    for place in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
        net = graph.nets[place]
        weight = graph.net_weight[net]
        pins_in[net, source] -= 1
        pins_in[net, target] += 1
        pins_in_source, pins_in_target = pins_in[net, source], pins_in[net, target]
        if pins_in_target != 1:
            vertex_benefit -= weight
        if pins_in_source > 1 and pins_in_target > 2:
            continue  # the gains of the net's other pins do not change
        for at in range(graph.net_start[net], graph.net_start[net + 1]):
            pin = graph.pins[at]
            changed = False
            if pins_in_source == 0:
                sums[pin, source] -= weight
                changed = True
            elif pins_in_source == 1 and part[pin] == source:
                sums[pin, benefit_column] += weight
                changed = True
            if pins_in_target == 1:
                sums[pin, target] += weight
                changed = True
            elif pins_in_target == 2 and part[pin] == target and pin != vertex:
                sums[pin, benefit_column] -= weight
                changed = True
            if changed and stamp[pin] != now and pin != vertex:
                stamp[pin] = now
                touched[touched_count] = pin
                touched_count += 1
    sums[vertex, benefit_column] = vertex_benefit
    for column in range(2):
        weight = graph.vertex_weight[vertex, column]
        state.block[source, column] -= weight
        state.block[target, column] += weight
    if len(term.home):
        accounts = graph.vertex_weight[vertex, 0]
        if term.home[vertex] == source:
            state.moved[0] += accounts
        elif term.home[vertex] == target:
            state.moved[0] -= accounts
    return touched_count
