"""Loads under which transfers must not abort for the sake of strangers, or of a wrong clock."""

import asyncio
import random
import time
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from tests.virtual.aborts import Aborts
from tests.virtual.bank import Setup, on_virtual_bank, until

pytestmark = pytest.mark.long
THREE = Setup(clusters=3, nodes=1, balance=10**6)


@asynccontextmanager
async def checked_client(bank, struck_s, causes=None):
    with Aborts(bank).watching() as aborts:
        async with bank.client() as client:
            await client.ready()
            yield client
    found = aborts.check(struck_s)
    assert causes is None or set(found) == causes


async def pay(client, sender, receiver):
    result = await client.submit([(sender, -1), (receiver, 1)])
    return result.reason or result.outcome


async def stream(client, senders, receivers, rate, span_s=1.5):
    dice, paying = random.Random(f"{senders} {receivers}"), []
    for _ in range(int(rate * span_s)):
        paying.append(asyncio.create_task(pay(client, dice.choice(senders), dice.choice(receivers))))
        await asyncio.sleep(dice.expovariate(rate))
    return Counter(await asyncio.gather(*paying))


@on_virtual_bank(THREE)
async def test_transfers_do_not_time_out_with_a_stranger_that_pays_their_receiver(bank):
    async with checked_client(bank, {3: time.monotonic()}) as client:
        await pay(client, 99, 299)
        bank.kill(3)
        stuck = asyncio.create_task(pay(client, 1, 250))
        await asyncio.sleep(0.05)
        ends = await asyncio.gather(*(pay(client, each, 100 + i) for i in range(2, 12) for each in (1, i)))
        assert await stuck == "participant_unavailable"
    assert ends[1::2] == ["committed"] * 10


@on_virtual_bank(THREE)
async def test_an_account_that_stays_locked_stops_no_other_merchant(bank):
    merchant, locked = 150, 160
    async with checked_client(bank, {3: time.monotonic()}, causes={"abort by locks"}) as client:
        client.submit_nowait((250, -1, locked, 1), lambda result: None)
        await until(lambda: locked in bank.leader(2).replica.machine.state.cross.locks)
        bank.kill(3)
        others, *_ = await asyncio.gather(
            stream(client, range(1, 41), [merchant], 100),
            stream(client, range(41, 51), [merchant], 60),
            stream(client, range(41, 51), [locked], 60),
        )
    assert others["committed"] >= 0.9 * others.total()


@on_virtual_bank(replace(THREE, sync_s=0.005))
async def test_transactions_that_lock_nothing_for_lack_of_money_time_nobody_out(bank):
    async with checked_client(bank, {}) as client:
        await pay(client, 99, 299)
        legs = [(1, -2 * THREE.balance), (150, THREE.balance), (250, THREE.balance)]
        results = await asyncio.gather(*(client.submit(legs) for _ in range(100)))
    assert {result.reason for result in results} == {"insufficient_funds"}


@on_virtual_bank(replace(THREE, accounts=60, far_s=0.015, skews_s={1: 2}))
async def test_a_hub_whose_clock_is_ahead_still_pays(bank):
    async with checked_client(bank, {}) as client:
        paid, _ = await asyncio.gather(
            stream(client, [1], range(2, 61), 100), stream(client, range(2, 61), [1], 250)
        )
    assert paid["committed"] >= 0.9 * paid.total()
