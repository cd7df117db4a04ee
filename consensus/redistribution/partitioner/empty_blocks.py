"""Fills the empty blocks of a partition, as far as that costs nothing.

A limit bounds only the heaviest block, so the search may leave blocks empty. Splitting a block adds to the
cost with every net that has pins in both halves. So a split is free exactly if the halves consist of whole
*pieces*: sets of a block's vertices that no net connects with its other vertices.
"""

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.hypergraph import LOAD, Hypergraph, block_weights


def empty_blocks(part: Ids, k: int) -> list[int]:
    return [block for block, size in enumerate(np.bincount(part, minlength=k)) if not size]


def filled(graph: Hypergraph, part: Ids, k: int) -> Ids:
    """Return ``part`` with its empty blocks filled, as far as that adds no cost.

    For each empty block, it splits the heaviest block whose vertices form several unconnected sets.
    """
    if not (empty := empty_blocks(part, k)):
        return part
    part = part.copy()
    piece = _pieces(graph.net_start, graph.pins, part, k)
    pieces = np.unique(piece)
    piece_load = np.bincount(piece, weights=graph.vertex_weight[:, LOAD])
    for block in empty:
        can_split = np.bincount(part[pieces], minlength=k) > 1
        if not can_split.any():
            break
        source = np.argmax(np.where(can_split, block_weights(graph, part, k)[:, LOAD], -1))
        own = pieces[part[pieces] == source]
        heaviest_first = own[np.argsort(-piece_load[own], kind="stable")]
        part[np.isin(piece, heaviest_first[1::2])] = block
    return part


@compiled
def _pieces(net_start: Ints, pins: Ids, part: Ids, k: int) -> Ints:
    """For each vertex, the lowest vertex that nets connect it to within its block, directly or indirectly.

    That vertex identifies the connected component (*piece*). The method is union-find.
    """
    parent = np.arange(len(part))
    last_net_by_block = np.full(k, -1, dtype=np.int64)
    root_by_block = np.zeros(k, dtype=np.int64)
    for net in range(len(net_start) - 1):
        for at in range(net_start[net], net_start[net + 1]):
            root, block = np.int64(pins[at]), part[pins[at]]
            while parent[root] != root:
                parent[root] = parent[parent[root]]
                root = parent[root]
            other = root_by_block[block] if last_net_by_block[block] == net else root
            parent[max(root, other)] = root_by_block[block] = min(root, other)
            last_net_by_block[block] = net
    for vertex in range(len(part)):
        parent[vertex] = parent[parent[vertex]]
    return parent
