"""``make bench-partition``: measures the quality and speed of the partitioner and of redistribution plans.

Quality is measured as km1, the connectivity metric: a transaction that spans k clusters costs k − 1. Results
are compared with Mt-KaHyPar if it is installed, either for this interpreter or for the one in
``MTKAHYPAR_PYTHON``. The exit status is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import importlib.util
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np

from consensus.benchmark.communities import Traffic
from consensus.cli.command import UsageError
from consensus.cli.harness import Figure, Group, Report, run_program
from consensus.redistribution.partitioner import hmetis
from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hypergraph import Hypergraph, costs, imbalances, limits
from consensus.redistribution.partitioner.planner import Options, Plan, plan
from consensus.redistribution.partitioner.planning import warm
from consensus.redistribution.partitioner.portfolio import partition
from consensus.redistribution.partitioner.window import Window, cross_shard_pct, hypergraph, window

ROOT: Final = Path(__file__).parents[2]
NETLIST_RUNS: Final = 8
NETLIST_EPSILON: Final = 0.04
"""The imbalance allowed for a netlist (a circuit's hypergraph). Published best 2-way cuts use this value."""
ACCOUNTS: Final = 9_000
TRANSFERS: Final = 50_000
EPSILON: Final = 0.03
"""The imbalance allowed for the bank's workloads."""
SEEDS: Final = 3
ENGINE_TIMEOUT_S: Final = 600
RSS_UNIT_BYTES: Final = 1 if sys.platform == "darwin" else 1_024
"""Unit of ``ru_maxrss``."""


def draw(traffic: Traffic, count: int) -> Window:
    """Generate ``count`` transactions, as the window of recent traffic that the planner works from."""
    drawn = traffic.transfers(count)
    return window(traffic.accounts, drawn.start, drawn.accounts)


def ranges(accounts: int, k: int) -> Ids:
    """The initial placement of a bank: equal ranges of accounts."""
    return (np.arange(accounts, dtype=np.int64) * k // accounts).astype(np.int32)


def placement_after(current: Ids, new_plan: Plan) -> Ids:
    """The placement after a plan."""
    placement = current.copy()
    for move in new_plan.moves:
        placement[move.account] = move.target
    return placement


def mtkahypar_km1(graph: Hypergraph, k: int, epsilon: float, *, by_load: bool) -> list[int] | None:
    """km1 of Mt-KaHyPar's default preset for each seed; None if it is missing."""
    python = os.environ.get("MTKAHYPAR_PYTHON", "")
    if not python:
        if importlib.util.find_spec("mtkahypar") is None:
            return None
        python = sys.executable
    weights = graph.vertex_weight.copy()
    if not by_load:
        weights[:, 1] = weights[:, 0]  # the file holds only the load (column 1), so copy the count there
    weighted = Hypergraph(
        graph.net_start, graph.pins, graph.net_weight, weights, graph.vertex_start, graph.nets
    )
    results = []
    with tempfile.TemporaryDirectory() as folder:
        source, output = Path(folder) / "a.hgr", Path(folder) / "a.part"
        hmetis.write(source, weighted)
        for seed in range(SEEDS):
            arguments = [str(source), str(k), str(epsilon), str(seed), str(output)]
            subprocess.run(
                [python, "-m", "consensus.redistribution.partitioner.mtkahypar_engine", *arguments],
                check=True, cwd=ROOT, stdout=subprocess.DEVNULL, timeout=ENGINE_TIMEOUT_S,
            )  # fmt: skip
            km1, _ = costs(graph, hmetis.read_partition(output, graph.vertices, k), k)
            results.append(km1)
    return results


def own_km1(graph: Hypergraph, k: int, epsilon: float, *, by_load: bool, start: Ids | None) -> list[int]:
    """km1 of this project's partitioner for each seed.

    Raises:
        RuntimeError: a result exceeds the imbalance limit.
    """
    limit = limits(graph, k, None, load_epsilon=epsilon) if by_load else limits(graph, k, epsilon)
    results = []
    for seed in range(SEEDS):
        result = partition(graph, k, limit, seed, current=start)
        if result.overload > 0:
            raise RuntimeError(f"k {k}, seed {seed}: imbalance {imbalances(graph, result.part, k)}")
        results.append(result.km1)
    return results


def comparison_figure(name: str, mine: list[int], theirs: list[int] | None, target: float) -> Figure:
    """A figure for the mean of ``mine`` relative to the mean of Mt-KaHyPar's results, ``theirs``.

    If Mt-KaHyPar is not installed (``theirs`` is None), the figure is the plain mean.
    """
    if theirs is None:
        return Figure(f"{name} (mtkahypar is missing)", float(np.mean(mine)))
    details = {"mean": float(np.mean(mine)), "mtkahypar": float(np.mean(theirs))}
    return Figure(f"{name} over mtkahypar", details["mean"] / details["mtkahypar"], target, details=details)


def quality() -> Iterator[Figure]:
    """Compare km1 with Mt-KaHyPar's on bank workloads."""
    ratios = []
    for kind in ("planted", "planted-zipf", "lfr", "multi"):
        graph = hypergraph(draw(Traffic(kind, ACCOUNTS, seed=1), TRANSFERS))
        for k in (2, 3, 4, 8):
            theirs = mtkahypar_km1(graph, k, EPSILON, by_load=False)
            mine = own_km1(graph, k, EPSILON, by_load=False, start=ranges(ACCOUNTS, k))
            yield comparison_figure(f"km1 {kind} k={k}", mine, theirs, target=1.06)
            if theirs is not None:
                ratios.append(float(np.mean(mine) / np.mean(theirs)))
    if ratios:
        yield Figure("km1 over mtkahypar, geometric mean", float(np.exp(np.mean(np.log(ratios)))), target=1.0)


def netlist(path: Path, best: int | None) -> Iterator[Figure]:
    """Bisect a hypergraph in hMETIS format; ``best`` is its best known cut."""
    graph = hmetis.read(path)
    limit = limits(graph, 2, NETLIST_EPSILON)
    cuts = [partition(graph, 2, limit, seed).cut for seed in range(NETLIST_RUNS)]
    yield Figure(f"{path.name} 2-way cut, best of {NETLIST_RUNS}", float(min(cuts)))
    if best:
        yield Figure(f"{path.name} the same over the best known", min(cuts) / best, target=1.04)
    theirs = mtkahypar_km1(graph, 2, NETLIST_EPSILON, by_load=False)
    yield comparison_figure(f"{path.name} 2-way cut, mean", cuts, theirs, target=1.05)


def hubs() -> Iterator[Figure]:
    """Compare km1 on Zipf traffic, with balanced load."""
    for k in (2, 3, 4, 8):
        graph = hypergraph(draw(Traffic("zipf", ACCOUNTS, seed=1), TRANSFERS))
        theirs = mtkahypar_km1(graph, k, EPSILON, by_load=True)
        mine = own_km1(graph, k, EPSILON, by_load=True, start=ranges(ACCOUNTS, k))
        yield comparison_figure(f"km1 hub graph k={k}, load balanced", mine, theirs, target=1.02)


def plans() -> Iterator[Figure]:
    """Compare the predicted and observed effects of plans; check that a useless plan moves nothing."""
    current = ranges(ACCOUNTS, 3)
    for kind, target in (("planted", 7.1), ("lfr", 11.6)):
        traffic = Traffic(kind, ACCOUNTS, seed=1)
        new_plan = plan(draw(traffic, TRANSFERS), current, Options(3))
        observed_pct = cross_shard_pct(draw(traffic, TRANSFERS), placement_after(current, new_plan))
        yield Figure(f"{kind} 50k: % across before", new_plan.before.cross_shard_pct)
        yield Figure(f"{kind} 50k: % across on the next 50k", observed_pct, target)
        yield Figure(
            f"{kind} 50k: points from the prediction",
            abs(observed_pct - new_plan.predicted.cross_shard_pct),
            target=1.0,
        )
        worst = max(new_plan.predicted.load_imbalance_pct, new_plan.predicted.account_imbalance_pct)
        yield Figure(f"{kind} 50k: worse imbalance, %", worst, target=3.0)
    for kind, count in (("uniform", TRANSFERS), ("planted", 5_000)):
        new_plan = plan(draw(Traffic(kind, ACCOUNTS, seed=1), count), current, Options(3))
        yield Figure(f"{kind} {count}: moves ({new_plan.status})", float(len(new_plan.moves)), target=0)


def drift() -> Iterator[Figure]:
    """Measure a series of plans, first with 5 % of accounts changing community each time, then with none."""
    traffic = Traffic("planted", ACCOUNTS, seed=1)
    first = plan(draw(traffic, TRANSFERS), ranges(ACCOUNTS, 3), Options(3))
    settled = placement_after(ranges(ACCOUNTS, 3), first)
    placement, moved_pct, excess_pct = settled, [], []
    for epoch in range(6):
        traffic.drift(0.05)
        recent = draw(traffic, TRANSFERS)
        flat_plan = plan(recent, placement, Options(3, flat_only=True, seed=epoch))
        full_plan = plan(recent, placement, Options(3, price=0, seed=epoch))
        upcoming = draw(traffic, TRANSFERS)
        full_pct = cross_shard_pct(upcoming, placement_after(placement, full_plan))
        placement = placement_after(placement, flat_plan)
        moved_pct.append(100 * len(flat_plan.moves) / ACCOUNTS)
        excess_pct.append(cross_shard_pct(upcoming, placement) - full_pct)
    yield Figure("drift 5 %: % of accounts moved per epoch", float(np.mean(moved_pct)), target=3.5)
    yield Figure("drift 5 %: points above full repartition", float(np.mean(excess_pct)), target=0.8)
    stationary, move_count, placement = Traffic("planted", ACCOUNTS, seed=1), 0, settled
    for epoch in range(10):
        flat_plan = plan(draw(stationary, TRANSFERS), placement, Options(3, flat_only=True, seed=epoch))
        placement, move_count = placement_after(placement, flat_plan), move_count + len(flat_plan.moves)
    yield Figure("stationary, ten epochs: % of accounts moved", 100 * move_count / ACCOUNTS, target=0.5)


def times() -> Iterator[Figure]:
    """Measure time and memory of plans with compiled code."""
    warm()
    for accounts, count, target in (
        (9_000, 50_000, 0.5),
        (100_000, 1_000_000, 4.0),
        (1_000_000, 5_000_000, 30.0),
    ):
        recent = draw(Traffic("planted", accounts, seed=1), count)
        began = time.perf_counter()
        plan(recent, ranges(accounts, 3), Options(3))
        yield Figure(f"plan, {accounts} accounts, {count} transfers, s", time.perf_counter() - began, target)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * RSS_UNIT_BYTES / 1e9
    yield Figure("peak memory, GB", peak, target=1.5)


PARTS: Final[dict[str, Callable[[], Iterator[Figure]]]] = {
    "quality": quality, "hubs": hubs, "plans": plans, "drift": drift, "times": times,
}  # fmt: skip


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    parts = dict(PARTS)
    if options.hypergraph is not None:
        parts["netlist"] = partial(netlist, options.hypergraph, options.best_cut)
    elif "netlist" in (options.only or ()):
        raise UsageError("--only netlist: name a file in hMETIS format with --hypergraph")

    async def run_part(part: str, round_number: int) -> list[Figure]:
        return list(parts[part]())

    def figures(results: Mapping[str, Any]) -> list[Figure]:
        return [figure for part_figures in results.values() for figure in part_figures]

    for part in options.only or parts:
        try:
            await report.measure(Group(part, {part: partial(run_part, part)}, figures), options.rounds)
        except hmetis.HmetisError as error:
            raise UsageError(str(error)) from error


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.cli.partition_bench", description=__doc__)
    parser.add_argument(
        "--only", choices=(*PARTS, "netlist"), action="append", help="only this part; may be repeated"
    )
    parser.add_argument("--hypergraph", type=Path, metavar="FILE", help="also bisect this hMETIS file")
    parser.add_argument("--best-cut", type=int, metavar="N", help="its best known cut")
    return run_program("bench-partition", parser, argv, _benchmark, strict=True)


if __name__ == "__main__":
    raise SystemExit(main())
