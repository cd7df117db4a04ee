"""The hypergraph of a bank's recent traffic: vertices are accounts, and nets (hyperedges) are transactions.

The vertices of a net are its *pins*. The parts of a partition are *blocks*, and stand for clusters. The
hypergraph is stored in compressed sparse row (CSR) form, as NumPy arrays. A vertex has two weights, its
number of accounts and its load (accesses), so that both can be balanced. Equal nets are merged into one with
the sum of their weights.

A partition has two costs (Çatalyürek and Aykanat 1999). ``cut`` is the total weight of the nets that touch
more than one block. ``km1`` counts a net that touches λ blocks λ - 1 times, so it measures the extra work of
cross-cluster transactions.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled

LOCAL_PINS: Final = 1 << 20
"""Above this many pins, a hypergraph does not fit in the CPU cache, so its nets are sorted for locality."""
ACCOUNTS: Final = 0
LOAD: Final = 1
"""Columns of ``vertex_weight``."""


@dataclass(frozen=True, slots=True)
class Hypergraph:
    """``n`` vertices, ``m`` nets, ``p`` pins.

    Attributes:
        net_start: shape (m + 1,); the pins of net e are ``pins[net_start[e]:net_start[e + 1]]``.
        pins: shape (p,), vertices, each at most once per net.
        net_weight: shape (m,), above 0.
        vertex_weight: shape (n, 2): accounts, load; 0 or more.
        vertex_start: shape (n + 1,); the nets of vertex v are ``nets[vertex_start[v]:vertex_start[v + 1]]``.
        nets: shape (p,).
    """

    net_start: Ints
    pins: Ids
    net_weight: Ints
    vertex_weight: Ints
    vertex_start: Ints
    nets: Ids

    @property
    def vertices(self) -> int:
        return len(self.vertex_start) - 1

    @property
    def net_count(self) -> int:
        return len(self.net_start) - 1


def build(net_start: Ints, pins: Ids, net_weight: Ints, vertex_weight: Ints) -> Hypergraph:
    """Build a hypergraph: sort pins, drop duplicate pins and nets of one pin, merge equal nets.

    Args:
        net_start: shape (m + 1,), offsets into ``pins``.
        pins: shape (p,), vertices from 0 to n - 1.
        net_weight: shape (m,).
        vertex_weight: shape (n, 2).

    Raises:
        ValueError: a pin is not a vertex.
    """
    if len(pins) and (int(pins.min()) < 0 or int(pins.max()) >= len(vertex_weight)):
        raise ValueError("a pin is not a vertex of the hypergraph")
    start, merged, weight = merge_nets(
        np.ascontiguousarray(net_start, dtype=np.int64),
        np.ascontiguousarray(pins, dtype=np.int32),
        np.ascontiguousarray(net_weight, dtype=np.int64),
    )
    start, merged, weight = _by_first_pin(len(vertex_weight), start, merged, weight)
    vertex_start, nets = _transpose(len(vertex_weight), start, merged)
    weights = np.ascontiguousarray(vertex_weight, dtype=np.int64)
    return Hypergraph(start, merged, weight, weights, vertex_start, nets)


@compiled
def merge_nets(net_start: Ints, pins: Ids, net_weight: Ints) -> tuple[Ints, Ids, Ints]:
    """Sort and deduplicate the pins of each net, drop nets of fewer than two, merge equal ones."""
    net_count = len(net_start) - 1
    table_size = 16
    while table_size < 2 * net_count:
        table_size *= 2
    # A hash table of the unique nets, with linear probing.
    table = np.full(table_size, -1, dtype=np.int32)
    start = np.empty(net_count + 1, dtype=np.int64)
    merged_pins = np.empty(len(pins), dtype=np.int32)
    weight = np.empty(net_count, dtype=np.int64)
    unique_count = 0
    start[0] = 0
    for net in range(net_count):
        # Write the net after the unique nets so far. If it is a duplicate, the next net overwrites it.
        base = start[unique_count]
        end = base
        first, last = net_start[net], net_start[net + 1]
        # Large nets are sorted with np.sort, small ones by insertion sort.
        if last - first > 32:
            ordered = np.sort(pins[first:last])
            for at in range(len(ordered)):
                if end == base or merged_pins[end - 1] != ordered[at]:
                    merged_pins[end] = ordered[at]
                    end += 1
        else:
            for at in range(first, last):
                pin = pins[at]
                place = end
                while place > base and merged_pins[place - 1] > pin:
                    place -= 1
                if place > base and merged_pins[place - 1] == pin:
                    continue
                for later in range(end, place, -1):
                    merged_pins[later] = merged_pins[later - 1]
                merged_pins[place] = pin
                end += 1
        if end - base < 2:
            continue
        digest = np.uint64(end - base)
        for at in range(base, end):
            digest = (digest ^ np.uint64(merged_pins[at])) * np.uint64(0x9E3779B97F4A7C15)
            digest ^= digest >> np.uint64(29)
        slot = np.int64(digest & np.uint64(table_size - 1))
        while True:
            other = table[slot]
            if other < 0:
                table[slot] = unique_count
                weight[unique_count] = net_weight[net]
                unique_count += 1
                start[unique_count] = end
                break
            equal = start[other + 1] - start[other] == end - base
            if equal:
                for at in range(end - base):
                    if merged_pins[start[other] + at] != merged_pins[base + at]:
                        equal = False
                        break
            if equal:
                weight[other] += net_weight[net]
                break
            slot = (slot + 1) & (table_size - 1)
    return (
        start[: unique_count + 1].copy(),
        merged_pins[: start[unique_count]].copy(),
        weight[:unique_count].copy(),
    )


@compiled
def _by_first_pin(vertices: int, net_start: Ints, pins: Ids, net_weight: Ints) -> tuple[Ints, Ids, Ints]:
    """Sort the nets of a large hypergraph by their first pin.

    Many nets of one vertex are then adjacent in memory.
    """
    count = len(net_weight)
    if len(pins) <= LOCAL_PINS:
        return net_start, pins, net_weight
    # A counting sort.
    next_index = np.zeros(vertices + 1, dtype=np.int64)
    for net in range(count):
        next_index[pins[net_start[net]] + 1] += 1
    for vertex in range(vertices):
        next_index[vertex + 1] += next_index[vertex]
    order = np.empty(count, dtype=np.int32)
    for net in range(count):
        first = pins[net_start[net]]
        order[next_index[first]] = net
        next_index[first] += 1
    start = np.empty(count + 1, dtype=np.int64)
    sorted_pins = np.empty(len(pins), dtype=np.int32)
    weight = np.empty(count, dtype=np.int64)
    start[0] = 0
    for rank in range(count):
        net = order[rank]
        at = start[rank]
        for pin in pins[net_start[net] : net_start[net + 1]]:
            sorted_pins[at] = pin
            at += 1
        start[rank + 1] = at
        weight[rank] = net_weight[net]
    return start, sorted_pins, weight


@compiled
def _transpose(vertices: int, net_start: Ints, pins: Ids) -> tuple[Ints, Ids]:
    """Turn the pins of each net into the nets of each vertex: ``vertex_start`` and ``nets``."""
    start = np.zeros(vertices + 1, dtype=np.int64)
    for pin in pins:
        start[pin + 1] += 1
    for vertex in range(vertices):
        start[vertex + 1] += start[vertex]
    nets = np.empty(len(pins), dtype=np.int32)
    next_index = start[:-1].copy()
    for net in range(len(net_start) - 1):
        for at in range(net_start[net], net_start[net + 1]):
            pin = pins[at]
            nets[next_index[pin]] = net
            next_index[pin] += 1
    return start, nets


@compiled
def _costs(net_start: Ints, pins: Ids, net_weight: Ints, part: Ids, k: int) -> tuple[int, int]:
    last_net_in = np.full(k, -1, dtype=np.int64)
    km1 = 0
    cut = 0
    for net in range(len(net_start) - 1):
        blocks_touched = 0
        for at in range(net_start[net], net_start[net + 1]):
            block = part[pins[at]]
            if last_net_in[block] != net:
                last_net_in[block] = net
                blocks_touched += 1
        km1 += (blocks_touched - 1) * net_weight[net]
        if blocks_touched > 1:
            cut += net_weight[net]
    return km1, cut


def costs(graph: Hypergraph, part: Ids, k: int) -> tuple[int, int]:
    """(km1, cut) of a partition; ``part`` has shape (n,) with blocks 0 … k - 1."""
    km1, cut = _costs(graph.net_start, graph.pins, graph.net_weight, part, k)
    return int(km1), int(cut)


def block_weights(graph: Hypergraph, part: Ids, k: int) -> Ints:
    """Shape (k, 2): accounts and load of each block."""
    total = np.zeros((k, 2), dtype=np.int64)
    for column in (ACCOUNTS, LOAD):
        np.add.at(total[:, column], part, graph.vertex_weight[:, column])
    return total


def imbalances(graph: Hypergraph, part: Ids, k: int) -> tuple[float, float]:
    """By how much the heaviest block exceeds the mean, in accounts and in load; 0.03 is 3 %."""
    total = block_weights(graph, part, k)
    mean = total.sum(axis=0) / k
    excess = [float(total[:, column].max() / mean[column] - 1) if mean[column] else 0.0 for column in (0, 1)]
    return excess[ACCOUNTS], excess[LOAD]


def limits(graph: Hypergraph, k: int, epsilon: float | None, load_epsilon: float | None = None) -> Ints:
    """The maximum number of accounts and maximum load per block, shape (2,).

    With ``epsilon`` or ``load_epsilon`` None, that weight has no limit. A limit is never below the rounded-up
    mean or the weight of the heaviest vertex, since no partition could meet a lower one.
    """
    total = graph.vertex_weight.sum(axis=0)
    result = np.empty(2, dtype=np.int64)
    for column, slack in ((ACCOUNTS, epsilon), (LOAD, load_epsilon)):
        if slack is None:
            result[column] = total[column]
            continue
        heaviest = int(graph.vertex_weight[:, column].max(initial=0))
        mean_rounded_up = -(-int(total[column]) // k)
        result[column] = max(int((1 + slack) * total[column] / k), mean_rounded_up, heaviest)
    return result
