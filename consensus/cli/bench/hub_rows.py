"""The rows of ``make bench`` that compare transfers at one busy account with uniformly drawn ones."""

import asyncio
import time
from collections.abc import Iterator, Mapping
from functools import partial
from random import Random
from typing import Any, Final

import msgspec

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.stream import RETRYABLE_REASONS, retry_pause_s
from consensus.cli.bench.bulk_rows import OnNewBank
from consensus.cli.bench.harness import Figure, Group
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId
from consensus.supervisor.audit import audit

CLIENTS: Final = 100
UNIFORM: Final = "uniform"
HUBS: Final = {"a hub pays": (1.0, 1.0), "a hub receives": (0.0, 0.8), "a hub does both": (0.5, 0.5)}
"""For each load: the share of transfers in which the hub is the payer, and the target throughput.

The target is a fraction of the throughput of uniformly drawn transfers.
"""


class Tally(msgspec.Struct):
    per_second: float = 0.0
    failed: int = 0


def group(on_new_bank: OnNewBank, options: BenchOptions) -> Group:
    async def measure(topology: Topology, secret: str, seed: int) -> dict[str, Any]:
        random, loads = Random(seed), [UNIFORM, *HUBS]
        random.shuffle(loads)
        async with BankClient(topology, secret) as client, AdminClient(topology, secret) as admin:
            tallies = {load: await _send(client, load, options, random) for load in loads}
            return {"figures": list(_compare(tallies)), **await audit(admin)}

    return Group(
        f"hubs, all cross, {CLIENTS} clients",
        {"four loads": lambda seed: on_new_bank(partial(measure, seed=seed))},
        lambda results: results["four loads"]["figures"],
    )


def draw(topology: Topology, load: str, random: Random) -> tuple[AccountId, AccountId]:
    """A sender and a receiver in different clusters. The hub is the bank's first account."""
    clusters = topology.clusters
    home, other = (
        random.sample(clusters, 2) if load == UNIFORM else (clusters[0], random.choice(clusters[1:]))
    )
    partner = random.randint(other.first_account, other.last_account)
    if load == UNIFORM:
        return random.randint(home.first_account, home.last_account), partner
    paid_share, _ = HUBS[load]
    return (home.first_account, partner) if random.random() < paid_share else (partner, home.first_account)


async def _send(client: BankClient, load: str, options: BenchOptions, random: Random) -> Tally:
    tally = Tally()
    begin_s = time.monotonic() + options.warmup_s
    end_s = begin_s + options.duration_s

    async def commits(sender: AccountId, receiver: AccountId) -> bool:
        for attempts in range(options.retries + 1):
            if attempts:
                await asyncio.sleep(retry_pause_s(attempts, random))
            result = await client.submit((sender, -1, receiver, 1))
            if result.reason not in RETRYABLE_REASONS:
                break
        return result.outcome == COMMITTED

    async def keep_sending() -> None:
        while time.monotonic() < end_s:
            if not await commits(*draw(client.topology, load, random)):
                tally.failed += 1
            elif begin_s <= time.monotonic() < end_s:
                tally.per_second += 1 / options.duration_s

    await asyncio.gather(*(keep_sending() for _ in range(CLIENTS)))
    return tally


def _compare(tallies: Mapping[str, Tally]) -> Iterator[Figure]:
    uniform = tallies[UNIFORM].per_second
    for load, (_, target) in HUBS.items():
        rate = tallies[load].per_second
        details = {"per second": rate, UNIFORM: uniform}
        yield Figure(
            f"{load}, over the uniform rate", rate / uniform if uniform else 0.0, target, True, details
        )
    yield Figure("transfers that failed", sum(tally.failed for tally in tallies.values()), 0)
