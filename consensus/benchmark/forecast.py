"""Predicts how many transfers of a load will cross clusters on a running bank, and how many will abort.

It generates the same first operations as the load will, reads their accounts, and simulates the payments.
"""

import asyncio
import math
from collections.abc import Iterable, Sequence
from itertools import batched, islice
from typing import Final, NamedTuple

from consensus.benchmark.explain import percent
from consensus.benchmark.operations import AccountSnapshot, Operation
from consensus.benchmark.options import ANYBODY, BenchOptions
from consensus.benchmark.parameters import TRANSFERS
from consensus.benchmark.population import Population
from consensus.client.admin_client import Ask
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId

OPERATIONS_MAX: Final = 50_000
ACCOUNTS_PER_REQUEST: Final = 3_000
MANY_ABORTS_SHARE: Final = 0.1
ACROSS_POINTS_MAX: Final = 5
SHARE_TRANSFERS_MIN: Final = 20


class Forecast(NamedTuple):
    """How many of a load's first ``transfers`` will cross clusters, and how many will abort (``unpaid``).

    ``is_whole`` is false if the load may have more transfers than these.
    """

    transfers: int
    across: int
    unpaid: int
    is_whole: bool

    @property
    def across_pct(self) -> float:
        return 100 * self.across / max(1, self.transfers)

    def warning(self, load: BenchOptions) -> str:
        """A warning that many transfers will abort, with the options that help; "" if few will."""
        if self.unpaid < MANY_ABORTS_SHARE * max(1, self.transfers):
            return ""
        which = f"{'these' if self.is_whole else 'the first'} {self.transfers:,} transfers"
        some = f"About {self.unpaid:,} of {which} ({percent(self.unpaid / self.transfers)})"
        subject = f"All of {which}" if self.unpaid == self.transfers else some
        if self.transfers == 1:
            return f"The only transfer will abort, because its sender has too little money. {_remedies(load)}"
        return f"{subject} will abort, because their senders have too little money. {_remedies(load)}"

    def notice(self, load: BenchOptions) -> str:
        """A notice that the share across will not be the requested one, because accounts have moved.

        It is "" if the share is about as requested.
        """
        if (
            load.replay
            or load.mix != TRANSFERS
            or load.population != ANYBODY
            or self.transfers < SHARE_TRANSFERS_MIN
        ):
            return ""
        asked = load.cross_pct / 100
        chance_points = 300 * math.sqrt(asked * (1 - asked) / self.transfers)  # three standard deviations
        if abs(self.across_pct - load.cross_pct) <= max(ACROSS_POINTS_MAX, chance_points):
            return ""
        return (
            f"Accounts have moved, so about {self.across_pct:.0f} % of these transfers are predicted to "
            f"cross clusters, not the {load.cross_pct:g} % asked for."
        )


def _remedies(load: BenchOptions) -> str:
    if load.replay:
        return "A private bank gets enough money for all of them."
    smaller = "Fewer abort with --amount 1. " if load.amount_max > 1 else ""
    return (
        f"{smaller}A repeated load empties the same senders, unless it gets a new --transfer-seed. "
        "A private bank has more money."
    )


def drawn_operations(topology: Topology, load: BenchOptions) -> list[Operation]:
    """The operations with which ``load`` begins. Raises LoadError if the bank is too small for it."""
    planned = load.transactions or math.ceil(load.rate * load.duration_s) or OPERATIONS_MAX
    return list(islice(Population(topology, load).operations(), min(planned, OPERATIONS_MAX)))


def replayed_operations(path: str) -> list[Operation]:
    from consensus.benchmark.replay.transfers import Transfers  # it imports NumPy

    dues = islice(Transfers(path).dues(), OPERATIONS_MAX)
    return [Operation("transfer", legs=due.legs or ()) for due in dues]


async def forecast(topology: Topology, ask: Ask, operations: Sequence[Operation]) -> Forecast:
    """Read the accounts that ``operations`` use, and work out how many transfers will cross or abort.

    The accounts of a cluster that does not answer are assumed to be in their initial state.
    """
    accounts = await asyncio.to_thread(_accounts_of, operations)
    first_owners = ShardMap(topology).owners(accounts)
    owners = dict(zip(accounts, first_owners, strict=True))
    states = dict.fromkeys(accounts, AccountSnapshot(0, topology.initial_balance))
    held = await asyncio.gather(*(_held_by(cluster, accounts, ask) for cluster in topology.clusters))
    for cluster, its_states in zip(topology.clusters, held, strict=True):
        states |= its_states
        owners |= dict.fromkeys(its_states, cluster.id)
    counts = await asyncio.to_thread(_pay, operations, states, owners)
    return Forecast(*counts, is_whole=len(operations) < OPERATIONS_MAX)


async def owners_now(topology: Topology, ask: Ask, accounts: list[AccountId]) -> list[ClusterId]:
    """The cluster that owns each of ``accounts``, which are in ascending order.

    An account that no cluster reports is assumed not to have moved.
    """
    owners = dict(zip(accounts, ShardMap(topology).owners(accounts), strict=True))
    held = await asyncio.gather(*(_held_by(cluster, sorted(owners), ask) for cluster in topology.clusters))
    for cluster, its_states in zip(topology.clusters, held, strict=True):
        owners |= dict.fromkeys(its_states, cluster.id)
    return [owners[account] for account in accounts]


def _accounts_of(operations: Iterable[Operation]) -> list[AccountId]:
    accounts: set[AccountId] = set()
    for operation in operations:
        legs = _legs(operation, dict.fromkeys(operation.reads, AccountSnapshot(0, 0)))
        accounts.update(operation.reads, legs[::2])
    return sorted(accounts)


def _legs(operation: Operation, states: dict[AccountId, AccountSnapshot]) -> tuple[int, ...]:
    if operation.decide is None:
        return operation.legs
    return operation.decide([states[account] for account in operation.reads]).legs


async def _held_by(cluster: Cluster, accounts: list[AccountId], ask: Ask) -> dict[AccountId, AccountSnapshot]:
    states: dict[AccountId, AccountSnapshot] = {}
    nodes = list(cluster.members)
    for ids in batched(accounts, ACCOUNTS_PER_REQUEST):
        while nodes and (page := await ask(nodes[0], "accounts", ids=ids)) is None:
            del nodes[0]
        if not nodes:
            break
        states |= {
            account: AccountSnapshot(version, money) for account, money, version, _ in page["accounts"]
        }
    return states


def _pay(
    operations: Iterable[Operation],
    states: dict[AccountId, AccountSnapshot],
    owners: dict[AccountId, ClusterId],
) -> tuple[int, int, int]:
    transfers = across = unpaid = 0
    for operation in operations:
        legs = _legs(operation, states)
        if not legs:
            continue
        changes = list(zip(legs[::2], legs[1::2], strict=True))
        transfers += 1
        across += len({owners[account] for account, _ in changes}) > 1
        if any(states[account].balance + change < 0 for account, change in changes):
            unpaid += 1
            continue
        for account, change in changes:
            version, balance = states[account]
            states[account] = AccountSnapshot(version + 1, balance + change)
    return transfers, across, unpaid
