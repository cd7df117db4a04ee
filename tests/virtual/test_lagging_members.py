"""A cut has every acknowledged transfer, whichever minority answers the operator from the past."""

from contextlib import suppress
from itertools import repeat
from unittest.mock import Mock

import pytest

from consensus.backups import backup, backup_file
from consensus.supervisor.consistent_cut import take_cut
from tests.resets import reset_with
from tests.virtual.bank import on_virtual_bank, until
from tests.virtual.test_restores import THREE

pytestmark = pytest.mark.long


async def audited_balance(bank):
    async with bank.admin() as admin:
        cut = await take_cut(bank.topology, admin.ask_one, lambda cluster: cluster.members, accounts=True)
    return cut.accounts[0].balance


async def saved_balance(bank):
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", lambda line: None)
    return {account: balance for account, balance, _ in backup_file.read(bank.folder / "backup").accounts()}[
        1
    ]


def cut_off(bank, node):
    """The operator still reaches it, and it goes on believing in its leader, or that it leads."""
    bank.nodes[node].replica.paxos.hold(60_000_000)
    others = ["payer", *(other for other in bank.nodes if other != node)]
    bank.network.cut([node], others, span_s=100)
    bank.network.cut(others, [node], span_s=100)


async def pay(bank):
    async def transfer():
        async with bank.client() as client:
            assert (await client.transfer(1, 2, 30, deadline_s=20)).outcome == "committed"

    await bank.process("payer").spawn(transfer())


@pytest.mark.parametrize("look", [audited_balance, saved_balance])
@pytest.mark.parametrize("node", [1, 2], ids=["leader", "follower"])
@on_virtual_bank(THREE)
async def test_a_member_that_is_cut_off_does_not_date_the_cut(bank, node, look):
    cut_off(bank, node)
    await until(lambda: any(each.replica.established for each in bank.nodes.values() if each.me != node))
    assert await look(bank) == 100
    await pay(bank)
    assert await look(bank) == 70, "an old cut"


@on_virtual_bank(THREE)
async def test_a_member_that_has_missed_a_reset_does_not_answer_for_its_cluster(bank):
    for _ in range(3):
        await audited_balance(bank)
    cut_off(bank, 1)
    async with bank.admin() as admin:
        await reset_with(admin, (2, 3))
    await until(lambda: any(bank.nodes[node].replica.established for node in (2, 3)))
    await pay(bank)
    assert await audited_balance(bank) == 70


@on_virtual_bank(THREE)
async def test_a_backup_asks_its_source_again_after_a_lost_reply(bank):
    """Node 1 is cut off, and never captures the state."""
    replies = {1: repeat({"number": 7, "rows": None}), 2: iter([None, {"number": 7, "rows": b"state"}])}

    async def ask_one(node, name, **arguments):
        return next(replies[node])

    assert await backup._first_with_state(Mock(ask_one=ask_one), [2, 1], cut_number=7) == 2


@on_virtual_bank(THREE)
async def test_a_backup_outlives_a_source_that_dies_before_it_is_asked(bank):
    async with bank.admin() as admin:
        call = admin.call

        async def kill_first(node, name, **arguments):
            if name == "snapshot" and node == 2 and 2 in bank.processes:
                bank.kill(2)
            return await call(node, name, **arguments)

        admin.call = kill_first
        with suppress(TimeoutError, ConnectionError):
            await backup.save(admin, bank.folder / "backup", lambda line: None)
    assert 2 not in bank.processes
    assert (bank.folder / "backup").exists(), "no backup"
