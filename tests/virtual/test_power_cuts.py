"""A node dies at each sync of its life in turn. It is alone in its cluster, so no peer hides a loss."""

import asyncio
import itertools
from contextlib import suppress
from functools import partial

import pytest

from consensus.backups import backup, restoring
from consensus.backups.backup_file import BackupError
from consensus.client.errors import OperatorError
from tests.sweeps import sweep
from tests.virtual.bank import Setup, run, until
from tests.virtual.recoveries import checking_recoveries

ALONE = Setup(clusters=1, nodes=1, accounts=9, balance=10**12, limits={"checkpoint_slots": 5})
FAILURES = (OperatorError, BackupError, ConnectionError, TimeoutError)


async def pay(bank, saved):
    """Enough for a new segment, a checkpoint that drops the old one, and files of the history."""
    async with bank.client() as client:
        for _ in range(8):
            paid = await client.transfer_many([3] * 2_000, [4] * 2_000, [10**6] * 2_000)
            assert paid.committed == 2_000
    return 12


async def restart(bank, saved):
    before_sync = bank.processes[1].before_sync
    bank.kill(1)
    bank.start(1)
    bank.processes[1].before_sync = before_sync
    await bank.healthy()
    return 12


async def until_done(bank, command):
    """The errors of these commands advise to repeat them."""
    while True:
        with suppress(*FAILURES):
            async with bank.admin() as admin:
                return await command(admin)
        await asyncio.sleep(0.1)


async def reset(bank, saved):
    await until_done(bank, lambda admin: admin.reset())
    return 0


async def restore(bank, saved):
    await until_done(bank, lambda admin: restoring.restore(admin, saved, report=lambda line: None))
    return 5


async def transfer(bank, amount):
    async with bank.client() as client:
        assert (await client.transfer(1, 2, amount)).outcome == "committed"


async def dies_during(change, count, cuts_power, bank):
    """``change`` returns what account 2 has received afterwards."""

    async def revive():
        await until(lambda: 1 not in bank.processes, every_s=0.01)
        bank.start(1)

    await transfer(bank, 5)
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", report=lambda line: None)
    await transfer(bank, 7)
    with checking_recoveries(bank):
        bank.kill_at_sync(bank.processes[1], bank.folder_of(1), count, cuts_power)
        revival = asyncio.create_task(revive())
        received = await change(bank, bank.folder / "backup")
        await asyncio.sleep(0.2)
        await transfer(bank, 100)
        await asyncio.sleep(0.2)
        has_died = not revival.cancel()
        bank.kill(1)
        bank.start(1)
        async with bank.client() as client:
            assert await client.balance(2) == ALONE.balance + received + 100
            for account in (2, 4):
                assert (await client.statement(account)).complete
    return has_died


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(1, 10))])
@pytest.mark.parametrize(
    "cuts_power", sweep([True, False], [True]), ids=["power cut", "kill, and a later power cut"]
)
@pytest.mark.parametrize("change", [pay, restart, reset, restore])
def test_a_death_at_any_sync_loses_nothing(change, cuts_power, seed):
    for count in itertools.count(1):
        if not run(partial(dies_during, change, count, cuts_power), ALONE, f"{seed} {count}"):
            break
    assert count > 3


def test_a_new_node_keeps_its_folder_through_a_power_cut():
    async def balance_after_the_cut(bank):
        await transfer(bank, 5)
        bank.kill(1)
        assert bank.folder_of(1).exists()
        bank.start(1)
        async with bank.client() as client:
            return await client.balance(2)

    assert {run(balance_after_the_cut, ALONE, seed) for seed in range(6)} == {ALONE.balance + 5}
