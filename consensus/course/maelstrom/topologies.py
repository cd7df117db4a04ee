"""The neighbours that ``topology`` messages suggest to the nodes of a broadcast."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

Neighbours = dict[str, list[str]]


def _linked(nodes: Sequence[str], are_linked: Callable[[int, int], bool]) -> Neighbours:
    """Build the neighbour lists; ``are_linked`` takes two node indexes, the lower one first."""
    indexes = range(len(nodes))
    return {
        nodes[one]: [nodes[other] for other in indexes if other != one and are_linked(*sorted((one, other)))]
        for one in indexes
    }


def grid(nodes: Sequence[str]) -> Neighbours:
    """Arrange the nodes in a square grid, row by row."""
    side = math.ceil(math.sqrt(len(nodes)))
    return _linked(nodes, lambda low, high: high == low + side or (high == low + 1 and high % side != 0))


def line(nodes: Sequence[str]) -> Neighbours:
    return _linked(nodes, lambda low, high: high == low + 1)


def total(nodes: Sequence[str]) -> Neighbours:
    """Link every node to every other."""
    return _linked(nodes, lambda low, high: True)


def tree(branches: int, nodes: Sequence[str]) -> Neighbours:
    """Link each node to its parent in a tree that is numbered level by level, like a heap."""
    return _linked(nodes, lambda low, high: (high - 1) // branches == low)


TOPOLOGIES: Final[dict[str, Callable[[Sequence[str]], Neighbours]]] = {
    "grid": grid,
    "line": line,
    "total": total,
    "tree": partial(tree, 2),
    "tree2": partial(tree, 2),
    "tree3": partial(tree, 3),
    "tree4": partial(tree, 4),
}
