"""The hypergraph of a bank's recent traffic: vertices are accounts, and nets (hyperedges) are transactions.

The vertices of a net are its *pins*. The parts of a partition are *blocks*, and stand for clusters. The
hypergraph is stored in compressed sparse row (CSR) form, as NumPy arrays. A vertex has two weights, its
number of accounts and its load (accesses), so that both can be balanced. Equal nets are merged into one with
the sum of their weights.

A partition is an array ``part`` that holds the block of each vertex, from 0 to k - 1. It has two costs
(Çatalyürek and Aykanat 1999):

* ``cut`` is the total weight of the nets that touch more than one block.
* ``km1`` ("k minus 1") counts the weight of a net once for every block that it touches beyond the first. It
  measures the extra work of cross-cluster transactions.
"""

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.nets import sums
from consensus.redistribution.partitioner.traffic import Sample, extra_blocks

UNSORTED_PINS_MAX: Final = 1 << 20
"""Above this many pins, a hypergraph does not fit in the CPU cache, so its nets are sorted for locality."""
ACCOUNTS: Final = 0
LOAD: Final = 1
"""The column of ``vertex_weight`` with each vertex's load. Column ``ACCOUNTS`` has its number of accounts."""


class Hypergraph(NamedTuple):
    """A hypergraph with ``n`` vertices, ``m`` nets and ``p`` pins. Compiled code accepts only a tuple.

    Attributes:
        net_start: shape (m + 1,); the pins of net e are ``pins[net_start[e]:net_start[e + 1]]``.
        pins: shape (p,), the vertices of all nets. A vertex occurs at most once in a net.
        net_weight: shape (m,), the weight of each net, above 0.
        vertex_weight: shape (n, 2), the number of accounts and the load of each vertex, both 0 or more.
        vertex_start: shape (n + 1,); the nets of vertex v are ``nets[vertex_start[v]:vertex_start[v + 1]]``.
        nets: shape (p,), the nets of all vertices.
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


def hypergraph_of(window: Sample, weight: int = 1) -> Hypergraph:
    """Build the hypergraph of ``window``, in which each transaction has the ``weight``."""
    vertex_weight = np.column_stack((np.ones(window.vertices, dtype=np.int64), window.uses() + window.reads))
    return build(window.start, window.accounts, np.full(window.count, weight), vertex_weight)


def build(net_start: Ints, pins: Ids, net_weight: Ints, vertex_weight: Ints) -> Hypergraph:
    """Build a hypergraph: sort pins, drop duplicate pins and nets of one pin, merge equal nets.

    Args:
        net_start: shape (m + 1,), offsets into ``pins``.
        pins: shape (p,), vertices from 0 to n - 1.
        net_weight: shape (m,), the weight of each net.
        vertex_weight: shape (n, 2), the number of accounts and the load of each vertex.

    Raises:
        ValueError: a pin is not a vertex.
    """
    if len(pins) and (int(pins.min()) < 0 or int(pins.max()) >= len(vertex_weight)):
        raise ValueError("a pin is not a vertex of the hypergraph")
    merged_start, merged_pins, merged_weight = merge_nets(
        np.ascontiguousarray(net_start, dtype=np.int64),
        np.ascontiguousarray(pins, dtype=np.int32),
        np.ascontiguousarray(net_weight, dtype=np.int64),
    )
    merged_start, merged_pins, merged_weight = _sort_by_first_pin(
        len(vertex_weight), merged_start, merged_pins, merged_weight
    )
    vertex_start, nets = _transpose(len(vertex_weight), merged_start, merged_pins)
    vertex_weight = np.ascontiguousarray(vertex_weight, dtype=np.int64)
    return Hypergraph(merged_start, merged_pins, merged_weight, vertex_weight, vertex_start, nets)


@compiled
def merge_nets(net_start: Ints, pins: Ids, net_weight: Ints) -> tuple[Ints, Ids, Ints]:
    """Sort and deduplicate the pins of each net, drop nets with fewer than two pins, and merge equal nets.

    Returns the new ``net_start``, ``pins`` and ``net_weight``.
    """
    net_count = len(net_start) - 1
    table_size = 16
    while table_size < 2 * net_count:
        table_size *= 2
    # A hash table of the unique nets, with linear probing.
    table = np.full(table_size, -1, dtype=np.int32)
    merged_start = np.empty(net_count + 1, dtype=np.int64)
    merged_pins = np.empty(len(pins), dtype=np.int32)
    merged_weight = np.empty(net_count, dtype=np.int64)
    unique_count = 0
    merged_start[0] = 0
    for net in range(net_count):
        # Append this net to the output. If it turns out to be a duplicate, the next net overwrites it.
        write_start = merged_start[unique_count]
        write_end = write_start
        read_start, read_end = net_start[net], net_start[net + 1]
        # Large nets are sorted with np.sort, small ones by insertion sort.
        if read_end - read_start > 32:
            sorted_pins = np.sort(pins[read_start:read_end])
            for at in range(len(sorted_pins)):
                if write_end == write_start or merged_pins[write_end - 1] != sorted_pins[at]:
                    merged_pins[write_end] = sorted_pins[at]
                    write_end += 1
        else:
            for at in range(read_start, read_end):
                pin = pins[at]
                insert_at = write_end
                while insert_at > write_start and merged_pins[insert_at - 1] > pin:
                    insert_at -= 1
                if insert_at > write_start and merged_pins[insert_at - 1] == pin:
                    continue
                for shifted_at in range(write_end, insert_at, -1):
                    merged_pins[shifted_at] = merged_pins[shifted_at - 1]
                merged_pins[insert_at] = pin
                write_end += 1
        if write_end - write_start < 2:
            continue
        # Hash the pins, and look for an equal net in the table.
        digest = np.uint64(write_end - write_start)
        for at in range(write_start, write_end):
            digest = (digest ^ np.uint64(merged_pins[at])) * np.uint64(0x9E3779B97F4A7C15)
            digest ^= digest >> np.uint64(29)
        slot = np.int64(digest & np.uint64(table_size - 1))
        while True:
            stored_net = table[slot]
            if stored_net < 0:
                table[slot] = unique_count
                merged_weight[unique_count] = net_weight[net]
                unique_count += 1
                merged_start[unique_count] = write_end
                break
            is_equal = merged_start[stored_net + 1] - merged_start[stored_net] == write_end - write_start
            if is_equal:
                for at in range(write_end - write_start):
                    if merged_pins[merged_start[stored_net] + at] != merged_pins[write_start + at]:
                        is_equal = False
                        break
            if is_equal:
                merged_weight[stored_net] += net_weight[net]
                break
            slot = (slot + 1) & (table_size - 1)
    return (
        merged_start[: unique_count + 1].copy(),
        merged_pins[: merged_start[unique_count]].copy(),
        merged_weight[:unique_count].copy(),
    )


@compiled
def _sort_by_first_pin(vertices: int, net_start: Ints, pins: Ids, net_weight: Ints) -> tuple[Ints, Ids, Ints]:
    """Sort the nets of a large hypergraph by their first pin. A small hypergraph is left as it is.

    After sorting, many of the nets that contain the same vertex are adjacent in memory.
    """
    net_count = len(net_weight)
    if len(pins) <= UNSORTED_PINS_MAX:
        return net_start, pins, net_weight
    # A counting sort.
    next_index = np.zeros(vertices + 1, dtype=np.int64)
    for net in range(net_count):
        next_index[pins[net_start[net]] + 1] += 1
    for vertex in range(vertices):
        next_index[vertex + 1] += next_index[vertex]
    order = np.empty(net_count, dtype=np.int32)
    for net in range(net_count):
        first_pin = pins[net_start[net]]
        order[next_index[first_pin]] = net
        next_index[first_pin] += 1
    sorted_start = np.empty(net_count + 1, dtype=np.int64)
    sorted_pins = np.empty(len(pins), dtype=np.int32)
    sorted_weight = np.empty(net_count, dtype=np.int64)
    sorted_start[0] = 0
    for rank in range(net_count):
        net = order[rank]
        at = sorted_start[rank]
        for pin in pins[net_start[net] : net_start[net + 1]]:
            sorted_pins[at] = pin
            at += 1
        sorted_start[rank + 1] = at
        sorted_weight[rank] = net_weight[net]
    return sorted_start, sorted_pins, sorted_weight


@compiled
def _transpose(vertices: int, net_start: Ints, pins: Ids) -> tuple[Ints, Ids]:
    """Turn the pins of each net into the nets of each vertex: ``vertex_start`` and ``nets``."""
    vertex_start = np.zeros(vertices + 1, dtype=np.int64)
    for pin in pins:
        vertex_start[pin + 1] += 1
    for vertex in range(vertices):
        vertex_start[vertex + 1] += vertex_start[vertex]
    nets = np.empty(len(pins), dtype=np.int32)
    next_index = vertex_start[:-1].copy()
    for net in range(len(net_start) - 1):
        for at in range(net_start[net], net_start[net + 1]):
            pin = pins[at]
            nets[next_index[pin]] = net
            next_index[pin] += 1
    return vertex_start, nets


def costs(graph: Hypergraph, part: Ids) -> tuple[int, int]:
    """Return two measures of how much the nets span the blocks of the partition ``part``.

    The first (*km1*) counts a net's weight once for each block that it touches beyond the first. The second
    is the total weight of the nets that touch more than one block.
    """
    extra = extra_blocks(graph.net_start, part[graph.pins])
    return int(graph.net_weight @ extra), int(graph.net_weight @ (extra > 0))


def block_weights(graph: Hypergraph, part: Ids, k: int) -> Ints:
    """The number of accounts and the load of each block, shape (k, 2)."""
    return sums(part, graph.vertex_weight, k)


def imbalances(graph: Hypergraph, part: Ids, k: int) -> tuple[float, float]:
    """By how much the heaviest block exceeds the mean, in accounts and in load; 0.03 is 3 %."""
    block_weight = block_weights(graph, part, k)
    mean = block_weight.sum(axis=0) / k
    excess = [
        float(block_weight[:, column].max() / mean[column] - 1) if mean[column] else 0.0
        for column in (ACCOUNTS, LOAD)
    ]
    return excess[ACCOUNTS], excess[LOAD]


def limits(graph: Hypergraph, k: int, epsilon: float | None, load_epsilon: float | None = None) -> Ints:
    """The maximum number of accounts and maximum load per block, shape (2,).

    ``epsilon`` is the fraction by which a block may exceed the mean number of accounts, and ``load_epsilon``
    is the same for the load. None means no limit. A limit is never below the rounded-up mean or the weight of
    the heaviest vertex, since no partition could meet a lower limit.
    """
    total = graph.vertex_weight.sum(axis=0)
    limit = np.empty(2, dtype=np.int64)
    for column, slack in ((ACCOUNTS, epsilon), (LOAD, load_epsilon)):
        if slack is None:
            limit[column] = total[column]
            continue
        max_vertex_weight = int(graph.vertex_weight[:, column].max(initial=0))
        mean_rounded_up = -(-int(total[column]) // k)
        limit[column] = max(int((1 + slack) * total[column] / k), mean_rounded_up, max_vertex_weight)
    return limit
