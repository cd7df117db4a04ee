"""The measurements of ``make bench`` that compare bulk calls with single transfers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from consensus.benchmark.generator_pool import GeneratorPool
from consensus.benchmark.http import Site
from consensus.benchmark.options import BULK_CLIENTS, BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench import rest_load
from consensus.cli.bench.harness import Figure, Group
from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.supervisor.audit import audit
from consensus.supervisor.served_bank import served_bank

BULK: Final = 50_000
SINGLE_CLIENTS: Final = 1_000
TARGETS: Final = {"intra": (0.0, 10.0), "20 % cross": (20.0, 6.0), "two thirds cross": (200 / 3, 6.0)}
"""For each load: its percentage of cross-cluster transfers, and its target.

The target says how many times as fast as single transfers the bulks should be.
"""
PROBE_RATE: Final = 300.0
"""The rate of the single transfers whose latency is measured beside a full load."""
PROBE_P99_TIMES: Final = 3.0

type Measurement = Callable[[Topology, str], Awaitable[dict[str, Any]]]
type OnNewBank = Callable[[Measurement], Awaitable[dict[str, Any]]]


def groups(on_new_bank: OnNewBank, base: BenchOptions) -> Iterator[Group]:
    loads = {
        "singles": replace(base, clients=SINGLE_CLIENTS),
        "bulks": replace(base, clients=BULK_CLIENTS, bulk=BULK),
    }

    def measure(
        how: Callable[..., Awaitable[dict[str, Any]]], load: BenchOptions, seed: int
    ) -> Awaitable[Any]:
        return on_new_bank(partial(how, options=replace(load, seed=seed)))

    for name, (cross_pct, target) in TARGETS.items():
        measurements = {
            kind: partial(measure, run_bench, replace(load, cross_pct=cross_pct))
            for kind, load in loads.items()
        }
        yield Group(f"bulks, {name}", measurements, partial(_compare_rates, target))
    measurements = {
        kind: partial(measure, _probe_beside, replace(load, cross_pct=20.0)) for kind, load in loads.items()
    }
    yield Group("single transfers beside bulks, 20 % cross", measurements, _compare_latencies)


def rest_group(topology_of_round: Callable[[], Topology], duration_s: float) -> Group:
    """The measurements that compare bulk and batch requests over REST, on a new bank in each round."""

    async def measure(seed: int) -> dict[str, Any]:
        topology = topology_of_round()
        async with served_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:
            group = rest_load.bulk_group(Site.from_url(bank.url), topology, duration_s, seed)
            results = {name: await load(seed) for name, load in group.measurements.items()}
            return {"figures": list(group.figures(results)), **await audit(admin)}

    return Group(
        "bulks over REST",
        {"batches and bulks": measure},
        lambda results: results["batches and bulks"]["figures"],
    )


async def _probe_beside(topology: Topology, secret: str, options: BenchOptions) -> dict[str, Any]:
    """Measure a light load of single transfers while another process sends the load ``options``."""
    probe = replace(options, bulk=0, clients=100, rate=PROBE_RATE, seed=-options.seed)
    async with GeneratorPool(topology, secret, options) as pool:
        await pool.ready()
        _, result = await asyncio.gather(pool.measure(), run_bench(topology, secret, probe))
    return {**result, "beside_tps": pool.tally.committed / options.duration_s}


def _compare_rates(target: float, results: Mapping[str, Any]) -> Iterator[Figure]:
    singles, bulks = (results[kind]["throughput_tps"] for kind in ("singles", "bulks"))
    details = {"bulks per second": bulks, "singles": singles}
    yield Figure(
        f"throughput over that of {SINGLE_CLIENTS:,} clients",
        bulks / singles if singles else 0.0,
        target,
        True,
        details,
    )


def _compare_latencies(results: Mapping[str, Any]) -> Iterator[Figure]:
    singles, bulks = (results[kind]["latency_ms"]["p99"] or 0.0 for kind in ("singles", "bulks"))
    details = {
        "ms beside bulks": bulks,
        "beside singles": singles,
        "bulks per second": results["bulks"]["beside_tps"],
    }
    yield Figure(
        f"p99 over that beside {SINGLE_CLIENTS:,} clients",
        bulks / singles if singles else 0.0,
        PROBE_P99_TIMES,
        details=details,
        is_answered=bool(singles and bulks),
    )
