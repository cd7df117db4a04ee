"""The building blocks of mixed workloads (SmallBank, YCSB): operations, and the roles of accounts.

An operation reads accounts, runs a transaction, or does both. If it does both, the transaction is computed
from the balances that were read, and commits only if they are unchanged.

The accounts of a cluster form a *branch*. Most belong to customers. The last few are *vaults*, each of which
stands for the cash of one bank teller. A deposit moves money from a vault to a customer, and a withdrawal
moves it back, so no operation changes the bank's total.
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
"""The share of a cluster's accounts that are vaults: enough that no vault is contended or runs dry."""


class Seen(NamedTuple):
    """Version and balance of an account when it was read."""

    version: int
    balance: int


class Write(NamedTuple):
    """A transaction, in the form that ``submit_nowait`` accepts.

    ``legs`` is (account, delta, account, delta, …). ``conditions`` is (account, kind, value, …).
    """

    legs: tuple[int, ...]
    conditions: tuple[int, ...] = ()


class Operation(msgspec.Struct, frozen=True):
    """The next operation of a client.

    Attributes:
        kind: its name in results.
        reads: accounts to read first, all at one point in time; empty for none.
        legs: the transaction, if it needs no read.
        decide: builds the transaction from the results of ``reads``, which it gets in the same order. It is
            None unless the operation both reads and writes.
    """

    kind: str
    reads: tuple[AccountId, ...] = ()
    legs: tuple[int, ...] = ()
    decide: Callable[[Sequence[Seen]], Write] | None = None


class Operations(Protocol):
    """Generates random operations."""

    def operation(self) -> Operation: ...


class Branch(NamedTuple):
    """The customer accounts and vault accounts of one cluster.

    Attributes:
        first: the number of the first customer account; the others follow consecutively.
        customers: the number of customers.
        pick: returns the index of a random customer.
        vault: the first vault account.
        vaults: the number of vault accounts.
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
    by_cluster: dict[ClusterId, Branch] = {}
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
        first_vault = cluster.last_account - vaults + 1
        by_cluster[cluster.id] = Branch(cluster.first_account, customers, pick, first_vault, vaults)
    if mix.cross_pct and len(by_cluster) < 2:
        raise LoadError("cross-shard: needs two clusters with accounts or more")
    return by_cluster


def unchanged(accounts: Sequence[AccountId], seen: Sequence[Seen]) -> tuple[int, ...]:
    """Build transaction conditions that require ``accounts`` to still have the versions in ``seen``."""
    conditions: list[int] = []
    for account, (version, _) in zip(accounts, seen, strict=True):
        conditions += (account, Condition.VERSION_EQUALS, version)
    return tuple(conditions)
