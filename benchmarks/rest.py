"""``make bench-rest``: measures single, batched and bulk transfers over REST.

A temporary bank runs with its Django site, which records the bank's events. Clients, site and bank share one
machine.

There are two kinds of load. In the open loop, requests are sent at a fixed rate. In a closed loop, each
client sends its next request when its previous one has been answered.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from benchmarks.processor import Processes
from consensus.benchmark.http import Connection, HttpError, Site
from consensus.benchmark.metrics import Latencies
from consensus.benchmark.pace import CONSTANT, arrivals
from consensus.cli.bench.harness import Figure, Group, Report, run_program
from consensus.cli.bench.rest_load import (
    BATCH_PATH,
    CROSS_SHARE,
    OK,
    SINGLE_PATH,
    LoadResult,
    TransferGenerator,
    bulk_group,
    keyed_loop,
    run_on_connections,
)
from consensus.cli.common.command import add_sizes
from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.redistribution.plans import compile_first
from consensus.supervisor.audit import audit
from consensus.supervisor.launcher import PROJECT
from consensus.supervisor.served_bank import ServedBank, clean_environment, served_bank
from consensus.supervisor.temporary_bank import temporary_folder, to_stderr, topology_of

RATE: Final = 300.0
COMMITTED_SHARE_MIN: Final = 0.99
"""The target for committed transfers, as a share of ``RATE``.

It is below 1 because waiting for the last replies lengthens the measured time.
"""
BATCH_TPS_MIN: Final = 5_000.0
CONNECTIONS: Final = 64
WARMUP_S: Final = 2.0
LOADS: Final = ((16, 1), (64, 1), (1, 1_000), (2, 1_000), (1, 10_000))
"""Closed-loop loads: (requests in flight, transfers per request)."""
STORED_KEYS: Final = 500_000
EXPIRED_KEYS: Final = 200_000
"""These are stored as well. The site deletes them while it is measured."""
AGED_RATIO_MAX: Final = 1.2
PERSONAL_RATIO_MAX: Final = 1.3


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


async def closed_loop(
    site: Site, transfers: TransferGenerator, clients: int, batch: int, duration_s: float
) -> LoadResult:
    latencies, failed_requests, committed_transfers = Latencies(), 0, 0
    measuring_from_s = time.monotonic() + min(WARMUP_S, duration_s)
    measuring_until_s = measuring_from_s + duration_s

    async def send_requests(connection: Connection) -> None:
        nonlocal failed_requests, committed_transfers
        path = SINGLE_PATH if batch == 1 else BATCH_PATH
        while time.monotonic() < measuring_until_s:
            body: Any = transfers.next() if batch == 1 else [transfers.next() for _ in range(batch)]
            sent_s = time.monotonic()
            status, response_body = await connection.post(path, msgspec.json.encode(body))
            now_s = time.monotonic()
            if measuring_from_s <= now_s < measuring_until_s:
                latencies.add((now_s - sent_s) * 1e3)
                failed_requests += status != OK
                committed_transfers += response_body.count(b'"outcome":"committed"')

    await run_on_connections(site, clients, send_requests)
    return LoadResult(committed_transfers / duration_s, latencies.report(), failed_requests)


async def measure(report: Report, topology: Topology, rounds: int, duration_s: float, seed: int) -> None:
    transfers = TransferGenerator(topology, seed)
    async with served_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:
        site = Site.from_url(bank.url)

        async def run_closed(clients: int, batch: int, round_number: int) -> LoadResult:
            return await closed_loop(site, transfers, clients, batch, duration_s)

        async def run_open(round_number: int) -> LoadResult:
            return await open_loop(site, transfers, RATE, duration_s)

        async def run_audit(round_number: int) -> dict[str, Any]:
            return await audit(admin)

        await report.measure(
            Group("Single transfers at a rate", {"open loop": run_open}, _open_loop_figures), rounds
        )
        await report.measure(bulk_group(site, topology, duration_s, seed), rounds)
        closed_loops = {
            _load_label(clients, batch): partial(run_closed, clients, batch) for clients, batch in LOADS
        }
        group = Group(
            "Requests one after the other", {**closed_loops, "audit": run_audit}, _closed_loop_figures
        )
        await report.measure(group, rounds)


async def measure_singles(
    report: Report, topology: Topology, rounds: int, duration_s: float, seed: int
) -> None:
    """Single transfers on every connection, within clusters and with the usual share across."""
    async with served_bank(topology) as bank, AdminClient(topology, bank.secret) as admin:

        async def run(cross_share: float, round_number: int) -> LoadResult:
            transfers = TransferGenerator(topology, seed + round_number, cross_share)
            return await closed_loop(Site.from_url(bank.url), transfers, CONNECTIONS, 1, duration_s)

        loads = {f"{100 * share:g} % across": partial(run, share) for share in (0.0, CROSS_SHARE)}

        def figures(results: Mapping[str, Any]) -> Iterator[Figure]:
            for name in loads:
                yield Figure(f"{name}, per second", results[name].tps, details=_details(results[name]))

        measurements: dict[str, Callable[[int], Awaitable[Any]]] = {
            **loads,
            "audit": lambda round_number: audit(admin),
        }
        await report.measure(Group(_load_label(CONNECTIONS, 1), measurements, figures), rounds)


async def measure_cost(report: Report, rounds: int, duration_s: float, seed: int) -> None:
    """What a transfer with a key costs a fresh site, an aged one, and a fresh one with a personal token.

    Each bank has a single node, so that little of the site's time goes into the reports of nodes.
    """
    fresh_topology, aged_topology = (topology_of(1, 1, accounts=1_000, balance=100_000) for _ in range(2))
    transfers = TransferGenerator(fresh_topology, seed)
    bodies = [msgspec.json.encode(transfers.next()) for _ in range(1_000)]

    async def cost_ms(bank: ServedBank, token: str, seconds: float, round_number: int = 0) -> float:
        site, processes = Site.from_url(bank.url), Processes.from_process_tree(bank.pid)
        before, start_s = processes.others(), time.monotonic()
        result = await keyed_loop(site._replace(token=token or site.token), SINGLE_PATH, bodies, 1, seconds)
        if result.failed:
            raise HttpError(f"{result.failed} transfers failed")
        return 1e3 * (processes.others() - before).seconds / (result.tps * (time.monotonic() - start_s))

    with temporary_folder() as folder:
        async with (
            served_bank(fresh_topology, data_path=folder / "fresh") as fresh,
            served_bank(aged_topology, data_path=folder / "aged") as aged,
            AdminClient(aged_topology, aged.secret) as admin,
        ):
            token = await _call_aging(folder / "fresh", "new_operator_token()")
            loads = {"fresh": (fresh, ""), "aged": (aged, ""), "personal token": (fresh, token)}
            for load in loads.values():
                await cost_ms(*load, min(WARMUP_S, duration_s))
            to_stderr(f"Storing {STORED_KEYS + EXPIRED_KEYS:,} keys")
            await _call_aging(folder / "aged", f"store_keys({STORED_KEYS}, {EXPIRED_KEYS})")
            costs: dict[str, Callable[[int], Awaitable[Any]]] = {
                name: partial(cost_ms, *load, duration_s) for name, load in loads.items()
            }
            costs["audit"] = lambda round_number: audit(admin)
            await report.measure(
                Group("The site's processor time for a transfer with a key", costs, _cost_figures), rounds
            )
            expired_left = int(await _call_aging(folder / "aged", "expired_keys()"))
            report.rows[-2].details["expired keys deleted"] = EXPIRED_KEYS - expired_left


async def _call_aging(data_path: Path, call: str) -> str:
    """Call a function of :mod:`benchmarks.aging` on a bank's database, and return its result as text."""
    code = f"from benchmarks import aging; print(aging.{call})"
    command = [sys.executable, "manage.py", "shell", "--no-imports", "--command", code]
    environment = clean_environment() | {"PAXOS_BANK_DATA": str(data_path)}
    output = await asyncio.to_thread(subprocess.check_output, command, cwd=PROJECT, env=environment)
    return output.decode().strip()


