"""Coarsens a hypergraph: merges vertices that share heavy nets, so that refinement can move them together.

In this file a *cluster* is a group of merged vertices, not a Paxos cluster. Neighbours u and v are rated by
the sum of w(e) / (|e| - 1) over the nets e that they share (heavy-edge rating, Karypis and Kumar 1999). Each
vertex, in random order, joins the cluster of its best-rated neighbour.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds, compiled, shuffled
from consensus.redistribution.partitioner.gains import Rows
from consensus.redistribution.partitioner.hypergraph import Hypergraph, build

NET_MAX: Final = 200
"""Larger nets are ignored: they say little about which vertices belong together."""


class Level(NamedTuple):
    """A coarser hypergraph. ``onto`` maps each vertex of the next finer one to its vertex here."""

    graph: Hypergraph
    onto: Ids


@compiled
def cluster(
    graph: Rows, part: Ids, locked: Flags, heaviest: Ints, fewest: int, seeds: Seeds
) -> tuple[Ids, int]:
    """Merge vertices in one pass. Returns the cluster of each vertex, and the number of clusters.

    Args:
        part: a partition, or an empty array. With a partition, only vertices in the same block are merged.
        locked: flags for vertices that must not be merged, or an empty array.
        heaviest: the maximum number of accounts and the maximum load of a cluster.
        fewest: merging stops when only this many clusters are left.
    """
    vertices = len(graph.vertex_weight)
    # A cluster is identified by its *root*, the vertex that the others joined.
    root_of = np.arange(vertices).astype(np.int32)
    weight = graph.vertex_weight.copy()  # per root: column 0 counts accounts, column 1 is the load
    is_singleton = np.ones(vertices, dtype=np.bool_)
    rating = np.zeros(vertices, dtype=np.float64)
    last_rating_net = np.full(vertices, -1, dtype=np.int32)
    neighbours = np.empty(vertices, dtype=np.int32)
    clusters = vertices
    for vertex in shuffled(vertices, seeds):
        if clusters <= fewest:
            break
        if not is_singleton[vertex] or (len(locked) and locked[vertex]):
            continue
        neighbour_count = 0
        for place in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
            net = graph.nets[place]
            first, last = graph.net_start[net], graph.net_start[net + 1]
            if last - first > NET_MAX:
                continue
            share = graph.net_weight[net] / (last - first - 1)
            for at in range(first, last):
                root = root_of[graph.pins[at]]
                # Each net counts once, even if the cluster holds several of its pins.
                if root != vertex and last_rating_net[root] != net:
                    last_rating_net[root] = net
                    if rating[root] == 0.0:
                        neighbours[neighbour_count] = root
                        neighbour_count += 1
                    rating[root] += share
        best, best_score = -1, 0.0
        for at in range(neighbour_count):
            root = neighbours[at]
            # Dividing by the sizes favours merges of small clusters.
            score = rating[root] / (weight[root, 0] * weight[vertex, 0])
            rating[root] = 0.0
            last_rating_net[root] = -1
            if (
                weight[vertex, 0] + weight[root, 0] > heaviest[0]
                or weight[vertex, 1] + weight[root, 1] > heaviest[1]
            ):
                continue
            if (len(part) and part[root] != part[vertex]) or (len(locked) and locked[root]):
                continue
            # Of two equal scores the lighter cluster wins, so that clusters grow evenly.
            if score > best_score or (score == best_score and weight[root, 0] < weight[best, 0]):
                best, best_score = root, score
        if best >= 0:
            root_of[vertex] = best
            weight[best, 0] += weight[vertex, 0]
            weight[best, 1] += weight[vertex, 1]
            is_singleton[best] = False
            is_singleton[vertex] = False
            clusters -= 1
    # Number the clusters from 0, and replace each root by its number.
    number_of_root = np.full(vertices, -1, dtype=np.int32)
    count = 0
    for vertex in range(vertices):
        if root_of[vertex] == vertex:
            number_of_root[vertex] = count
            count += 1
    for vertex in range(vertices):
        root_of[vertex] = number_of_root[root_of[vertex]]
    return root_of, count


def contract(graph: Hypergraph, onto: Ids, count: int) -> Hypergraph:
    """Build the hypergraph whose vertices are the ``count`` clusters that ``onto`` assigns.

    Nets inside one cluster are dropped, and equal nets are merged.
    """
    weight = np.zeros((count, 2), dtype=np.int64)
    for column in (0, 1):
        np.add.at(weight[:, column], onto, graph.vertex_weight[:, column])
    return build(graph.net_start, onto[graph.pins], graph.net_weight, weight)


@compiled
def summed(values: Ints, onto: Ids, count: int) -> Ints:
    """Rows of ``values``, shape (n, k), summed over each cluster."""
    result = np.zeros((count, values.shape[1]), dtype=np.int64)
    for vertex in range(len(onto)):
        for column in range(values.shape[1]):
            result[onto[vertex], column] += values[vertex, column]
    return result
