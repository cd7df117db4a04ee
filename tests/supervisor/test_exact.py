"""``partition_exactly`` plans account moves so that the fewest of the given transactions cross clusters.

The shell's PrintReshard command uses it for the transactions of a test set, however few they are. In the
default topology, cluster 1 has accounts 1-3000, cluster 2 has 3001-6000, and cluster 3 has 6001-9000.
"""

import random

import pytest

from consensus.protocol.topology_file import generate
from consensus.redistribution.plans import Placement, partition_exactly

type Transactions = list[tuple[int, int]]
"""Each transaction is (payer, payee)."""
HUB_TRANSACTIONS: Transactions = [(11, 4011), (4011, 12), (13, 4011), (12, 13), (14, 4011)]
"""Account 4011 of cluster 2 is a hub: it trades with four accounts of cluster 1."""


async def plan_moves(
    transactions: Transactions, **sizes: int
) -> tuple[list[tuple[int, int, int]], float, float]:
    """Return the moves, and the percentages of cross-cluster transactions before and after them.

    Each move is (account, old cluster, new cluster).
    """
    return await partition_exactly(transactions, Placement(generate(**sizes)))


@pytest.mark.parametrize(
    ("transactions", "expected_moves"),
    [
        (HUB_TRANSACTIONS, [(4011, 2, 1)]),
        ([(payee, payer) for payer, payee in HUB_TRANSACTIONS], [(4011, 2, 1)]),
        ([(7, 8), (4011, 4012), (7001, 7002)], []),
        ([(1, 6001), (2, 6001), (3001, 6002), (3002, 6002)], [(6001, 3, 1), (6002, 3, 2)]),
        ([], []),
    ],
)
@pytest.mark.long
async def test_only_accounts_in_cross_cluster_transactions_move(
    transactions: Transactions, expected_moves: list[tuple[int, int, int]]
) -> None:
    moves, _percent_before, percent_after = await plan_moves(transactions)
    assert sorted(moves) == expected_moves
    assert percent_after == 0


@pytest.mark.long
async def test_bank_with_few_accounts_or_one_cluster_is_partitioned() -> None:
    """Even a tiny cluster has room for one more account, so no other account has to move out."""
    assert await plan_moves([(1, 4), (2, 4), (3, 4)], accounts=9) == ([(4, 2, 1)], 100.0, 0.0)
    assert await plan_moves([(1, 2)], clusters=1) == ([], 0.0, 0.0)


@pytest.mark.long
async def test_thousands_of_transactions_are_partitioned_exactly() -> None:
    """Each of 300 shops in cluster 2 has up to three customers in cluster 1. One move per shop is enough."""
    rng = random.Random(1)
    transactions = [
        (9 * shop + rng.randint(1, 3), 3_000 + 9 * shop) for shop in range(1, 301) for _ in range(8)
    ]
    moves, percent_before, percent_after = await plan_moves(transactions)
    assert (percent_before, percent_after) == (100.0, 0.0)
    assert len(moves) == 300
