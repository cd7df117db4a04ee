"""Partition a hypergraph (hMETIS format) with the partitioner that places accounts."""

import argparse
import json
import sys
import time
from pathlib import Path
from typing import Any, Final

from consensus.cli.common.command import EXIT_FAILED, EXIT_USAGE, UsageError, print_json, require_writable
from consensus.redistribution.partitioner import K_MAX, hmetis, mtkahypar_engine
from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.empty_blocks import empty_blocks, filled
from consensus.redistribution.partitioner.hgr import HmetisError
from consensus.redistribution.partitioner.hypergraph import (
    Hypergraph,
    block_weights,
    costs,
    imbalances,
    limits,
)
from consensus.redistribution.partitioner.portfolio import partition, rounds
from consensus.wording import numbered

EPSILON: Final = 0.03
ENGINES: Final = ("portfolio", "mtkahypar")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE.hgr", help="an hMETIS hypergraph or a METIS graph")
    parser.add_argument("--k", type=int, required=True, help=f"blocks, 2 to {K_MAX}")
    parser.add_argument("--epsilon", type=float, default=EPSILON, help="allowed imbalance (0.03)")
    parser.add_argument("--seed", type=int, default=0, help="the same seed gives the same partition (0)")
    parser.add_argument("--from", type=Path, dest="start", metavar="FILE.part", help="initial partition")
    parser.add_argument("--output", type=Path, metavar="FILE", help="write each vertex's block to FILE")
    parser.add_argument("--engine", choices=ENGINES, default="portfolio", help="the partitioner (portfolio)")
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument("--progress", action="store_true", help="print the progress as JSON lines on stderr")


def main(options: dict[str, Any]) -> int:
    """Partition the file. The exit status is 1 if the result exceeds the allowed imbalance."""
    if not 0 <= options["epsilon"] <= 10:
        return _usage_error(f"--epsilon: must be 0 to 10, not {options['epsilon']:g}")
    if not 0 <= options["seed"] < 2**31:
        return _usage_error(f"--seed: must be 0 to {2**31 - 1}, not {options['seed']}")
    k = options["k"]
    if not 2 <= k <= K_MAX:
        return _usage_error(f"--k: must be 2 to {K_MAX}, not {k}")
    try:
        require_writable("--output", options["output"], options["file"])
        graph = hmetis.read(options["file"])
        if graph.vertices < k:
            return _usage_error(f"--k: {graph.vertices} vertices cannot fill {k} blocks")
        initial_blocks = None
        if options["start"] is not None:
            initial_blocks = hmetis.read_partition(options["start"], graph.vertices, k)
        started_at = time.perf_counter()
        block_by_vertex = filled(graph, _partition(graph, options, initial_blocks), k)
        seconds = time.perf_counter() - started_at
        if options["output"] is not None:
            hmetis.write_partition(options["output"], block_by_vertex)
    except (HmetisError, UsageError) as error:
        return _usage_error(str(error))
    except OSError as error:
        return _usage_error(f"{error.filename}: {error.strerror}")
    except mtkahypar_engine.EngineMissingError as error:
        sys.stderr.write(f"partition: {error}\n")
        return EXIT_FAILED
    return _print_result(graph, block_by_vertex, options, seconds)


def _partition(graph: Hypergraph, options: dict[str, Any], initial_blocks: Ids | None) -> Ids:
    k, epsilon, seed = options["k"], options["epsilon"], options["seed"]
    if options["engine"] == "mtkahypar":
        for flag, is_given in (
            ("--from", initial_blocks is not None),
            ("--progress", options.get("progress")),
        ):
            if is_given:
                sys.stderr.write(f"partition: {flag} has no effect with --engine mtkahypar\n")
        return mtkahypar_engine.partition(graph, k, epsilon, seed)
    # Balance only the load, which is the vertex weight from the file. The vertex count has no limit.
    limit = limits(graph, k, epsilon=None, load_epsilon=epsilon)
    progress = _Progress(graph, initial_blocks is not None) if options.get("progress") else None
    return partition(graph, k, limit, seed, current=initial_blocks, observer=progress).part


class _Progress:
    def __init__(self, graph: Hypergraph, has_initial_partition: bool) -> None:
        fresh_searches, v_cycles = rounds(graph)  # a V-cycle is a search that improves an earlier result
        # Improving the initial partition counts as one more search.
        self._search_count = fresh_searches + v_cycles + has_initial_partition
        self._searches_done = 0
        self._best_km1 = 0
        self._print()

    def __call__(self, event: dict[str, Any]) -> None:
        # ``k`` is the kind of the event. Each search reports its result in one ``hg.quality`` event.
        if event["k"] == "hg.quality" and not event["final"]:
            self._best_km1 = min(event["km1"], self._best_km1) if self._searches_done else event["km1"]
            self._searches_done += 1
            self._print()

    def _print(self) -> None:
        progress = {
            "done": self._searches_done,
            "of": self._search_count,
            "km1": self._best_km1 if self._searches_done else None,
        }
        sys.stderr.write(json.dumps({"progress": progress}) + "\n")
        sys.stderr.flush()


def _print_result(graph: Hypergraph, block_by_vertex: Ids, options: dict[str, Any], seconds: float) -> int:
    k = options["k"]
    km1, cut = costs(graph, block_by_vertex)
    # Each vertex has two weights: a count of 1, and its weight from the file. Only the second is balanced.
    _, imbalance = imbalances(graph, block_by_vertex, k)
    vertex_counts, sizes = block_weights(graph, block_by_vertex, k).T.tolist()
    document = {
        "cut": cut, "km1": km1, "imbalance": round(imbalance, 6), "seconds": round(seconds, 3),
        "sizes": sizes, "k": k, "epsilon": options["epsilon"], "seed": options["seed"],
        "engine": options["engine"], "vertices": vertex_counts,
    }  # fmt: skip
    if options["json"]:
        print_json(document)
    else:
        for name in ("cut", "km1", "imbalance", "seconds", "sizes"):
            sys.stdout.write(f"{name:<10}{document[name]}\n")
    if empty := empty_blocks(block_by_vertex, k):
        sys.stderr.write(
            f"partition: {numbered('block', empty)} left empty, since splitting another would raise km1\n"
        )
    _, size_limit = limits(graph, k, epsilon=None, load_epsilon=options["epsilon"])
    if max(sizes) > size_limit:
        sys.stderr.write(f"partition: the imbalance {imbalance:.4f} is above {options['epsilon']:g}\n")
        return EXIT_FAILED
    return 0


def _usage_error(text: str) -> int:
    sys.stderr.write(f"partition: {text}\n")
    return EXIT_USAGE
