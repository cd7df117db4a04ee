"""Sends transfers over REST, for ``make bench`` and ``make bench-rest``."""

import asyncio
import itertools
import random
import secrets
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from consensus.benchmark.generator import Accounts, Generator, Mix
from consensus.benchmark.http import Connection, Site
from consensus.benchmark.metrics import Latencies
from consensus.cli.bench.harness import Figure, Group
from consensus.protocol.topology import Topology

SINGLE_PATH: Final = "/api/transactions/"
BATCH_PATH: Final = "/api/transactions/batch/"
BULK_PATH: Final = "/api/transactions/bulk/"
KEYED_LOADS: Final = ((BATCH_PATH, 2, 1_000), (BATCH_PATH, 1, 10_000), (BULK_PATH, 2, 50_000))
"""Closed-loop loads with Idempotency-Keys: (path, requests in flight, transfers per request)."""
BULK_RATIO_MIN: Final = 5.0
BATCH_TPS_MIN: Final = 5_000.0
CROSS_SHARE: Final = 0.2
OK: Final = 200


class LoadResult(NamedTuple):
    tps: float
    latency: dict[str, float | None]
    failed: int


class TransferGenerator:
    def __init__(self, topology: Topology, seed: int, cross_share: float = CROSS_SHARE) -> None:
        self._rng = random.Random(seed)
        mix = Mix(cross_pct=100 * cross_share if len(topology.first_clusters) > 1 else 0.0)
        accounts = Accounts(topology, mix, seed)
        self._generators = [Generator(accounts, cluster.id, mix, str(seed)) for cluster in accounts.clusters]

    def next(self) -> dict[str, int]:
        sender, _, receiver, amount = self._rng.choice(self._generators).legs()
        return {"sender": sender, "receiver": receiver, "amount": amount}


async def closed_loop(
    site: Site, path: str, bodies: list[bytes], clients: int, duration_s: float, *, is_keyed: bool = True
) -> LoadResult:
    """Keep ``clients`` requests in flight. The time runs until the last is answered."""
    latencies, failed_requests, committed_transfers = Latencies(), 0, 0
    next_body, start_s = itertools.cycle(bodies).__next__, 0.0

    async def send_requests(connection: Connection) -> None:
        nonlocal failed_requests, committed_transfers, start_s
        start_s = start_s or time.monotonic()  # opening the connections can take a second
        while (sent_s := time.monotonic()) < start_s + duration_s:
            key = secrets.token_hex(16) if is_keyed else ""
            status, response_body = await connection.post(path, next_body(), key)
            latencies.add((time.monotonic() - sent_s) * 1e3)
            failed_requests += status != OK
            # The status of a transfer, but not the key in a bulk's counts.
            committed_transfers += response_body.count(b'"committed"') - response_body.count(b'"committed":')

    await run_on_connections(site, clients, send_requests)
    return LoadResult(committed_transfers / (time.monotonic() - start_s), latencies.report(), failed_requests)


def bulk_group(site: Site, topology: Topology, duration_s: float, seed: int = 1) -> Group:
    """The measurements that compare bulk and batch requests. Both send the same, pre-encoded transfers."""
    generator = TransferGenerator(topology, seed)
    transfers = [generator.next() for _ in range(2 * max(size for _, _, size in KEYED_LOADS))]

    def load(path: str, clients: int, size: int) -> Callable[[int], Awaitable[LoadResult]]:
        requests: list[Any] = [transfers[start : start + size] for start in range(0, len(transfers), size)]
        if path == BULK_PATH:
            requests = [{f"{name}s": [row[name] for row in rows] for name in rows[0]} for rows in requests]
        bodies = [*map(msgspec.json.encode, requests)]
        return lambda round_number: closed_loop(site, path, bodies, clients, duration_s)

    return Group("Bulks over REST", {_keyed_label(*each): load(*each) for each in KEYED_LOADS}, _bulk_figures)


def _keyed_label(path: str, clients: int, size: int) -> str:
    return f"{'bulks' if path == BULK_PATH else 'batches'} of {size:,} with keys, {clients} at once"


def _bulk_figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    *batch_rates, bulk_rate = (results[_keyed_label(*each)].tps for each in KEYED_LOADS)
    details = {"bulks per second": bulk_rate, "batches per second": max(batch_rates)}
    details["failed"] = sum(result.failed for result in results.values())
    ratio = bulk_rate / max(*batch_rates, 1.0)
    name = "bulks over REST, with keys, 20 % across, over batch/"
    yield Figure(name, ratio, BULK_RATIO_MIN, is_minimum=True, details=details)
    yield Figure("batches over REST, per second", max(batch_rates), BATCH_TPS_MIN, is_minimum=True)


async def run_on_connections(
    site: Site, count: int, work: Callable[[Connection], Coroutine[Any, Any, None]]
) -> None:
    connections = [await Connection.open(site) for _ in range(count)]
    try:
        async with asyncio.TaskGroup() as group:
            for connection in connections:
                group.create_task(work(connection))
    finally:
        for connection in connections:
            await connection.close()
