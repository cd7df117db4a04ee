"""Coarsens a hypergraph: merges closely connected vertices, so that the partitioner can move them together.

A vertex stands for one or more accounts. A *net* (hyperedge) stands for transactions, and its *pins* are the
vertices that it connects. In this file a *cluster* is a group of merged vertices, not a Paxos cluster.

Two vertices are rated by the nets that they share. Each shared net adds its weight, divided by one less than
its number of pins (heavy-edge rating, Karypis and Kumar 1999). Each vertex, in random order, joins the
cluster of its best-rated neighbour.
"""

from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds, compiled, shuffled
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, LOAD, Hypergraph, build
from consensus.redistribution.partitioner.nets import sums

NET_PINS_MAX: Final = 200
"""Nets with more pins than this are ignored: they say little about which vertices belong together."""


class Level(NamedTuple):
    """A coarser hypergraph. ``onto`` maps each vertex of the finer hypergraph to its vertex in ``graph``."""

    graph: Hypergraph
    onto: Ids


@compiled
def merge_vertices(
    graph: Hypergraph, part: Ids, locked: Flags, heaviest: Ints, fewest: int, seeds: Seeds
) -> tuple[Ids, int]:
    """Merge vertices in one pass. Returns the cluster of each vertex, and the number of clusters.

    Args:
        part: the block of each vertex in a partition, or an empty array. If a partition is given, only
            vertices in the same block are merged.
        locked: flags for vertices that must not be merged, or an empty array.
        heaviest: the maximum number of accounts and the maximum load of a cluster.
        fewest: merging stops when only this many clusters are left.
        seeds: the state of the random number generator.
    """
    vertex_count = len(graph.vertex_weight)
    # A cluster is identified by its *root*, the vertex that the others joined.
    root_of = np.arange(vertex_count).astype(np.int32)
    cluster_weight = graph.vertex_weight.copy()  # per root: the number of accounts, and the load
    is_singleton = np.ones(vertex_count, dtype=np.bool_)
    rating_by_root = np.zeros(vertex_count, dtype=np.float64)
    last_rated_net = np.full(vertex_count, -1, dtype=np.int32)
    neighbour_roots = np.empty(vertex_count, dtype=np.int32)
    cluster_count = vertex_count
    for vertex in shuffled(vertex_count, seeds):
        if cluster_count <= fewest:
            break
        if not is_singleton[vertex] or (len(locked) and locked[vertex]):
            continue
        # Rate the clusters that share a net with this vertex.
        neighbour_count = 0
        for net_position in range(graph.vertex_start[vertex], graph.vertex_start[vertex + 1]):
            net = graph.nets[net_position]
            pins_start, pins_end = graph.net_start[net], graph.net_start[net + 1]
            if pins_end - pins_start > NET_PINS_MAX:
                continue
            net_rating = graph.net_weight[net] / (pins_end - pins_start - 1)
            for pin_position in range(pins_start, pins_end):
                root = root_of[graph.pins[pin_position]]
                # Each net counts once, even if the cluster holds several of its pins.
                if root != vertex and last_rated_net[root] != net:
                    last_rated_net[root] = net
                    if rating_by_root[root] == 0.0:
                        neighbour_roots[neighbour_count] = root
                        neighbour_count += 1
                    rating_by_root[root] += net_rating
        # Choose the best cluster that the vertex may join, and clear the ratings for the next vertex.
        best_root, best_score = -1, 0.0
        for index in range(neighbour_count):
            root = neighbour_roots[index]
            # Dividing by the sizes favours merges of small clusters.
            score = rating_by_root[root] / (cluster_weight[root, ACCOUNTS] * cluster_weight[vertex, ACCOUNTS])
            rating_by_root[root] = 0.0
            last_rated_net[root] = -1
            if (
                cluster_weight[vertex, ACCOUNTS] + cluster_weight[root, ACCOUNTS] > heaviest[ACCOUNTS]
                or cluster_weight[vertex, LOAD] + cluster_weight[root, LOAD] > heaviest[LOAD]
            ):
                continue
            if (len(part) and part[root] != part[vertex]) or (len(locked) and locked[root]):
                continue
            # On a tie, the cluster with fewer accounts wins, so that clusters grow evenly.
            if score > best_score or (
                score == best_score and cluster_weight[root, ACCOUNTS] < cluster_weight[best_root, ACCOUNTS]
            ):
                best_root, best_score = root, score
        if best_root >= 0:
            root_of[vertex] = best_root
            cluster_weight[best_root, ACCOUNTS] += cluster_weight[vertex, ACCOUNTS]
            cluster_weight[best_root, LOAD] += cluster_weight[vertex, LOAD]
            is_singleton[best_root] = False
            is_singleton[vertex] = False
            cluster_count -= 1
    # Number the clusters from 0, and replace each root by its number.
    number_of_root = np.full(vertex_count, -1, dtype=np.int32)
    numbered_count = 0
    for vertex in range(vertex_count):
        if root_of[vertex] == vertex:
            number_of_root[vertex] = numbered_count
            numbered_count += 1
    for vertex in range(vertex_count):
        root_of[vertex] = number_of_root[root_of[vertex]]
    return root_of, numbered_count


def contract(graph: Hypergraph, onto: Ids, count: int) -> Hypergraph:
    """Build the coarser hypergraph, which has one vertex for each of the ``count`` clusters.

    ``onto`` holds the cluster of each vertex of ``graph``. Nets inside one cluster are dropped, and equal
    nets are merged.
    """
    return build(graph.net_start, onto[graph.pins], graph.net_weight, sums(onto, graph.vertex_weight, count))
