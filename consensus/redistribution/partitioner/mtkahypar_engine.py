"""Runs the hypergraph partitioner Mt-KaHyPar, so that it can be compared with the project's partitioner.

Mt-KaHyPar (Gottesbüren, Heuer, Maas, Sanders and Schlag 2024) is not a dependency of the project. Install it
with ``pip install mtkahypar``.
"""

import sys
from pathlib import Path

import numpy as np

from consensus.redistribution.partitioner import hmetis
from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hypergraph import LOAD, Hypergraph


class EngineMissingError(RuntimeError):
    """Mt-KaHyPar is not installed."""


def partition(graph: Hypergraph, k: int, epsilon: float, seed: int) -> Ids:
    """Split the vertices into ``k`` blocks, and return the block of each vertex.

    Mt-KaHyPar runs its default preset on one thread. It minimizes *km1*: each net (hyperedge) costs its
    weight for every block that it touches beyond the first. The load of a block may exceed the mean by the
    fraction ``epsilon``.

    Raises:
        EngineMissingError: Mt-KaHyPar is not installed.
    """
    try:
        import mtkahypar
    except ImportError as error:
        raise EngineMissingError("mtkahypar is not installed: pip install mtkahypar") from error
    library = mtkahypar.initialize(1)
    context = library.context_from_preset(mtkahypar.PresetType.DEFAULT)
    context.set_partitioning_parameters(k, epsilon, mtkahypar.Objective.KM1)
    context.logging = False
    mtkahypar.set_seed(seed)
    nets = [
        graph.pins[graph.net_start[net] : graph.net_start[net + 1]].tolist() for net in range(graph.net_count)
    ]
    loads = graph.vertex_weight[:, LOAD].tolist()
    library_graph = library.create_hypergraph(
        context, graph.vertices, graph.net_count, nets, loads, graph.net_weight.tolist()
    )
    partitioned_graph = library_graph.partition(context)
    return np.array([partitioned_graph.block_id(vertex) for vertex in range(graph.vertices)], dtype=np.int32)


def _main(arguments: list[str]) -> None:
    """Run as a program, with the arguments FILE.hgr K EPSILON SEED OUTPUT.

    As a separate program, it can use another Python interpreter, in which Mt-KaHyPar is installed.
    """
    input_path, k, epsilon, seed, output_path = arguments
    part = partition(hmetis.read(Path(input_path)), int(k), float(epsilon), int(seed))
    hmetis.write_partition(Path(output_path), part)


if __name__ == "__main__":
    _main(sys.argv[1:])
