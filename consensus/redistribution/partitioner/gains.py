"""Keeps the *gain* of every possible move up to date: the cost saved by moving a vertex to another block.

The hypergraph has n vertices (accounts) and m nets (transactions), and is split into k blocks (clusters). The
vertices of a net are its *pins*.

A net costs its weight once for each block that it touches beyond the first. Suppose that vertex v moves from
block a to block b. A net of v then saves its weight if v was its only pin in a, and costs its weight if it
had no pin in b. Summing over the nets of v gives (Fiduccia and Mattheyses 1982; for k blocks Sanchis 1989):

    gain(v, b) = benefit(v) - (W(v) - joined(v, b)) + pull(v, b) - pull(v, a)

* W(v) is the total weight of the nets of v.
* benefit(v) is the weight of those nets of v whose only pin in a is v.
* joined(v, b) is the weight of those nets of v that already touch b.
* pull(v, b) is a reward for leaving accounts where they are. A vertex may stand for several merged accounts.
  If the bank currently stores c of them in block b, then pull(v, b) is c times the price of one move.
"""

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, compiled, compiled_in_place
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, LOAD, Hypergraph

UNLIMITED_BUDGET: Final = 2**62
"""The value of ``Terms.budget`` that allows any number of moves."""


class Terms(NamedTuple):
    """The constraints and rewards that apply to moves. Functions receive them as the parameter ``term``.

    An optional array has length 0 if it is not used.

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
        pins_in: shape (m, k), the number of pins that each net has in each block.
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


def make_terms(
    limit: Ints,
    k: int,
    *,
    pull: Ints | None = None,
    home: Ids | None = None,
    budget: int | None = None,
    locked: Flags | None = None,
) -> Terms:
    """Build the :class:`Terms` (constraints and rewards) of a search. Omitted arrays become empty ones.

    ``home`` is ignored unless a ``budget`` of moves is given.
    """
    return Terms(
        limit,
        np.zeros((0, k), dtype=np.int64) if pull is None else pull,
        np.zeros(0, dtype=np.int32) if home is None or budget is None else home,
        UNLIMITED_BUDGET if budget is None else budget,
        np.zeros(0, dtype=np.bool_) if locked is None else locked,
    )


@compiled
def compute_state(graph: Hypergraph, term: Terms, part: Ids, k: int) -> State:
    """Compute the state for the partition ``part``. The array is not copied, so later moves change it."""
    vertex_count = len(part)
    net_count = len(graph.net_weight)
    pins_in = np.zeros((net_count, k), dtype=np.int32)
    sums = np.zeros((vertex_count, k + 1), dtype=np.int64)
    block_weight = np.zeros((k, 2), dtype=np.int64)
    accounts_away = np.zeros(1, dtype=np.int64)
    for net in range(net_count):
        weight = graph.net_weight[net]
        for pin_position in range(graph.net_start[net], graph.net_start[net + 1]):
            pins_in[net, part[graph.pins[pin_position]]] += 1
        for pin_position in range(graph.net_start[net], graph.net_start[net + 1]):
            vertex = graph.pins[pin_position]
            if pins_in[net, part[vertex]] != 1:
                sums[vertex, k] -= weight  # column k is benefit(v) - W(v)
            for block in range(k):
                if pins_in[net, block] > 0:
                    sums[vertex, block] += weight
    for vertex in range(vertex_count):
        block_weight[part[vertex], ACCOUNTS] += graph.vertex_weight[vertex, ACCOUNTS]
        block_weight[part[vertex], LOAD] += graph.vertex_weight[vertex, LOAD]
        if len(term.home) and term.home[vertex] != part[vertex]:
            accounts_away[0] += graph.vertex_weight[vertex, ACCOUNTS]
    return State(part, pins_in, sums, block_weight, accounts_away)


@compiled_in_place
def gain_of(state: State, term: Terms, vertex: int, target: int) -> int:
    """The cost saved by moving ``vertex`` to block ``target``. It is negative if the cost rises."""
    gain = state.sums[vertex, target] + state.sums[vertex, -1]
    if len(term.pull):
        gain += term.pull[vertex, target] - term.pull[vertex, state.part[vertex]]
    return int(gain)


@compiled_in_place
def fits(graph: Hypergraph, state: State, term: Terms, vertex: int, target: int) -> bool:
    """Whether ``target`` has room for ``vertex`` and the budget allows the move."""
    for column in range(2):  # accounts, then load
        weight = graph.vertex_weight[vertex, column]
        if weight > 0 and state.block[target, column] + weight > term.limit[column]:
            return False
    # Only a move out of the home block uses up budget.
    if len(term.home) and term.home[vertex] == state.part[vertex]:
        return bool(state.moved[0] + graph.vertex_weight[vertex, ACCOUNTS] <= term.budget)
    return True


@compiled_in_place
def overload(state: State, term: Terms) -> float:
    """The sum of all excesses over a limit, each as a fraction of that limit. 0 if no block exceeds one."""
    overload_sum = 0.0
    for block in range(state.block.shape[0]):
        for column in range(2):
            excess = state.block[block, column] - term.limit[column]
            if excess > 0:
                overload_sum += excess / max(term.limit[column], 1)
    return overload_sum


@compiled_in_place
def move(
    graph: Hypergraph,
    state: State,
    term: Terms,
    vertex: int,
    target: int,
    touched: Ids,
    stamp: Ids,
    now: int,
) -> int:
    """Move ``vertex`` and update every gain.

    The other vertices whose gains changed are written to the start of ``touched``. To list each of them only
    once, the function marks a listed vertex u by setting ``stamp[u] = now``. So ``now`` is not a time, but a
    number that identifies this call.

    Returns:
        The number of vertices in ``touched``.
    """
    part, pins_in, sums = state.part, state.pins_in, state.sums
    benefit_column = sums.shape[1] - 1
    source = part[vertex]
    touched_count = 0
    part[vertex] = target
    vertex_benefit = 0  # benefit(v) - W(v) of the moved vertex, in its new block
    for net_position in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
        net = graph.nets[net_position]
        weight = graph.net_weight[net]
        pins_in[net, source] -= 1
        pins_in[net, target] += 1
        pins_in_source, pins_in_target = pins_in[net, source], pins_in[net, target]
        if pins_in_target != 1:
            vertex_benefit -= weight
        if pins_in_source > 1 and pins_in_target > 2:
            continue  # the gains of the net's other pins do not change
        for pin_position in range(graph.net_start[net], graph.net_start[net + 1]):
            pin = graph.pins[pin_position]
            gain_changed = False
            if pins_in_source == 0:  # the net has left the source block
                sums[pin, source] -= weight
                gain_changed = True
            elif pins_in_source == 1 and part[pin] == source:  # this pin is now alone in the source block
                sums[pin, benefit_column] += weight
                gain_changed = True
            if pins_in_target == 1:  # the net has entered the target block
                sums[pin, target] += weight
                gain_changed = True
            elif pins_in_target == 2 and part[pin] == target and pin != vertex:  # it is no longer alone
                sums[pin, benefit_column] -= weight
                gain_changed = True
            if gain_changed and stamp[pin] != now and pin != vertex:
                stamp[pin] = now
                touched[touched_count] = pin
                touched_count += 1
    sums[vertex, benefit_column] = vertex_benefit
    for column in range(2):
        weight = graph.vertex_weight[vertex, column]
        state.block[source, column] -= weight
        state.block[target, column] += weight
    if len(term.home):
        account_count = graph.vertex_weight[vertex, ACCOUNTS]
        if term.home[vertex] == source:
            state.moved[0] += account_count
        elif term.home[vertex] == target:
            state.moved[0] -= account_count
    return touched_count
