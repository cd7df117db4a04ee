"""Reads and writes hMETIS files, the exchange format of partitioners: ``.hgr`` and ``.part``.

A ``.hgr`` file holds a hypergraph (see :mod:`consensus.redistribution.partitioner.hgr` for the format). Its
hyperedges are called *nets*, and the vertices of a net are its *pins*. A ``.part`` file holds a partition,
which assigns each vertex to one of k *blocks*.
"""

from pathlib import Path

import numpy as np

from consensus.files import read_start
from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hgr import (
    TEXT_BYTES_MAX,
    parse,
    parse_partition,
)
from consensus.redistribution.partitioner.hypergraph import LOAD, Hypergraph, build


def read(path: Path) -> Hypergraph:
    """Read a hypergraph.

    A vertex of a :class:`Hypergraph` has two weights: its number of accounts and its load. Each vertex in the
    file counts as one account, and its weight in the file becomes its load. Equal nets are merged, and nets
    with only one vertex are dropped. Neither step changes the cost of any partition.

    Raises:
        HmetisError: the file is not in the format.
        OSError: the file cannot be read.
    """
    parsed = parse(read_start(path, TEXT_BYTES_MAX), str(path))
    account_counts = np.ones(parsed.vertices, dtype=np.int64)
    loads = np.ones_like(account_counts) if parsed.vertex_weight is None else parsed.vertex_weight
    net_count = len(parsed.net_start) - 1
    net_weight = np.ones(net_count, dtype=np.int64) if parsed.net_weight is None else parsed.net_weight
    return build(parsed.net_start, parsed.pins, net_weight, np.column_stack((account_counts, loads)))


def write(path: Path, graph: Hypergraph) -> None:
    """Write a hypergraph with its net weights. The loads are written as vertex weights, unless all are 1."""
    load = graph.vertex_weight[:, LOAD]
    has_vertex_weights = bool((load != 1).any())
    # In hMETIS, format 1 has net weights only, and format 11 also has vertex weights.
    format_code = 11 if has_vertex_weights else 1
    lines = [f"{graph.net_count} {graph.vertices} {format_code}"]
    for net in range(graph.net_count):
        pins = graph.pins[graph.net_start[net] : graph.net_start[net + 1]]
        # The file numbers vertices from 1.
        lines.append(" ".join([str(graph.net_weight[net]), *(str(pin + 1) for pin in pins)]))
    if has_vertex_weights:
        lines += [str(weight) for weight in load]
    path.write_text("\n".join(lines) + "\n", encoding="ascii")


def read_partition(path: Path, vertices: int, k: int) -> Ids:
    """Read a partition: a line per vertex with its block, from 0 to ``k`` - 1.

    Raises:
        HmetisError: the number of lines is wrong, or a line is not a block.
    """
    return parse_partition(read_start(path, TEXT_BYTES_MAX), str(path), vertices, k)


def write_partition(path: Path, part: Ids) -> None:
    """Write a partition: a line per vertex with its block."""
    path.write_text("".join(f"{block}\n" for block in part.tolist()), encoding="ascii")
