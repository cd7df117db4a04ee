"""``make bench-rest``: the rates of transfers over REST, and the group ``pay`` of ``make bench-wide``.

Clients, site and bank share one machine.
"""

import argparse
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from itertools import batched
from typing import Any, Final

import msgspec

from benchmarks import wide
from consensus.benchmark.http import Site
from consensus.cli.bench.bulk_rows import rest_group
from consensus.cli.bench.harness import Figure, Group, Report, run_program
from consensus.cli.bench.rest_load import (
    BATCH_PATH,
    CROSS_SHARE,
    SINGLE_PATH,
    LoadResult,
    TransferGenerator,
    closed_loop,
)
from consensus.cli.common.command import add_sizes
from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.redistribution.plans import compile_first
from consensus.supervisor.audit import audit
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import to_stderr, topology_of

TRANSFERS: Final = 50_000
CONNECTIONS: Final = 64
BATCH: Final = 1_000
BATCHES_AT_ONCE: Final = 2
WARMUP_S: Final = 2.0

type Load = Callable[[Site, list[dict[str, int]], float], Awaitable[LoadResult]]
"""Sends the transfers to the site again and again, for a number of seconds."""


async def send_singly(site: Site, transfers: list[dict[str, int]], duration_s: float) -> LoadResult:
    bodies = [*map(msgspec.json.encode, transfers)]
    return await closed_loop(site, SINGLE_PATH, bodies, CONNECTIONS, duration_s, is_keyed=False)


async def send_batches(site: Site, transfers: list[dict[str, int]], duration_s: float) -> LoadResult:
    bodies = [*map(msgspec.json.encode, batched(transfers, BATCH, strict=True))]
    return await closed_loop(site, BATCH_PATH, bodies, BATCHES_AT_ONCE, duration_s)


async def measure_rates(
    report: Report, title: str, load: Load, topology: Topology, rounds: int, duration_s: float, seed: int
) -> None:
    """Measure ``load`` on a new bank, within clusters and with the usual share across."""
    async with served_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:

        async def run(cross_share: float, round_number: int) -> LoadResult:
            generator = TransferGenerator(topology, seed + round_number, cross_share)
            send = partial(load, Site.from_url(bank.url), [generator.next() for _ in range(TRANSFERS)])
            await send(min(WARMUP_S, duration_s))
            return await send(duration_s)

        loads = {f"{100 * share:g} % across": partial(run, share) for share in (0.0, CROSS_SHARE)}

        def figures(results: Mapping[str, Any]) -> Iterator[Figure]:
            for name in loads:
                yield Figure(f"{name}, per second", results[name].tps, details=_details(results[name]))

        measurements: dict[str, Callable[[int], Awaitable[Any]]] = {
            **loads,
            "audit": lambda round_number: audit(admin),
        }
        await report.measure(Group(title, measurements, figures), rounds)


def _details(result: LoadResult) -> dict[str, float]:
    latency = {f"{name} ms": result.latency[name] or 0.0 for name in ("p50", "p95", "p99")}
    return {**latency, "failed": result.failed}


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    # Compile the partitioner now; otherwise the site would do it after start-up, during the first load.
    await compile_first(to_stderr)
    topology = partial(topology_of, options.clusters, options.nodes, options.accounts, options.balance)
    if not options.only_cost:
        title = f"single transfers, {CONNECTIONS} at once"
        await measure_rates(
            report, title, send_singly, topology(), options.rounds, options.duration, options.seed
        )
    if not (options.only_cost or options.just_singles):
        title = f"batches of {BATCH:,} with keys, {BATCHES_AT_ONCE} at once"
        await measure_rates(
            report, title, send_batches, topology(), options.rounds, options.duration, options.seed
        )
        await report.measure(rest_group(topology, options.duration), options.rounds)
    if not (options.just_singles or options.just_rates):
        await wide.measure(report, ["pay"], options.rounds)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.rest", description=__doc__)
    add_sizes(parser, balance=100_000)
    parser.add_argument("--duration", type=float, default=8.0, help="seconds of each load (8)")
    parser.add_argument("--seed", type=int, default=1, help="the same seed gives the same transfers (1)")
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--just-singles", action="store_true", help="measure only the rate of single transfers")
    only.add_argument("--just-rates", action="store_true", help="measure all rates, but no processor time")
    only.add_argument("--only-cost", action="store_true", help="measure only the processor time")
    return run_program("bench-rest", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
