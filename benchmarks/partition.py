"""``make bench-partition``: measures the quality and speed of the partitioner and of redistribution plans.

The partitioner assigns accounts to clusters. It works on a hypergraph in which accounts are the vertices and
transactions are the hyperedges (nets). Quality is measured as km1, short for "k minus 1": a transaction that
spans k clusters costs k − 1.

Results are compared with those of the partitioner Mt-KaHyPar, if it is installed. It may be installed for
this Python interpreter, or for the one that the environment variable ``MTKAHYPAR_PYTHON`` names, which
also needs the project's requirements. The exit status is 1 if a target is missed.
"""

import argparse
import importlib.util
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np

from consensus.benchmark.communities import Traffic
from consensus.cli.bench.harness import Figure, Group, Report, run_program
from consensus.cli.common.command import UsageError
from consensus.redistribution.partitioner import hmetis
from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.hgr import HmetisError
from consensus.redistribution.partitioner.hypergraph import (
    Hypergraph,
    costs,
    hypergraph_of,
    imbalances,
    limits,
)
from consensus.redistribution.partitioner.planner import Options, Plan, plan
from consensus.redistribution.partitioner.portfolio import partition
from consensus.redistribution.partitioner.traffic import Sample
from consensus.redistribution.partitioner.warm_up import warm

ROOT: Final = Path(__file__).parents[1]
NETLIST_RUNS: Final = 8
NETLIST_EPSILON: Final = 0.04
"""The imbalance allowed for a netlist, which is the hypergraph of an electronic circuit.

The best published bisections of netlists use the same value.
"""
ACCOUNTS: Final = 9_000
TRANSFERS: Final = 50_000
EPSILON: Final = 0.03
"""The imbalance allowed for the bank's workloads."""
SEEDS: Final = 3
ENGINE_TIMEOUT_S: Final = 600
RSS_UNIT_BYTES: Final = 1 if sys.platform == "darwin" else 1_024
"""Unit of ``ru_maxrss``."""


def generate_window(traffic: Traffic, count: int) -> Sample:
    transactions = traffic.transfers(count)
    return Sample(
        traffic.accounts, transactions.start, transactions.accounts, np.zeros(traffic.accounts, np.int64)
    )


