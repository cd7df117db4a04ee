"""Transactions of any shape that are sent together, and need the same accounts, do not abort each other."""

import asyncio
import random
import time
from collections import Counter
from dataclasses import replace

import pytest

from consensus.protocol.messages.entries import Condition
from consensus.supervisor.consistent_cut import take_cut
from tests.virtual.bank import Setup, on_virtual_bank, run, until

pytestmark = pytest.mark.long
FAR = Setup(clusters=3, nodes=1, balance=10**6, far_s=0.03)
"""A two-phase commit takes so long that a line of 2,000 outlasts every timeout."""
HUBS = (1, 2, 101, 102, 201, 202)


def at_random(dice):
    payer, *others = dice.sample(HUBS, dice.randint(1, 3)) + dice.sample(
        range(10, 300, 7), dice.randint(1, 3)
    )
    deltas = {account: dice.randint(-2, 3) for account in others}
    return [(payer, -sum(deltas.values()) - 1), *deltas.items(), (dice.choice((3, 103, 203)), 1)]


SHAPES = {
    "fee with the payer": lambda n, _: [(1, -10), (110 + n % 90, 9), (2, 1)],
    "fee with the seller": lambda n, _: [(1, -10), (110 + n % 90, 9), (101, 1)],
    "fee in a third cluster": lambda n, _: [(1, -10), (110 + n % 90, 9), (201, 1)],
    "sellers everywhere": lambda n, dice: [(1, -10), (dice.randint(3, 300), 9), (2, 1)],
    "buyers everywhere": lambda n, dice: [(dice.randint(3, 200), -10), (250 + n % 50, 9), (1, 1)],
    "two payers": lambda n, _: [(1, -5), (101, -5), (210 + n % 90, 9), (2, 1)],
    "opposite directions": lambda n, _: [((1, 101)[n % 2], -10), ((101, 1)[n % 2], 9), (201, 1)],
    "a ring": lambda n, _: [(1 + n % 3 * 100, -10), (1 + (n + 1) % 3 * 100, 9), (2, 1)],
    "at random": lambda n, dice: at_random(dice),
}


async def end_of(client, legs, conditions=()):
    result = await client.submit(legs, conditions, deadline_s=600)
    return result.reason or result.outcome


@pytest.mark.parametrize("shape", SHAPES)
@on_virtual_bank(FAR)
async def test_no_transaction_of_a_batch_aborts_for_another(bank, shape):
    dice, count = random.Random(1), 300 if shape == "at random" else 2_000
    async with bank.client() as client:
        ends = await asyncio.gather(*(end_of(client, SHAPES[shape](n, dice)) for n in range(count)))
    assert Counter(ends) == {"committed": count}


SLOW = {
    "links": replace(FAR, accounts=9_000, far_s=0.2),
    "disks": replace(FAR, accounts=9_000, far_s=0.001, sync_s=0.15, nodes=3),
}


def payout_anywhere(dice):
    payer, seller, fee = (dice.choice((0, 3_000, 6_000)) for _ in range(3))
    return [(payer + 1, -10), (seller + dice.randint(10, 2_900), 9), (fee + 2, 1)]


def among_hubs(dice):
    """Within a cluster or across them, so that some need two accounts that others hold in turn."""
    payer, *others = dice.sample((1, 2, 3, 3_001, 3_002, 6_001), dice.randint(2, 4))
    return [(payer, -len(others)), *((account, 1) for account in others)]


@pytest.mark.parametrize("slow", SLOW)
@pytest.mark.parametrize(("legs", "count"), [(payout_anywhere, 2_000), (among_hubs, 200)])
def test_none_aborts_behind_holders_that_are_merely_slow(slow, legs, count):
    async def pay_all(bank):
        dice = random.Random(1)
        async with bank.client() as client:
            ends = await asyncio.gather(*(end_of(client, legs(dice)) for _ in range(count)))
        assert Counter(ends) == {"committed": count}

    run(pay_all, SLOW[slow], 1)


