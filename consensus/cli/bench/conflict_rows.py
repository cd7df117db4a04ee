"""The measurements of ``make bench`` in which transactions compete for busy accounts in several clusters.

Loads with two or more such accounts (*hubs*) are compared with a simpler load, in which one hub always pays.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from random import Random
from typing import Any, Final

from consensus.benchmark.options import BenchOptions
from consensus.cli.bench.bulk_rows import OnNewBank
from consensus.cli.bench.harness import Figure, Group
from consensus.cli.bench.hub_rows import CLIENTS, Tally
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId
from consensus.supervisor.audit import audit

type Legs = list[tuple[AccountId, int]]
type Load = Callable[[Sequence[Cluster], Random], Legs]
"""A function that draws one random transaction of a load.

The busy accounts (*hubs*) in these loads are the first accounts of their clusters.
"""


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


DONORS: Final = 50
ONE_HUB: Final = "one hub pays with a fee"
LOADS: Final[dict[str, tuple[Load, float]]] = {
    ONE_HUB: (_one_hub, 1.0),
    "two hubs pay each other": (_two_hubs, 0.65),
    "three hubs pay with fees": (_three_hubs, 0.37),
    "six hubs pay each other": (_six_hubs, 0.48),
}
"""For each load: the function that draws its transactions, and its target throughput.

The target is a fraction of the throughput of the load ``ONE_HUB``.
"""


def group(on_new_bank: OnNewBank, options: BenchOptions) -> Group:
    async def measure(topology: Topology, secret: str, seed: int) -> dict[str, Any]:
        random = Random(seed)
        async with BankClient(topology, secret) as client, AdminClient(topology, secret) as admin:
            await _fund_the_hubs(client)
            names = random.sample(list(LOADS), len(LOADS))
            tallies = {name: await _send(client, LOADS[name][0], options, random) for name in names}
            return {"figures": list(_compare(tallies)), **await audit(admin)}

    return Group(
        f"conflicts across clusters, {CLIENTS} clients",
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


async def _send(client: BankClient, load: Load, options: BenchOptions, random: Random) -> Tally:
    tally = Tally()
    begin_s = time.monotonic() + options.warmup_s
    end_s = begin_s + options.duration_s

    async def keep_sending() -> None:
        while time.monotonic() < end_s:
            if (await client.submit(load(client.topology.clusters, random))).outcome != COMMITTED:
                tally.failed += 1
            elif begin_s <= time.monotonic() < end_s:
                tally.per_second += 1 / options.duration_s

    await asyncio.gather(*(keep_sending() for _ in range(CLIENTS)))
    return tally


def _compare(tallies: Mapping[str, Tally]) -> Iterator[Figure]:
    one_hub = tallies[ONE_HUB].per_second
    for name, (_, aim) in LOADS.items():
        if name != ONE_HUB:
            rate = tallies[name].per_second
            details = {"per second": rate, "one hub": one_hub}
            yield Figure(
                f"{name}, over one hub's rate", rate / one_hub if one_hub else 0.0, aim, True, details
            )
    yield Figure("transactions that failed", sum(tally.failed for tally in tallies.values()), 0)
