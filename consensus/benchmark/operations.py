"""Operations of mixed workloads, and the accounts of their customers and tellers.

An operation reads accounts, runs a transaction, or both. If both, the transaction uses the balances read,
on the condition that they are unchanged. The last accounts of a cluster are the vaults of its tellers. A
deposit moves money out of a vault and a withdrawal into one, so no operation changes the total.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

import msgspec

from consensus.benchmark.distribution import Picker, picker
from consensus.benchmark.generator import LoadError, Mix
from consensus.protocol.messages.entries import Condition
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId

VAULT_SHARE: Final = 0.01
"""Share of a cluster's accounts that are vaults (at least one): enough that none is contended or runs dry."""


class Seen(NamedTuple):
    """Version and balance of an account when it was read."""

    version: int
    balance: int


class Write(NamedTuple):
    """A transaction: flat legs and flat conditions as ``submit_nowait`` takes them."""

    legs: tuple[int, ...]
    conditions: tuple[int, ...] = ()


class Operation(msgspec.Struct, frozen=True):
    """The next operation of a client.

    Attributes:
        kind: its name in results.
        reads: accounts to read first, all at one point in time; empty for none.
        legs: the transaction, if it needs no read.
        decide: returns the transaction for the results of ``reads``, in their order; None if the operation
            only reads.
    """

    kind: str
    reads: tuple[AccountId, ...] = ()
    legs: tuple[int, ...] = ()
    decide: Callable[[Sequence[Seen]], Write] | None = None


class Operations(Protocol):
    """Generates random operations."""

    def operation(self) -> Operation: ...


class Branch(NamedTuple):
    """The customers and tellers of one cluster.

    Attributes:
        first: first account of the first customer; the other customers' accounts follow.
        customers: the number of customers.
        pick: returns the index of a random customer.
        vault: first account of the tellers.
        vaults: the number of teller accounts.
    """

    first: AccountId
    customers: int
    pick: Picker
    vault: AccountId
    vaults: int


def branches(topology: Topology, mix: Mix, seed: int, width: int) -> dict[ClusterId, Branch]:
    """The branch of every cluster with accounts.

    Args:
        topology: the initial placement of the accounts.
        mix: its ``distribution`` and ``skewness`` apply to the customers of a branch.
        seed: decides which customers are popular.
        width: accounts per customer.

    Raises:
        LoadError: a cluster has too few accounts, or there is no second cluster for transfers across
            clusters.
    """
    found: dict[ClusterId, Branch] = {}
    for cluster in topology.clusters:
        count = cluster.last_account - cluster.first_account + 1
        if count <= 0:
            continue
        vaults = max(1, int(count * VAULT_SHARE))
        customers = (count - vaults) // width
        if customers < 2:
            raise LoadError(
                f"cluster {cluster.id} has {count} accounts; two customers and a teller need {2 * width + 1}"
            )
        pick = picker(mix.distribution, customers, skewness=mix.skewness, seed=f"{seed}/{cluster.id}")
        vault = cluster.last_account - vaults + 1
        found[cluster.id] = Branch(cluster.first_account, customers, pick, vault, vaults)
    if mix.cross_pct and len(found) < 2:
        raise LoadError("cross-shard: needs two clusters with accounts or more")
    return found


def unchanged(accounts: Sequence[AccountId], seen: Sequence[Seen]) -> tuple[int, ...]:
    """The conditions that ``accounts`` are unchanged since they were ``seen``."""
    conditions: list[int] = []
    for account, (version, _) in zip(accounts, seen, strict=True):
        conditions += (account, Condition.VERSION_EQUALS, version)
    return tuple(conditions)