@on_virtual_bank(FAR)
async def test_bystanders_of_a_whole_batch_commit_within_their_deadline(bank):
    async with bank.client() as client:
        payouts = (end_of(client, SHAPES["fee with the seller"](n, None)) for n in range(8_000))
        line = asyncio.gather(*payouts)
        await asyncio.sleep(0.3)
        pairs = (5, 150), (205, 1), (5, 1), (150, 205), (205, 101), (101, 1)
        results = await asyncio.gather(*(client.submit([(payer, -1), (to, 1)]) for payer, to in pairs))
        assert {result.outcome for result in results} == set(await line) == {"committed"}


@on_virtual_bank(FAR)
async def test_the_lock_of_a_dead_coordinator_ends_the_wait_of_a_whole_line(bank):
    async with bank.client() as client:
        client.submit_nowait((250, -1, 2, 1), lambda result: None)
        await until(lambda: 2 in bank.leader(1).replica.machine.state.cross.locks)
        bank.kill(3)
        began_s = time.monotonic()
        ends = await asyncio.gather(
            *(end_of(client, SHAPES["fee with the payer"](n, None)) for n in range(500))
        )
        assert set(ends) == {"lock_timeout"} and time.monotonic() - began_s < 1.2


@on_virtual_bank(FAR)
async def test_a_participant_that_sends_but_cannot_hear_ends_the_wait_of_a_whole_line(bank):
    async with bank.client() as client:
        client.submit_nowait((9, -1, 199, 1), lambda result: None)
        await until(lambda: 199 in bank.leader(2).replica.machine.state.cross.locks)
        bank.network.cut([1], [2], 10)  # it keeps asking for that decision
        began_s = time.monotonic()
        ends = await asyncio.gather(*(end_of(client, [(1, -1), (110 + n % 80, 1)]) for n in range(2_000)))
        assert set(ends) == {"participant_unavailable"} and time.monotonic() - began_s < 1.5
        await until(lambda: not bank.leader(1).replica.coordinator.busy, every_s=0.1)
        assert not bank.leader(1).replica.ctx.deaf_since_us


@on_virtual_bank(replace(FAR, nodes=3))
async def test_a_lock_that_its_coordinator_cannot_be_asked_about_ends_a_wait(bank):
    first, _, third = (cluster.members for cluster in bank.topology.clusters)
    async with bank.client() as client:
        bank.network.cut(first, third, 60)
        # The third cluster resends this abort for as long as the cut lasts.
        assert await end_of(client, [(250, -1), (5, 1)]) == "participant_unavailable"
        deposed, process = bank.leader(3).me, bank.process("payer")

        async def pay():
            async with bank.client() as payer:
                await end_of(payer, [(250, -1), (251, 1)])
                bank.network.cut([deposed], third, 60)
                await end_of(payer, [(250, -1), (2, 1)])

        process.spawn(pay())
        await until(lambda: 2 in bank.leader(1).replica.machine.state.cross.locks)
        process.kill(), bank.kill(deposed)
        for bound_s in (1.5, 0.5):
            began_s = time.monotonic()
            ends = await asyncio.gather(*(end_of(client, [(payer, -1), (2, 1)]) for payer in (7, 150)))
            assert set(ends) == {"lock_timeout"} and time.monotonic() - began_s < bound_s


@on_virtual_bank(replace(FAR, balance=500))
async def test_a_batch_spends_what_another_cluster_has_and_the_rest_fails_for_that(bank):
    async with bank.client() as client:
        floor = [(101, Condition.BALANCE_AT_LEAST, 201)]
        pulls = (end_of(client, [(1 + n % 9, -1), (101, -1), (201, 2)], floor) for n in range(1_000))
        assert Counter(await asyncio.gather(*pulls)) == {"committed": 300, "insufficient_funds": 700}


@on_virtual_bank(replace(FAR, far_s=0.15, balance=100))
async def test_a_cut_counts_the_versions_of_a_half_applied_convoy_whose_legs_cancel_out(bank):
    async with bank.client() as client, bank.admin() as admin:
        there_and_back = [(1, -1), (101, 1), (102, 0)], [(1, -1), (101, -1), (102, 2)]
        await asyncio.gather(*(end_of(client, legs) for legs in there_and_back))
        assert bank.leader(2).replica.machine.state.cross.prepared
        cut = await take_cut(admin.topology, admin.ask_one, lambda cluster: cluster.members, accounts=True)
    assert {(101, 100, 2), (102, 102, 1)} <= {(row.id, row.balance, row.version) for row in cut.accounts}