def initial_range_placement(accounts: int, k: int) -> Ids:
    return (np.arange(accounts, dtype=np.int64) * k // accounts).astype(np.int32)


def placement_after(current: Ids, new_plan: Plan) -> Ids:
    placement = current.copy()
    for move in new_plan.moves:
        placement[move.account] = move.target
    return placement


def mtkahypar_km1(graph: Hypergraph, k: int, epsilon: float, *, by_load: bool) -> list[int] | None:
    """The km1 that Mt-KaHyPar's default preset reaches with each seed, or None if it is not installed.

    The ``k`` clusters are balanced by load if ``by_load`` is set, and otherwise by number of accounts.
    ``epsilon`` is the allowed imbalance.
    """
    python = os.environ.get("MTKAHYPAR_PYTHON", "")
    if not python:
        if importlib.util.find_spec("mtkahypar") is None:
            return None
        python = sys.executable
    weights = graph.vertex_weight.copy()
    if not by_load:
        # Column 0 is the number of accounts, and column 1 is the load. Only column 1 is written to
        # Mt-KaHyPar's input file, so copy the number of accounts there.
        weights[:, 1] = weights[:, 0]
    weighted_graph = Hypergraph(
        graph.net_start, graph.pins, graph.net_weight, weights, graph.vertex_start, graph.nets
    )
    km1_values = []
    with tempfile.TemporaryDirectory() as folder:
        graph_path, partition_path = Path(folder) / "a.hgr", Path(folder) / "a.part"
        hmetis.write(graph_path, weighted_graph)
        for seed in range(SEEDS):
            arguments = [str(graph_path), str(k), str(epsilon), str(seed), str(partition_path)]
            subprocess.run(
                [python, "-m", "consensus.redistribution.partitioner.mtkahypar_engine", *arguments],
                check=True, cwd=ROOT, stdout=subprocess.DEVNULL, timeout=ENGINE_TIMEOUT_S,
            )  # fmt: skip
            km1, _ = costs(graph, hmetis.read_partition(partition_path, graph.vertices, k))
            km1_values.append(km1)
    return km1_values


def builtin_km1(
    graph: Hypergraph, k: int, epsilon: float, *, by_load: bool, initial_placement: Ids | None
) -> list[int]:
    limit = limits(graph, k, epsilon=None, load_epsilon=epsilon) if by_load else limits(graph, k, epsilon)
    km1_values = []
    for seed in range(SEEDS):
        result = partition(graph, k, limit, seed, current=initial_placement)
        if result.overload > 0:
            raise RuntimeError(f"k {k}, seed {seed}: imbalance {imbalances(graph, result.part, k)}")
        km1_values.append(result.km1)
    return km1_values


def comparison_figure(
    name: str, builtin_costs: list[int], mtkahypar_costs: list[int] | None, target: float
) -> Figure:
    if mtkahypar_costs is None:
        return Figure(f"{name} (mtkahypar is missing)", float(np.mean(builtin_costs)))
    details = {"mean": float(np.mean(builtin_costs)), "mtkahypar": float(np.mean(mtkahypar_costs))}
    return Figure(f"{name} over mtkahypar", details["mean"] / details["mtkahypar"], target, details=details)


def quality() -> Iterator[Figure]:
    ratios = []
    for kind in ("planted", "planted-zipf", "lfr", "multi"):
        graph = hypergraph_of(generate_window(Traffic(kind, ACCOUNTS, seed=1), TRANSFERS))
        for k in (2, 3, 4, 8):
            mtkahypar_costs = mtkahypar_km1(graph, k, EPSILON, by_load=False)
            builtin_costs = builtin_km1(
                graph, k, EPSILON, by_load=False, initial_placement=initial_range_placement(ACCOUNTS, k)
            )
            yield comparison_figure(f"km1 {kind} k={k}", builtin_costs, mtkahypar_costs, target=1.06)
            if mtkahypar_costs is not None:
                ratios.append(float(np.mean(builtin_costs) / np.mean(mtkahypar_costs)))
    if ratios:
        yield Figure("km1 over mtkahypar, geometric mean", float(np.exp(np.mean(np.log(ratios)))), target=1.0)


def netlist(path: Path, best: int | None) -> Iterator[Figure]:
    """Bisect a hypergraph in hMETIS format; ``best`` is the lowest known cut of that hypergraph."""
    graph = hmetis.read(path)
    limit = limits(graph, 2, NETLIST_EPSILON)
    cuts = [partition(graph, 2, limit, seed).cut for seed in range(NETLIST_RUNS)]
    yield Figure(f"{path.name} 2-way cut, best of {NETLIST_RUNS}", float(min(cuts)))
    if best:
        yield Figure(f"{path.name} the same over the best known", min(cuts) / best, target=1.04)
    mtkahypar_costs = mtkahypar_km1(graph, 2, NETLIST_EPSILON, by_load=False)
    yield comparison_figure(f"{path.name} 2-way cut, mean", cuts, mtkahypar_costs, target=1.05)


def measure_hub_graphs() -> Iterator[Figure]:
    """Compare km1 with Mt-KaHyPar's on Zipf traffic, in which a few accounts (hubs) are very busy.

    The clusters are balanced by load.
    """
    for k in (2, 3, 4, 8):
        graph = hypergraph_of(generate_window(Traffic("zipf", ACCOUNTS, seed=1), TRANSFERS))
        mtkahypar_costs = mtkahypar_km1(graph, k, EPSILON, by_load=True)
        builtin_costs = builtin_km1(
            graph, k, EPSILON, by_load=True, initial_placement=initial_range_placement(ACCOUNTS, k)
        )
        yield comparison_figure(
            f"km1 hub graph k={k}, load balanced", builtin_costs, mtkahypar_costs, target=1.02
        )


def measure_plans() -> Iterator[Figure]:
    """Compare the predicted and observed effects of plans.

    Also check that a plan moves no account when moving would be useless: the traffic is uniform, or the
    sample is too small.
    """
    current = initial_range_placement(ACCOUNTS, 3)
    for kind, cross_shard_pct_max in (("planted", 7.1), ("lfr", 11.6)):
        traffic = Traffic(kind, ACCOUNTS, seed=1)
        new_plan = plan(generate_window(traffic, TRANSFERS), current, Options(k=3))
        observed_pct = generate_window(traffic, TRANSFERS).cross_shard_pct(placement_after(current, new_plan))
        yield Figure(f"{kind} 50k: % across before", new_plan.before.cross_shard_pct)
        yield Figure(f"{kind} 50k: % across on the next 50k", observed_pct, cross_shard_pct_max)
        yield Figure(
            f"{kind} 50k: points from the prediction",
            abs(observed_pct - new_plan.predicted.cross_shard_pct),
            target=1.0,
        )
        worst_imbalance_pct = max(
            new_plan.predicted.load_imbalance_pct, new_plan.predicted.account_imbalance_pct
        )
        yield Figure(f"{kind} 50k: worse imbalance, %", worst_imbalance_pct, target=3.0)
    for kind, count in (("uniform", TRANSFERS), ("planted", 5_000)):
        new_plan = plan(generate_window(Traffic(kind, ACCOUNTS, seed=1), count), current, Options(k=3))
        yield Figure(f"{kind} {count}: moves ({new_plan.status})", float(len(new_plan.moves)), target=0)


def drift() -> Iterator[Figure]:
    """Measure two series of plans, with one plan per epoch.

    In the first series, 5 % of the accounts change their community before each epoch. A plan that only
    refines the current placement (``flat_only``) is compared with a full repartition whose moves are free
    (``price=0``). In the second series the communities stay the same, so hardly any account should move.
    """
    traffic = Traffic("planted", ACCOUNTS, seed=1)
    first_plan = plan(generate_window(traffic, TRANSFERS), initial_range_placement(ACCOUNTS, 3), Options(k=3))
    first_placement = placement_after(initial_range_placement(ACCOUNTS, 3), first_plan)
    placement = first_placement
    moved_pcts, excess_cross_shard_pcts = [], []
    for epoch in range(6):
        traffic.drift(0.05)
        recent_traffic = generate_window(traffic, TRANSFERS)
        refining_plan = plan(recent_traffic, placement, Options(k=3, flat_only=True, seed=epoch))
        full_plan = plan(recent_traffic, placement, Options(k=3, price=0, seed=epoch))
        upcoming_traffic = generate_window(traffic, TRANSFERS)
        full_cross_shard_pct = upcoming_traffic.cross_shard_pct(placement_after(placement, full_plan))
        placement = placement_after(placement, refining_plan)
        moved_pcts.append(100 * len(refining_plan.moves) / ACCOUNTS)
        excess_cross_shard_pcts.append(upcoming_traffic.cross_shard_pct(placement) - full_cross_shard_pct)
    yield Figure("drift 5 %: % of accounts moved per epoch", float(np.mean(moved_pcts)), target=3.5)
    yield Figure(
        "drift 5 %: points above full repartition", float(np.mean(excess_cross_shard_pcts)), target=0.8
    )

    stationary_traffic = Traffic("planted", ACCOUNTS, seed=1)
    placement = first_placement
    move_count = 0
    for epoch in range(10):
        refining_plan = plan(
            generate_window(stationary_traffic, TRANSFERS),
            placement,
            Options(k=3, flat_only=True, seed=epoch),
        )
        placement = placement_after(placement, refining_plan)
        move_count += len(refining_plan.moves)
    yield Figure("stationary, ten epochs: % of accounts moved", 100 * move_count / ACCOUNTS, target=0.5)


def measure_planning_time() -> Iterator[Figure]:
    warm()  # compiles the Numba code, so that compiling is not timed
    for accounts, transfer_count, seconds_max in (
        (9_000, 50_000, 0.5),
        (100_000, 1_000_000, 4.0),
        (1_000_000, 5_000_000, 30.0),
    ):
        recent_traffic = generate_window(Traffic("planted", accounts, seed=1), transfer_count)
        started_at = time.perf_counter()
        plan(recent_traffic, initial_range_placement(accounts, 3), Options(k=3))
        yield Figure(
            f"plan, {accounts} accounts, {transfer_count} transfers, s",
            time.perf_counter() - started_at,
            seconds_max,
        )
    peak_gb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * RSS_UNIT_BYTES / 1e9
    yield Figure("peak memory, GB", peak_gb, target=1.5)


PARTS: Final[dict[str, Callable[[], Iterator[Figure]]]] = {
    "quality": quality, "hubs": measure_hub_graphs, "plans": measure_plans,
    "drift": drift, "times": measure_planning_time,
}  # fmt: skip


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    parts = dict(PARTS)
    if options.hypergraph is not None:
        parts["netlist"] = partial(netlist, options.hypergraph, options.best_cut)
    elif "netlist" in (options.only or ()):
        raise UsageError("--only netlist: name a file in hMETIS format with --hypergraph")

    async def run_part(part: str, round_number: int) -> list[Figure]:
        return list(parts[part]())

    for part in options.only or parts:
        try:
            await report.measure(Group.single(part, part, partial(run_part, part)), options.rounds)
        except HmetisError as error:
            raise UsageError(str(error)) from error


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.partition", description=__doc__)
    parser.add_argument(
        "--only", choices=(*PARTS, "netlist"), action="append", help="only this part; may be repeated"
    )
    parser.add_argument("--hypergraph", type=Path, metavar="FILE", help="also bisect this hMETIS file")
    parser.add_argument("--best-cut", type=int, metavar="N", help="the lowest known cut of that hypergraph")
    return run_program("bench-partition", parser, argv, _benchmark, strict=True)


if __name__ == "__main__":
    raise SystemExit(main())
