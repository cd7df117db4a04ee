"""Reads and writes hMETIS files, the exchange format of partitioners: ``.hgr`` and ``.part``.

A ``.hgr`` file holds a hypergraph (see :mod:`consensus.redistribution.partitioner.hgr` for the format). A
``.part`` file holds a partition.
"""

from __future__ import annotations

from pathlib import Path

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hgr import VERTICES_MAX, WEIGHT_MAX, HmetisError, parse, read_rows
from consensus.redistribution.partitioner.hypergraph import LOAD, Hypergraph, build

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
    parsed = parse(path.read_bytes(), str(path))
    ones = np.ones(parsed.vertices, dtype=np.int64)
    net_weight = parsed.net_weight
    return build(
        parsed.net_start,
        parsed.pins,
        np.ones(len(parsed.net_start) - 1, dtype=np.int64) if net_weight is None else net_weight,
        np.column_stack((ones, ones if parsed.vertex_weight is None else parsed.vertex_weight)),
    )


def write(path: Path, graph: Hypergraph) -> None:
    """Write a hypergraph with its net weights, and with its loads unless all are 1."""
    load = graph.vertex_weight[:, LOAD]
    weighted = bool((load != 1).any())
    format_code = 11 if weighted else 1
    lines = [f"{graph.net_count} {graph.vertices} {format_code}"]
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
    overlong_row = np.flatnonzero(np.diff(start) != 1)[:1].tolist()
    if overlong_row or len(lines) > vertices:
        # Report the first row with several numbers, or the first surplus row, whichever is earlier.
        line = lines[min([*overlong_row, vertices])]
        raise HmetisError(f"{path}:{line}: expected one block for each of {vertices} vertices")
    out_of_range = np.flatnonzero(numbers >= k)[:1].tolist()
    if out_of_range:
        at = out_of_range[0]
        raise HmetisError(f"{path}:{lines[at]}: expected a number from 0 to {k - 1}, not '{numbers[at]}'")
    if len(lines) < vertices:
        raise HmetisError(f"{path}: {len(lines)} blocks for {vertices} vertices")
    return numbers.astype(np.int32)


def write_partition(path: Path, part: Ids) -> None:
    """Write a partition: a line per vertex with its block."""
    path.write_text("".join(f"{block}\n" for block in part.tolist()), encoding="ascii")
