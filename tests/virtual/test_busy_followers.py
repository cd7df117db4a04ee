"""Under load, spare followers get their Accepts in groups, and all followers apply in groups."""

import asyncio

import pytest

from consensus.core.step_io import Requests
from consensus.node.clock import read_us
from consensus.protocol.messages.client import Level, Read, ReadItem
from tests.virtual.bank import Setup, on_virtual_bank

NEAR = {"clusters": 1, "near_s": 0.0002, "sync_s": 0.0002, "balance": 1_000}


def followers(bank):
    """The one that has accepted least comes first."""
    others = [node for node in bank.nodes.values() if node is not bank.leader(1)]
    return sorted(others, key=lambda node: node.replica.paxos.log.last)


def slots_held(bank):
    return [bank.leader(1).replica.applied - node.replica.paxos.log.last for node in followers(bank)]


async def pay_until(client, condition):
    for count in range(1, 100):
        await client.transfer(1, 2, 1)
        if condition():
            return count
    pytest.fail("the followers kept up with every slot")


@on_virtual_bank(Setup(**NEAR, nodes=5))
async def test_spare_followers_catch_up_without_fetching(bank, monkeypatch):
    async with bank.client() as client:
        for node in followers(bank):
            monkeypatch.setattr(node.replica.catchup, "fetch_up_to", None)
        count = await pay_until(client, lambda: slots_held(bank)[1] > 3)
        assert slots_held(bank)[2:] == [0, 0]
        assert await client.balance(2) == 1_000 + count  # its heartbeat must not overtake the Accepts
        await asyncio.sleep(0.002)
    assert {node.replica.machine.state.accounts[2].version for node in followers(bank)} == {count}


@on_virtual_bank(Setup(**NEAR))
async def test_the_death_of_the_prompt_follower_delays_one_transfer(bank):
    async with bank.client() as client:
        await pay_until(client, lambda: slots_held(bank)[0] > 3)
        bank.kill(followers(bank)[1].me)
        first, *later = [(await client.transfer(1, 2, 1)).latency_ms for _ in range(30)]
    assert max(later) < 2 < first < 15


@on_virtual_bank(Setup(**NEAR))
async def test_a_status_and_a_read_see_the_slots_that_a_follower_had_put_off(bank):
    def put_off():
        replica = followers(bank)[1].replica
        return replica.paxos.log.watermark - replica.applied

    async with bank.client() as client:
        count = await pay_until(client, lambda: put_off() > 3)
        assert followers(bank)[1].status()["lag"] == 0
        count += await pay_until(client, lambda: put_off() > 3)
        read = Requests(0, [Read([ReadItem(1, (2,), Level.EVENTUAL)])])
        (reply,) = followers(bank)[1].replica.step(read_us(), read).replies
    assert reply.message.results[0].values == (count - 1, 1_000 + count - 1)


@on_virtual_bank(Setup(**NEAR))
async def test_traced_slots_are_neither_held_nor_put_off(bank):
    for node in bank.nodes.values():
        node.replica.trace_level = 1
    async with bank.client() as client:
        for _ in range(10):
            slot = (await client.transfer(1, 2, 1)).stored.slot
            assert min(node.replica.applied for node in followers(bank)) == slot - 1
