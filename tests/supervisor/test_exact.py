"""PrintReshard on a test set: exactly its transactions are partitioned, however few they are."""

from __future__ import annotations

import random

import pytest

from consensus.protocol.topology_file import generate
from consensus.redistribution.plans import Placement, partition_exactly

Pairs = list[tuple[int, int]]
HUB: Pairs = [(11, 4011), (4011, 12), (13, 4011), (12, 13), (14, 4011)]


async def moves_of(transactions: Pairs, **sizes: int) -> tuple[list[tuple[int, int, int]], float, float]:
    return await partition_exactly(transactions, Placement(generate(**sizes)))


@pytest.mark.parametrize(
    ("transactions", "moves"),
    [
        (HUB, [(4011, 2, 1)]),
        ([(payee, payer) for payer, payee in HUB], [(4011, 2, 1)]),
        ([(7, 8), (4011, 4012), (7001, 7002)], []),
        ([(1, 6001), (2, 6001), (3001, 6002), (3002, 6002)], [(6001, 3, 1), (6002, 3, 2)]),
        ([], []),
    ],
)
async def test_only_accounts_that_a_transaction_asks_for_move(
    transactions: Pairs, moves: list[tuple[int, int, int]]
) -> None:
    found, _before, after = await moves_of(transactions)
    assert sorted(found) == moves
    assert after == 0


@pytest.mark.long
async def test_a_bank_of_few_accounts_or_one_cluster_does_not_fill_up_or_fail() -> None:
    """There is room for at least one more account, so no other account has to move."""
    assert await moves_of([(1, 4), (2, 4), (3, 4)], accounts=9) == ([(4, 2, 1)], 100.0, 0.0)
    assert await moves_of([(1, 2)], clusters=1) == ([], 0.0, 0.0)


@pytest.mark.long
async def test_thousands_are_partitioned_by_the_same_rule() -> None:
    """Each customer of 300 shops elsewhere; the shop joins most of them."""
    rng = random.Random(1)
    pairs = [(9 * shop + rng.randint(1, 3), 3_000 + 9 * shop) for shop in range(1, 301) for _ in range(8)]
    found, before, after = await moves_of(pairs)
    assert (before, after) == (100.0, 0.0)
    assert len(found) == 300
