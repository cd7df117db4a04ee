"""The measurements of ``make bench`` in which transactions across clusters compete for busy accounts.

Those accounts, the *hubs*, are the first accounts of their clusters.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.stream import RETRYABLE_REASONS, retry_pause_s
from consensus.cli.bench.bulk_rows import OnNewBank
from consensus.cli.bench.harness import Figure, Group
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId
from consensus.supervisor.audit import audit

CLIENTS: Final = 100
DONORS: Final = 50

type Legs = list[tuple[AccountId, int]]
type Draw = Callable[[Sequence[Cluster], Random], Legs]


class Comparison(NamedTuple):
    """Loads that run on one bank, and whose rates are compared with that of the simpler ``baseline``.

    ``loads`` has each load's function, and its target as a fraction of the baseline's rate. In the report,
    the baseline is called ``baseline_name``, its rate ``baseline_rate``, and what is sent ``noun``.
    """

    title: str
    baseline: Draw
    baseline_name: str
    baseline_rate: str
    noun: str
    loads: Mapping[str, tuple[Draw, float]]
    funds_hubs: bool = False
    retries: bool = False


def _anybody(cluster: Cluster, random: Random) -> AccountId:
    return random.randint(cluster.first_account, cluster.last_account)


def _uniform(clusters: Sequence[Cluster], random: Random) -> Legs:
    home, other = random.sample(clusters, 2)
    return [(_anybody(home, random), -1), (_anybody(other, random), 1)]


def _with_the_hub(paid_share: float, clusters: Sequence[Cluster], random: Random) -> Legs:
    hub, partner = clusters[0].first_account, _anybody(random.choice(clusters[1:]), random)
    payer, receiver = (hub, partner) if random.random() < paid_share else (partner, hub)
    return [(payer, -1), (receiver, 1)]


def _with_a_fee(payer: AccountId, receiver: AccountId, collector: AccountId) -> Legs:
    return [(payer, -2), (receiver, 1), (collector, 1)]


def _customer(cluster: Cluster, random: Random) -> AccountId:
    return random.randint(cluster.first_account + 3, cluster.last_account)


def _one_hub(clusters: Sequence[Cluster], random: Random) -> Legs:
    return _with_a_fee(clusters[0].first_account, _customer(clusters[1], random), clusters[2].first_account)


def _two_hubs(clusters: Sequence[Cluster], random: Random) -> Legs:
    payer, receiver = random.sample(clusters[:2], 2)
    return _with_a_fee(payer.first_account, receiver.first_account, clusters[2].first_account)


def _three_hubs(clusters: Sequence[Cluster], random: Random) -> Legs:
    payer, receiver, collector = random.choices(clusters[:3], k=3)
    return _with_a_fee(payer.first_account, _customer(receiver, random), collector.first_account + 1)


def _six_hubs(clusters: Sequence[Cluster], random: Random) -> Legs:
    """Draw a transaction among six hubs: three in the first cluster, two in the second, one in the third."""
    hubs = [cluster.first_account + i for index, cluster in enumerate(clusters[:3]) for i in range(3 - index)]
    payer, *receivers = random.sample(hubs, random.randint(2, 4))
    return [(payer, -len(receivers)), *[(receiver, 1) for receiver in receivers]]


ONE_HUB: Final = Comparison(
    "hubs, all cross",
    _uniform,
    "uniform",
    "the uniform rate",
    "transfers",
    {
        "a hub pays": (partial(_with_the_hub, 1.0), 1.0),
        "a hub receives": (partial(_with_the_hub, 0.0), 0.8),
        "a hub does both": (partial(_with_the_hub, 0.5), 0.5),
    },
    retries=True,
)
SEVERAL_HUBS: Final = Comparison(
    "conflicts across clusters",
    _one_hub,
    "one hub",
    "one hub's rate",
    "transactions",
    {
        "two hubs pay each other": (_two_hubs, 0.65),
        "three hubs pay with fees": (_three_hubs, 0.37),
        "six hubs pay each other": (_six_hubs, 0.48),
    },
    funds_hubs=True,
)
COMPARISONS: Final = (ONE_HUB, SEVERAL_HUBS)


def group(comparison: Comparison, on_new_bank: OnNewBank, options: BenchOptions) -> Group:
    draws = [(comparison.baseline_name, comparison.baseline)]
    draws += [(name, draw) for name, (draw, _) in comparison.loads.items()]
    retries = options.retries if comparison.retries else 0

    async def measure(topology: Topology, secret: str, seed: int) -> dict[str, Any]:
        random, rates, failed = Random(seed), {}, 0
        async with BankClient(topology, secret) as client, AdminClient(topology, secret) as admin:
            if comparison.funds_hubs:
                await _fund_the_hubs(client)
            for name, draw in random.sample(draws, len(draws)):
                counts = await _send(client, draw, options, retries, random)
                rates[name] = counts["measured"] / options.duration_s
                failed += counts["failed"]
            return {"figures": list(_compare(comparison, rates, failed)), **await audit(admin)}

    return Group(
        f"{comparison.title}, {CLIENTS} clients",
        {"four loads": lambda seed: on_new_bank(partial(measure, seed=seed))},
        lambda results: results["four loads"]["figures"],
    )


async def _fund_the_hubs(client: BankClient) -> None:
    """Move the money of each cluster's last accounts to its hub, so that the hub can pay in a long run.

    Those accounts only receive during the run, so they can spare it.
    """
    for cluster in client.topology.clusters:
        for donor in range(cluster.last_account - DONORS, cluster.last_account):
            await client.transfer(donor + 1, cluster.first_account, client.topology.initial_balance)


async def _send(
    client: BankClient, draw: Draw, options: BenchOptions, retries: int, random: Random
) -> Counter[str]:
    counts: Counter[str] = Counter()
    begin_s = time.monotonic() + options.warmup_s
    end_s = begin_s + options.duration_s

    async def commits(legs: Legs) -> bool:
        for attempts in range(retries + 1):
            if attempts:
                await asyncio.sleep(retry_pause_s(attempts, random))
            result = await client.submit(legs)
            if result.reason not in RETRYABLE_REASONS:
                break
        return result.outcome == COMMITTED

    async def keep_sending() -> None:
        while time.monotonic() < end_s:
            if not await commits(draw(client.topology.clusters, random)):
                counts["failed"] += 1
            elif begin_s <= time.monotonic() < end_s:
                counts["measured"] += 1

    await asyncio.gather(*(keep_sending() for _ in range(CLIENTS)))
    return counts


def _compare(comparison: Comparison, rates: Mapping[str, float], failed: int) -> Iterator[Figure]:
    baseline = rates[comparison.baseline_name]
    for name, (_, target) in comparison.loads.items():
        share = rates[name] / baseline if baseline else 0.0
        details = {"per second": rates[name], comparison.baseline_name: baseline}
        yield Figure(f"{name}, over {comparison.baseline_rate}", share, target, True, details)
    yield Figure(f"{comparison.noun} that failed", failed, 0)
