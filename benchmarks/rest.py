"""``make bench-rest``: the rate of single transfers over REST, and the group ``pay`` of ``make bench-wide``.

A temporary bank runs with its Django site, which records the bank's events. Clients, site and bank share one
machine.

There are two kinds of load. In the open loop, requests are sent at a fixed rate. In a closed loop, each
client sends its next request when its previous one has been answered.
"""

from __future__ import annotations

import argparse
import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from benchmarks import wide
from consensus.benchmark.http import Connection, Site
from consensus.benchmark.metrics import Latencies
from consensus.benchmark.pace import CONSTANT, arrivals
from consensus.cli.bench.harness import Figure, Group, Report, run_program
from consensus.cli.bench.rest_load import (
    CROSS_SHARE,
    OK,
    SINGLE_PATH,
    LoadResult,
    TransferGenerator,
    run_on_connections,
)
from consensus.cli.common.command import add_sizes
from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.redistribution.plans import compile_first
from consensus.supervisor.audit import audit
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import to_stderr, topology_of

RATE: Final = 300.0
CONNECTIONS: Final = 64
WARMUP_S: Final = 2.0


async def open_loop(site: Site, transfers: TransferGenerator, rate: float, duration_s: float) -> LoadResult:
    """Send ``rate`` single transfers per second, at even intervals.

    A request's latency is measured from the time at which it was scheduled, even if it was sent later.
    """
    schedule = arrivals(rate, CONSTANT, "rest")
    warmup_s = min(WARMUP_S, duration_s)
    latencies, failed_requests, committed_transfers = Latencies(), 0, 0
    start_s = time.monotonic() + 0.1

    async def send_requests(connection: Connection) -> None:
        nonlocal failed_requests, committed_transfers
        # All connections share the schedule, whose times are in seconds after ``start_s``.
        while (scheduled_s := next(schedule).at_s) < warmup_s + duration_s:
            await asyncio.sleep(max(0.0, start_s + scheduled_s - time.monotonic()))
            status, response_body = await connection.post(SINGLE_PATH, msgspec.json.encode(transfers.next()))
            if scheduled_s >= warmup_s:
                latencies.add((time.monotonic() - start_s - scheduled_s) * 1e3)
                failed_requests += status != OK
                committed_transfers += b'"outcome":"committed"' in response_body

    measuring_from_s = start_s + warmup_s
    await run_on_connections(site, CONNECTIONS, send_requests)
    measured_s = max(duration_s, time.monotonic() - measuring_from_s)
    return LoadResult(committed_transfers / measured_s, latencies.report(), failed_requests)


async def closed_loop(site: Site, transfers: TransferGenerator, duration_s: float) -> LoadResult:
    latencies, failed_requests, committed_transfers = Latencies(), 0, 0
    measuring_from_s = time.monotonic() + min(WARMUP_S, duration_s)
    measuring_until_s = measuring_from_s + duration_s

    async def send_requests(connection: Connection) -> None:
        nonlocal failed_requests, committed_transfers
        while time.monotonic() < measuring_until_s:
            sent_s = time.monotonic()
            status, response_body = await connection.post(SINGLE_PATH, msgspec.json.encode(transfers.next()))
            now_s = time.monotonic()
            if measuring_from_s <= now_s < measuring_until_s:
                latencies.add((now_s - sent_s) * 1e3)
                failed_requests += status != OK
                committed_transfers += response_body.count(b'"outcome":"committed"')

    await run_on_connections(site, CONNECTIONS, send_requests)
    return LoadResult(committed_transfers / duration_s, latencies.report(), failed_requests)


async def measure_singles(
    report: Report, topology: Topology, rounds: int, duration_s: float, seed: int
) -> None:
    """Single transfers on every connection, within clusters and with the usual share across."""
    async with served_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:

        async def run(cross_share: float, round_number: int) -> LoadResult:
            transfers = TransferGenerator(topology, seed + round_number, cross_share)
            return await closed_loop(Site.from_url(bank.url), transfers, duration_s)

        loads = {f"{100 * share:g} % across": partial(run, share) for share in (0.0, CROSS_SHARE)}

        def figures(results: Mapping[str, Any]) -> Iterator[Figure]:
            for name in loads:
                yield Figure(f"{name}, per second", results[name].tps, details=_details(results[name]))

        measurements: dict[str, Callable[[int], Awaitable[Any]]] = {
            **loads,
            "audit": lambda round_number: audit(admin),
        }
        await report.measure(Group(f"single transfers, {CONNECTIONS} at once", measurements, figures), rounds)


def _details(result: LoadResult) -> dict[str, float]:
    latency = {f"{name} ms": result.latency[name] or 0.0 for name in ("p50", "p95", "p99")}
    return {**latency, "failed": result.failed}


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    # Compile the partitioner now; otherwise the site would do it after start-up, during the first load.
    await compile_first(to_stderr)
    topology = topology_of(options.clusters, options.nodes, options.accounts, options.balance)
    if not options.only_cost:
        await measure_singles(report, topology, options.rounds, options.duration, options.seed)
    if not options.just_singles:
        await wide.measure(report, ["pay"], options.rounds)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.rest", description=__doc__)
    add_sizes(parser, balance=100_000)
    parser.add_argument("--duration", type=float, default=8.0, help="seconds of each load (8)")
    parser.add_argument("--seed", type=int, default=1, help="the same seed gives the same transfers (1)")
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--just-singles", action="store_true", help="measure only the rate of single transfers")
    only.add_argument("--only-cost", action="store_true", help="measure only the processor time")
    return run_program("bench-rest", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
