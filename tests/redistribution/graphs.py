"""Builds hypergraphs for tests, and has simple reference implementations to check the compiled code against.

A *net* is a hyperedge, and its *pins* are the vertices that it connects. A partition (``part``) assigns each
vertex to one of ``k`` *blocks*.
"""

import itertools

import numpy as np
from hypothesis import strategies as st

from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hypergraph import Hypergraph, build

type Net = tuple[int, tuple[int, ...]]
"""A net's weight and pins."""


def graph_of(vertices: int, nets: list[Net], load: list[int] | None = None) -> Hypergraph:
    net_start = np.cumsum([0, *(len(pins) for _weight, pins in nets)])
    pins = [pin for _weight, net_pins in nets for pin in net_pins]
    net_weights = [weight for weight, _pins in nets]
    vertex_weight = np.column_stack((np.ones(vertices), load or np.ones(vertices))).astype(np.int64)
    return build(
        net_start, np.array(pins, dtype=np.int32), np.array(net_weights, dtype=np.int64), vertex_weight
    )


def reference_costs(nets: list[Net], part: Ids) -> tuple[int, int]:
    """Compute the costs (km1, cut) directly from their definitions.

    A net adds its weight to km1 for each block that it spans beyond the first. It adds its weight to the cut
    once if it spans several blocks.
    """
    spans = [(weight, len({int(part[pin]) for pin in pins})) for weight, pins in nets if pins]
    km1 = sum(weight * (block_count - 1) for weight, block_count in spans)
    cut = sum(weight for weight, block_count in spans if block_count > 1)
    return km1, cut


def least_km1(vertices: int, nets: list[Net], k: int, limit: tuple[int, int], load: list[int]) -> int | None:
    """Find the lowest km1 by trying all partitions. Returns None if no partition is within ``limit``.

    ``limit`` is the maximum number of vertices and the maximum load of a block.
    """
    size_max, load_max = limit
    lowest_km1 = None
    for blocks in itertools.product(range(k), repeat=vertices):
        part = np.array(blocks)
        is_within_limit = all(
            (part == block).sum() <= size_max
            and sum(load[vertex] for vertex in range(vertices) if blocks[vertex] == block) <= load_max
            for block in range(k)
        )
        if is_within_limit:
            km1 = reference_costs(nets, part)[0]
            lowest_km1 = km1 if lowest_km1 is None else min(lowest_km1, km1)
    return lowest_km1


def communities(groups: int, size: int, inside: int, across: int, seed: int) -> tuple[int, list[Net]]:
    """Generate ``groups`` communities of ``size`` vertices each. Returns the vertex count and the nets.

    Each net connects two random vertices. There are ``inside`` nets within each community, and ``across``
    nets between vertices drawn from the whole graph.
    """
    rng = np.random.default_rng(seed)
    shuffled_vertices = rng.permutation(groups * size)
    nets: list[Net] = []
    for group in range(groups):
        members = shuffled_vertices[group * size : (group + 1) * size]
        for _ in range(inside):
            a, b = rng.choice(members, 2, replace=False)
            nets.append((1, (int(a), int(b))))
    for _ in range(across):
        a, b = rng.choice(groups * size, 2, replace=False)
        nets.append((1, (int(a), int(b))))
    return groups * size, nets


@st.composite
def small_cases(
    draw: st.DrawFn, vertices_max: int = 14, k_max: int = 4
) -> tuple[int, list[Net], list[int], int]:
    """Draw a small partitioning problem: (vertex count, nets, vertex loads, k).

    A net may duplicate another net, be empty, have a single pin, or list a pin twice.
    """
    vertices = draw(st.integers(4, vertices_max))
    pin = st.integers(0, vertices - 1)
    net = st.tuples(st.integers(1, 3000), st.lists(pin, max_size=5).map(tuple))
    nets = draw(st.lists(net, min_size=1, max_size=25))
    loads = draw(st.lists(st.integers(0, 50), min_size=vertices, max_size=vertices))
    return vertices, nets, loads, draw(st.integers(2, min(k_max, vertices)))
