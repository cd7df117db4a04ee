"""Long queues and wide transactions."""

import asyncio
import random
import time
from collections import Counter

import pytest

from tests.virtual.bank import Setup, on_virtual_bank
from tests.virtual.test_aborts import checked_client, pay
from tests.virtual.waiters import Waiters

pytestmark = pytest.mark.long
FAR = Setup(clusters=3, nodes=1, balance=10**6, far_s=0.015)


@pytest.mark.parametrize("is_local", [True, False], ids=["within a cluster", "across clusters"])
@on_virtual_bank(FAR)
async def test_a_wide_transaction_that_was_held_up_commits_among_busy_accounts(bank, is_local):
    dice, ends = random.Random(1), Counter()

    async def keep_busy(account):
        while time.monotonic() < closes_s:
            await asyncio.sleep(dice.uniform(0, 0.02))
            ends[await pay(client, account, 100 + account)] += 1

    with Waiters().watching():
        async with checked_client(bank, {3: 0}, causes=set()) as client:
            closes_s = time.monotonic() + 0.9
            bank.processes[3].pause(0.35)
            load = asyncio.gather(pay(client, 1, 250), pay(client, 1, 251), *map(keep_busy, range(2, 17)))
            await asyncio.sleep(0.05)
            receivers = [*range(2, 16), 16 if is_local else 150]
            wide = await client.submit([(1, -15), *((account, 1) for account in receivers)])
            assert wide.outcome == "committed" and time.monotonic() < closes_s - 0.2
            await load
    assert set(ends) == {"committed"}


@on_virtual_bank(FAR)
async def test_a_transfer_to_a_hub_costs_no_more_work_in_a_longer_queue(bank):
    async def reads_per_transfer(count):
        with Waiters().watching() as waiters:
            ends = await asyncio.gather(*(pay(client, 1 + 2 * i // count, 150) for i in range(count)))
        assert set(ends) == {"committed"}
        return waiters.reads / count

    async with bank.client() as client:
        assert await reads_per_transfer(2_400) < 2.5 * await reads_per_transfer(300)


@on_virtual_bank(Setup(clusters=3, nodes=1, balance=10**6, far_s=0.15))
async def test_a_long_line_for_a_hub_does_not_fail_the_transfers_to_one_of_its_payers(bank):
    with Waiters().watching():
        async with bank.client() as client:
            line = asyncio.gather(*(pay(client, 1 + i // 50, 150) for i in range(2_000)))
            await asyncio.sleep(1.2)
            assert await pay(client, 250, 40) == "committed" and not line.done()
            await line
