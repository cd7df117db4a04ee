"""The virtual bank does what the other tests of this folder rely on."""

import asyncio

import pytest

from tests.virtual.bank import Setup, on_virtual_bank, run, until


@on_virtual_bank(Setup(clusters=2, far_s=0.01))
async def test_a_transfer_outlives_its_leader(bank):
    async with bank.client() as client:
        paying = asyncio.create_task(client.transfer(1, 200, 5))
        await until(lambda: bank.leader(2).replica.machine.state.cross.prepared)
        bank.kill(1)
        paid = 5 * ((await paying).outcome == "committed")
        bank.start(1)
        await bank.healthy()
        assert await client.balances([1, 200]) == {1: 100 - paid, 200: 100 + paid}


@on_virtual_bank(Setup(clusters=1, nodes=1))
async def test_a_killed_process_cleans_nothing_up(bank):
    steps = []

    async def program():
        try:
            steps.append("began")
            await asyncio.sleep(1)
        finally:
            steps.append("cleaned up")

    process = bank.process("program")
    process.spawn(program())
    await until(lambda: steps)
    process.kill()
    await asyncio.sleep(2)
    assert steps == ["began"]


def test_a_kill_may_lose_a_write_that_is_not_synced():
    async def balance_after_kill(bank):
        async with bank.client() as client:
            await client.transfer(1, 2, 1)
            client.submit_nowait((1, -5, 2, 5), lambda result: None)
            await asyncio.sleep(0.015)
            bank.kill(1)
        bank.start(1)
        async with bank.client() as client:
            return await client.balance(2)

    setup = Setup(clusters=1, nodes=1, sync_s=0.04)
    assert {run(balance_after_kill, setup, seed) for seed in range(12)} == {101, 106}


def test_an_exception_that_a_node_only_logs_ends_the_run():
    async def break_replica(bank):
        bank.nodes[2].replica.step = lambda *_: 1 / 0
        await asyncio.sleep(1)

    with pytest.raises(AssertionError, match="ZeroDivisionError"):
        run(break_replica, Setup(clusters=1))
