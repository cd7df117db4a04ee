"""The network shapes for Maelstrom's broadcast workload.

Before the load starts, each node gets a ``topology`` message that suggests which nodes should be neighbours.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

Neighbours = dict[str, list[str]]


def _build_neighbours(nodes: Sequence[str], are_linked: Callable[[int, int], bool]) -> Neighbours:
    """Build the neighbour lists; ``are_linked`` takes two node indexes, the lower one first."""
    indexes = range(len(nodes))
    return {
        nodes[index]: [
            nodes[other_index]
            for other_index in indexes
            if other_index != index and are_linked(*sorted((index, other_index)))
        ]
        for index in indexes
    }


def grid(nodes: Sequence[str]) -> Neighbours:
    """Arrange the nodes in a square grid, row by row."""
    row_length = math.ceil(math.sqrt(len(nodes)))

    def are_linked(low: int, high: int) -> bool:
        is_below = high == low + row_length
        is_next_in_row = high == low + 1 and high % row_length != 0
        return is_below or is_next_in_row

    return _build_neighbours(nodes, are_linked)


def line(nodes: Sequence[str]) -> Neighbours:
    return _build_neighbours(nodes, lambda low, high: high == low + 1)


def total(nodes: Sequence[str]) -> Neighbours:
    return _build_neighbours(nodes, lambda low, high: True)


def tree(branches: int, nodes: Sequence[str]) -> Neighbours:
    """Arrange the nodes level by level, like a heap, in a tree with ``branches`` children per node."""
    return _build_neighbours(nodes, lambda low, high: (high - 1) // branches == low)


TOPOLOGIES: Final[dict[str, Callable[[Sequence[str]], Neighbours]]] = {
    "grid": grid,
    "line": line,
    "total": total,
    "tree": partial(tree, 2),
    "tree2": partial(tree, 2),
    "tree3": partial(tree, 3),
    "tree4": partial(tree, 4),
}
