"""Defines the *window*: the sample of recent transactions from which a redistribution is planned.

A redistribution moves accounts between clusters. To plan it, the window is turned into a hypergraph: accounts
become *vertices*, and transactions become *nets* (hyperedges). The parameter ``seen`` is always a window.
"""

from dataclasses import dataclass

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled
from consensus.redistribution.partitioner.hypergraph import Hypergraph, build


@dataclass(frozen=True, slots=True)
class Window:
    """Transactions over accounts 0 … n - 1, oldest first.

    In the shapes below, t is the number of stored transactions, and p is the sum of their sizes.

    Attributes:
        vertices: n, the number of accounts, with or without traffic.
        start: shape (t + 1,); transaction i touches ``accounts[start[i]:start[i + 1]]``.
        accounts: shape (p,): the accounts of all transactions, one transaction after another.
        weight: shape (t,): how often each transaction occurred, 1 or more.
        reads: shape (n,): the number of reads of each account. Reads add to an account's load (its number of
            accesses), but do not connect it to other accounts.
    """

    vertices: int
    start: Ints
    accounts: Ids
    weight: Ints
    reads: Ints

    @property
    def count(self) -> int:
        """The number of transactions, each counted as often as it occurred."""
        return int(self.weight.sum())


def window(
    vertices: int, start: Ints, accounts: Ids, weight: Ints | None = None, reads: Ints | None = None
) -> Window:
    """Make a window. By default each transaction occurred once and there are no reads.

    Raises:
        ValueError: an account is not from 0 to ``vertices`` - 1, or shapes disagree.
    """
    transaction_count = len(start) - 1
    weight = np.ones(transaction_count, dtype=np.int64) if weight is None else weight
    reads = np.zeros(vertices, dtype=np.int64) if reads is None else reads
    if (
        transaction_count < 0
        or len(weight) != transaction_count
        or len(reads) != vertices
        or int(start[-1]) != len(accounts)
    ):
        raise ValueError("window: the lengths of its arrays disagree")
    if len(accounts) and not (int(accounts.min()) >= 0 and int(accounts.max()) < vertices):
        raise ValueError(f"window: an account is not from 0 to {vertices - 1}")
    return Window(
        vertices,
        np.ascontiguousarray(start, dtype=np.int64),
        np.ascontiguousarray(accounts, dtype=np.int32),
        np.ascontiguousarray(weight, dtype=np.int64),
        np.ascontiguousarray(reads, dtype=np.int64),
    )


def hypergraph(seen: Window) -> Hypergraph:
    """Build the hypergraph of a window. A vertex has two weights: its number of accounts (1) and its load."""
    load = seen.reads + _transactions_per_account(seen.vertices, seen.start, seen.accounts, seen.weight)
    vertex_weights = np.column_stack((np.ones(seen.vertices, dtype=np.int64), load))
    return build(seen.start, seen.accounts, seen.weight, vertex_weights)


def cross_shard_pct(seen: Window, part: Ids) -> float:
    """The percentage of transactions that cross clusters if account i is in cluster ``part[i]``."""
    total = seen.count
    if not total:
        return 0.0
    return 100.0 * _count_cross_cluster(seen.start, seen.accounts, seen.weight, part) / total


@compiled
def _transactions_per_account(vertices: int, start: Ints, accounts: Ids, weight: Ints) -> Ints:
    counts = np.zeros(vertices, dtype=np.int64)
    for transaction in range(len(weight)):
        for at in range(start[transaction], start[transaction + 1]):
            counts[accounts[at]] += weight[transaction]
    return counts


@compiled
def _count_cross_cluster(start: Ints, accounts: Ids, weight: Ints, part: Ids) -> int:
    total = 0
    for transaction in range(len(weight)):
        for at in range(start[transaction] + 1, start[transaction + 1]):
            if part[accounts[at]] != part[accounts[start[transaction]]]:
                total += weight[transaction]
                break
    return int(total)