def _cost_figures(cost_ms: Mapping[str, float]) -> Iterator[Figure]:
    for load, name, target in (
        ("aged", f"with {STORED_KEYS:,} keys while others expire, over a fresh site", AGED_RATIO_MAX),
        ("personal token", "with a personal token, over the bank's token", PERSONAL_RATIO_MAX),
    ):
        details = {"ms": cost_ms[load], "against ms": cost_ms["fresh"]}
        yield Figure(name, cost_ms[load] / cost_ms["fresh"], target, details=details)


def _load_label(clients: int, batch: int) -> str:
    request_kind = "single transfers" if batch == 1 else f"batches of {batch:,}"
    return f"{request_kind}, {clients} at once"


def _details(result: LoadResult) -> dict[str, float]:
    latency = {f"{name} ms": result.latency[name] or 0.0 for name in ("p50", "p95", "p99")}
    return {**latency, "failed": result.failed}


def _open_loop_figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    result = results["open loop"]
    details = {"per second": result.tps, **_details(result)}
    committed_share = result.tps / RATE
    yield Figure(
        f"committed, over {RATE:g} a second",
        committed_share,
        COMMITTED_SHARE_MIN,
        is_minimum=True,
        details=details,
    )


def _closed_loop_figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    for clients, batch in LOADS:
        result = results[_load_label(clients, batch)]
        yield Figure(f"{_load_label(clients, batch)}, per second", result.tps, details=_details(result))
    best_batch_tps = max(results[_load_label(clients, batch)].tps for clients, batch in LOADS if batch > 1)
    yield Figure("best of the batches, per second", best_batch_tps, BATCH_TPS_MIN, is_minimum=True)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    # Compile the partitioner now; otherwise the site would do it after start-up, during the first load.
    await compile_first(to_stderr)
    topology = topology_of(options.clusters, options.nodes, options.accounts, options.balance)
    if options.just_singles:
        await measure_singles(report, topology, options.rounds, options.duration, options.seed)
        return
    if not options.only_cost:
        await measure(report, topology, options.rounds, options.duration, options.seed)
    await measure_cost(report, options.rounds, options.duration, options.seed)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.rest", description=__doc__)
    add_sizes(parser, balance=100_000)
    parser.add_argument("--duration", type=float, default=8.0, help="seconds of each load (8)")
    parser.add_argument("--seed", type=int, default=1, help="the same seed gives the same transfers (1)")
    only = parser.add_mutually_exclusive_group()
    only.add_argument("--just-singles", action="store_true", help="measure only the rate of single transfers")
    only.add_argument(
        "--only-cost", action="store_true", help="measure only what old keys and a personal token cost"
    )
    return run_program("bench-rest", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
