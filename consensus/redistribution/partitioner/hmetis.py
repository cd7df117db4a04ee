"""Reads and writes hMETIS files, the exchange format of partitioners: ``.hgr`` and ``.part``.

A ``.hgr`` file holds a hypergraph (see :mod:`consensus.redistribution.partitioner.hgr` for the format). A
``.part`` file holds a partition.
"""

from __future__ import annotations

from pathlib import Path

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hgr import VERTICES_MAX, WEIGHT_MAX, HmetisError, parse, read_rows
from consensus.redistribution.partitioner.hypergraph import Hypergraph, build

__all__ = [
    "VERTICES_MAX", "WEIGHT_MAX", "HmetisError", "read", "read_partition", "write", "write_partition",
]  # fmt: skip


def read(path: Path) -> Hypergraph:
    """Read a hypergraph; each vertex counts as one account, and its weight becomes its load.

    Equal nets are merged and nets of one vertex dropped, neither of which changes a cost.

    Raises:
        HmetisError: the file is not in the format.
        OSError: the file cannot be read.
    """
    text = parse(path.read_bytes(), str(path))
    ones = np.ones(text.vertices, dtype=np.int64)
    weight = text.net_weight
    return build(
        text.net_start,
        text.pins,
        np.ones(len(text.net_start) - 1, dtype=np.int64) if weight is None else weight,
        np.column_stack((ones, ones if text.vertex_weight is None else text.vertex_weight)),
    )


def write(path: Path, graph: Hypergraph) -> None:
    """Write a hypergraph with its net weights, and with its loads unless all are 1."""
    load = graph.vertex_weight[:, 1]
    weighted = bool((load != 1).any())
    lines = [f"{graph.net_count} {graph.vertices} {11 if weighted else 1}"]
    for net in range(graph.net_count):
        pins = graph.pins[graph.net_start[net] : graph.net_start[net + 1]]
        lines.append(" ".join([str(graph.net_weight[net]), *(str(pin + 1) for pin in pins)]))
    if weighted:
        lines += [str(weight) for weight in load]
    path.write_text("\n".join(lines) + "\n", encoding="ascii")


def read_partition(path: Path, vertices: int, k: int) -> Ids:
    """Read a partition: a line per vertex with its block, from 0 to ``k`` - 1.

    Raises:
        HmetisError: the number of lines is wrong, or a line is not a block.
    """
    numbers, start, lines = read_rows(path.read_bytes(), str(path))
    long = np.flatnonzero(np.diff(start) != 1)[:1].tolist()
    if long or len(lines) > vertices:
        line = lines[min([*long, vertices])]
        raise HmetisError(f"{path}:{line}: expected one block for each of {vertices} vertices")
    wrong = np.flatnonzero(numbers >= k)[:1].tolist()
    if wrong:
        at = wrong[0]
        raise HmetisError(f"{path}:{lines[at]}: expected a number from 0 to {k - 1}, not '{numbers[at]}'")
    if len(lines) < vertices:
        raise HmetisError(f"{path}: {len(lines)} blocks for {vertices} vertices")
    return numbers.astype(np.int32)


def write_partition(path: Path, part: Ids) -> None:
    """Write a partition: a line per vertex with its block."""
    path.write_text("".join(f"{block}\n" for block in part.tolist()), encoding="ascii")
