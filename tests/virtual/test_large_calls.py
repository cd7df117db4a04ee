"""A large ``transfer_many`` sends its transfers within clusters as bulks of their own."""

import asyncio

import numpy as np
import pytest

from tests.virtual.bank import Setup, on_virtual_bank

BULKS_OF_100 = {"consensus.client.bulks.bulk_call:BULK_MAX": 100, "consensus.client.bulks.bulk_call:SMALL": 4}
SETUP = Setup(nodes=1, accounts=60, balance=1_000, constants=BULKS_OF_100)


def columns(count, across_of_20):
    """Each cluster pays ``count`` transfers of 1. Those that cross go to the next cluster."""
    step, home = np.divmod(np.arange(3 * count), 3)
    to = (home + (step % 20 < across_of_20)) % 3
    return 1 + 20 * home + step % 19, 2 + 20 * to + step % 19, np.ones(3 * count, int)


def two_phase_commits(result):
    return sum(len(run.result.clusters) > 1 for run in result.runs)


@pytest.mark.parametrize(
    ("count", "across_of_20", "bulks", "commits"),
    [(400, 1, 15, 3), (100, 1, 3, 3), (400, 17, 12, 12), (400, 0, 12, 0)],
)
@on_virtual_bank(SETUP)
async def test_a_call_is_split_only_to_save_two_phase_commits(bank, count, across_of_20, bulks, commits):
    async with bank.client() as client:
        calls = [client.transfer_many(*columns(count, across_of_20)) for _ in range(2)]
        for result in await asyncio.gather(*calls):
            assert (result.committed, len(result.runs), two_phase_commits(result)) == (
                3 * count,
                bulks,
                commits,
            )


@on_virtual_bank(SETUP)
async def test_transfers_between_two_clusters_keep_their_order(bank):
    """All the money of account 1 goes round, and that of account 10 lasts for its first 60 transfers."""
    rows = []
    for _ in range(90):
        rows += [(1, 2, 1_000), (2, 3, 2_000), (10, 21, 16), (3, 2, 2_000), (2, 1, 1_000)]
    rows[2] = (10, 22, 56)
    async with bank.client() as client:
        result = await client.transfer_many(*zip(*rows, strict=True))
    assert result.statuses[2::5] == ["committed"] * 60 + ["insufficient_funds"] * 30
    assert (result.committed, two_phase_commits(result)) == (420, 1)


@on_virtual_bank(SETUP)
async def test_a_dead_cluster_holds_up_only_its_own_transfers(bank):
    senders, receivers, amounts = columns(400, 1)
    async with bank.client() as client:
        await client.transfer_many(senders, receivers, amounts)
        bank.kill(3)
        result = await client.transfer_many(senders, receivers, amounts)
        assert ((np.array(result.statuses) == "committed") == ((senders <= 40) & (receivers <= 40))).all()
        bank.start(3)
        assert (await client.transfer_many(senders, receivers, amounts, resume=result.progress)).complete
        change = np.bincount(receivers, minlength=61) - np.bincount(senders, minlength=61)
        assert [*(await client.balances(range(1, 61))).values()] == (1_000 + 2 * change[1:]).tolist()
