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
    count = len(net_start) - 1
    slots = 16
    while slots < 2 * count:
        slots *= 2
    table = np.full(slots, -1, dtype=np.int32)
    start = np.empty(count + 1, dtype=np.int64)
    out = np.empty(len(pins), dtype=np.int32)
    weight = np.empty(count, dtype=np.int64)
    unique = 0
    start[0] = 0
    for net in range(count):
        # Write the net after the unique nets so far. If it is a duplicate, the next net overwrites it.
        base = start[unique]
        end = base
        first, last = net_start[net], net_start[net + 1]
        # Large nets are sorted with np.sort, small ones by insertion sort.
        if last - first > 32:
            ordered = np.sort(pins[first:last])
            for at in range(len(ordered)):
                if end == base or out[end - 1] != ordered[at]:
                    out[end] = ordered[at]
                    end += 1
        else:
            for at in range(first, last):
                pin = pins[at]
                place = end
                while place > base and out[place - 1] > pin:
                    place -= 1
                if place > base and out[place - 1] == pin:
                    continue
                for later in range(end, place, -1):
                    out[later] = out[later - 1]
                out[place] = pin
                end += 1
        if end - base < 2:
            continue
        digest = np.uint64(end - base)
        for at in range(base, end):
            digest = (digest ^ np.uint64(out[at])) * np.uint64(0x9E3779B97F4A7C15)
            digest ^= digest >> np.uint64(29)
        slot = np.int64(digest & np.uint64(slots - 1))
        while True:
            other = table[slot]
            if other < 0:
                table[slot] = unique
                weight[unique] = net_weight[net]
                unique += 1
                start[unique] = end
                break
            equal = start[other + 1] - start[other] == end - base
            if equal:
                for at in range(end - base):
                    if out[start[other] + at] != out[base + at]:
                        equal = False
                        break
            if equal:
                weight[other] += net_weight[net]
                break
            slot = (slot + 1) & (slots - 1)
    return start[: unique + 1].copy(), out[: start[unique]].copy(), weight[:unique].copy()


@compiled
def _by_first_pin(vertices: int, net_start: Ints, pins: Ids, net_weight: Ints) -> tuple[Ints, Ids, Ints]:
    """Sort the nets of a large hypergraph by their first pin.

    Many nets of one vertex are then adjacent in memory.
    """
    count = len(net_weight)
    if len(pins) <= LOCAL_PINS:
        return net_start, pins, net_weight
    place = np.zeros(vertices + 1, dtype=np.int64)
    for net in range(count):
        place[pins[net_start[net]] + 1] += 1
    for vertex in range(vertices):
        place[vertex + 1] += place[vertex]
    order = np.empty(count, dtype=np.int32)
    for net in range(count):
        first = pins[net_start[net]]
        order[place[first]] = net
        place[first] += 1
    start = np.empty(count + 1, dtype=np.int64)
    out = np.empty(len(pins), dtype=np.int32)
    weight = np.empty(count, dtype=np.int64)
    start[0] = 0
    for number in range(count):
        net = order[number]
        at = start[number]
        for pin in pins[net_start[net] : net_start[net + 1]]:
            out[at] = pin
            at += 1
        start[number + 1] = at
        weight[number] = net_weight[net]
    return start, out, weight


@compiled
def _transpose(vertices: int, net_start: Ints, pins: Ids) -> tuple[Ints, Ids]:
    start = np.zeros(vertices + 1, dtype=np.int64)
    for pin in pins:
        start[pin + 1] += 1
    for vertex in range(vertices):
        start[vertex + 1] += start[vertex]
    nets = np.empty(len(pins), dtype=np.int32)
    place = start[:-1].copy()
    for net in range(len(net_start) - 1):
        for at in range(net_start[net], net_start[net + 1]):
            pin = pins[at]
            nets[place[pin]] = net
            place[pin] += 1
    return start, nets


@compiled
def _costs(net_start: Ints, pins: Ids, net_weight: Ints, part: Ids, k: int) -> tuple[int, int]:
    seen = np.full(k, -1, dtype=np.int64)
    km1 = 0
    cut = 0
    for net in range(len(net_start) - 1):
        touched = 0
        for at in range(net_start[net], net_start[net + 1]):
            block = part[pins[at]]
            if seen[block] != net:
                seen[block] = net
                touched += 1
        km1 += (touched - 1) * net_weight[net]
        if touched > 1:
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
    above = [float(total[:, column].max() / mean[column] - 1) if mean[column] else 0.0 for column in (0, 1)]
    return above[ACCOUNTS], above[LOAD]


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
        mean_up = -(-int(total[column]) // k)
        result[column] = max(int((1 + slack) * total[column] / k), mean_up, heaviest)
    return result
