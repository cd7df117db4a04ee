"""The building blocks of mixed workloads (SmallBank, YCSB): operations, and the roles of accounts.

An operation reads accounts, runs a transaction, or does both. If it does both, it builds the transaction from
the balances that it read. The transaction then commits only if those accounts have not changed since.

The accounts of a cluster form a *branch*. Most accounts belong to customers. The last few are *vaults*, each
of which stands for the cash of one bank teller. A deposit moves money from a vault to a customer, and a
withdrawal moves it back, so no operation changes the bank's total.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

import msgspec

from consensus.benchmark.distribution import Picker, picker
from consensus.benchmark.generator import LoadError, Mix
from consensus.protocol.messages.entries import Condition
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId

VAULT_SHARE: Final = 0.01
"""The share of a cluster's accounts that are *vaults*, which hold the bank's cash for deposits.

With this many vaults, transactions rarely wait for the same one, and none runs out of money.
"""


class AccountSnapshot(NamedTuple):
    version: int
    balance: int


class Write(NamedTuple):
    """A transaction, with flat ``legs`` and ``conditions`` as ``BankClient.submit_nowait`` accepts them."""

    legs: tuple[int, ...]
    conditions: tuple[int, ...] = ()


class Operation(msgspec.Struct, frozen=True):
    """The next operation of a client.

    Attributes:
        kind: the name under which the benchmark results count it.
        reads: accounts to read first, all at one point in time; empty if it reads nothing.
        legs: the legs of the transaction (see :class:`Write`), if the operation writes without reading.
        decide: builds the transaction, if the operation both reads and writes; otherwise None. Its argument
            holds the version and balance of each account, in the order of ``reads``.
    """

    kind: str
    reads: tuple[AccountId, ...] = ()
    legs: tuple[int, ...] = ()
    decide: Callable[[Sequence[AccountSnapshot]], Write] | None = None


class Operations(Protocol):
    def operation(self) -> Operation: ...


class Branch(NamedTuple):
    """The accounts of one cluster, divided into those of customers and *vaults*, which hold the bank's cash.

    The customers' accounts begin at the id ``first``, and the vaults at the id ``vault``.
    """

    first: AccountId
    customers: int
    pick: Picker
    vault: AccountId
    vaults: int


def branches(topology: Topology, mix: Mix, seed: int, width: int) -> dict[ClusterId, Branch]:
    """Divide each cluster's accounts into customers, of ``width`` accounts each, and vaults."""
    branch_by_cluster: dict[ClusterId, Branch] = {}
    for cluster in topology.first_clusters:
        account_count = cluster.last_account - cluster.first_account + 1
        vault_count = max(1, int(account_count * VAULT_SHARE))
        customer_count = (account_count - vault_count) // width
        if customer_count < 2:
            raise LoadError(
                f"cluster {cluster.id} has {account_count} accounts; "
                f"two customers and a teller need {2 * width + 1}"
            )
        pick_customer = picker(
            mix.distribution, customer_count, skewness=mix.skewness, seed=f"{seed}/{cluster.id}"
        )
        first_vault = cluster.last_account - vault_count + 1
        branch_by_cluster[cluster.id] = Branch(
            cluster.first_account, customer_count, pick_customer, first_vault, vault_count
        )
    if mix.cross_pct and len(branch_by_cluster) < 2:
        raise LoadError("cross-shard: needs two clusters with accounts or more")
    return branch_by_cluster


def version_conditions(accounts: Sequence[AccountId], seen: Sequence[AccountSnapshot]) -> tuple[int, ...]:
    conditions: list[int] = []
    for account, (version, _) in zip(accounts, seen, strict=True):
        conditions += (account, Condition.VERSION_EQUALS, version)
    return tuple(conditions)
