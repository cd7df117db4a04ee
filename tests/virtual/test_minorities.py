"""The bank recovers with its data whenever only a minority has lost any, whatever a reset has left behind."""

import asyncio
import shutil
from unittest import mock

import pytest

from consensus.protocol.seals import Seal
from tests.virtual.bank import on_virtual_bank, until
from tests.virtual.test_heirs import add_cluster, retire, switch_off
from tests.virtual.test_history_backups import named
from tests.virtual.test_restores import SAVED, THREE, balances, lose_disk, restore, save
from tests.virtual.test_seals import SIX, has_kept_the_payment, leave_seals, pays, reset, unseal

pytestmark = pytest.mark.long
LATE_AND_LOST = [(3, 1), (1, 2)]


@pytest.mark.parametrize(("late", "lost"), LATE_AND_LOST)
@on_virtual_bank(THREE)
async def test_a_missed_reset_and_a_lost_disk_do_not_stop_the_bank(bank, late, lost):
    await save(bank)
    bank.kill(late)
    await reset(bank)
    assert await pays(bank)
    await lose_disk(bank, lost)
    bank.start(late)
    assert await has_kept_the_payment(bank), "the bank stays stopped"
    await bank.healthy()


@pytest.mark.parametrize(("late", "lost"), LATE_AND_LOST)
@on_virtual_bank(THREE)
async def test_a_missed_restore_and_a_lost_disk_do_not_stop_the_bank(bank, late, lost):
    await save(bank)
    bank.kill(late)
    await restore(bank)
    assert await pays(bank)
    await lose_disk(bank, lost)
    bank.start(late)
    await bank.healthy()
    assert await has_kept_the_payment(bank) and await balances(bank) == SAVED


@on_virtual_bank(THREE)
async def test_a_node_that_has_missed_a_restore_shows_no_initial_balance(bank):
    """Node 1 is the first leader. It hears of the restore, but sealed nodes send it no state."""
    await save(bank)
    bank.kill(1)
    await restore(bank)
    await leave_seals(bank, [2, 3])
    bank.start(1)
    await until(lambda: 1 in bank.nodes and bank.nodes[1].incarnation == 2)
    async with bank.admin() as admin:
        assert (await admin.call(1, "origin"))["origin"] is None, "an origin that the bank never had"
    async with bank.client() as client:
        assert not (await client.read([1], level="eventual", deadline_s=1)).values


@on_virtual_bank(THREE)
async def test_a_node_that_has_missed_a_reset_learns_who_was_replaced_before_it_votes(bank):
    await bank.healthy()
    bank.kill(1), bank.kill(3)
    bank.nodes[2]._switch_incarnation(Seal(2, "a", lives=((3, 1),)), "voter")
    bank.start(1)
    await until(lambda: 1 in bank.nodes and bank.nodes[1].incarnation == 2)
    assert bank.nodes[1].standing.votes
    assert bank.nodes[1].life_of(3) == 1, "the replaced node would count"


@on_virtual_bank(SIX)
async def test_a_leftover_seal_and_a_lost_disk_do_not_stop_the_bank(bank):
    await leave_seals(bank, [1, 4])
    assert await pays(bank)
    await lose_disk(bank, 2, 5)
    await asyncio.sleep(2)
    note = bank.nodes[1].status()["note"]
    assert "unseal" in note and "repeat" not in note
    assert await unseal(bank) == ["withdraw"], "the bank stays stopped"
    await bank.healthy()
    assert await has_kept_the_payment(bank) and await unseal(bank) == []


@pytest.mark.parametrize("heir", [2, 3], ids=["into the sealed node's cluster", "into an added one"])
@on_virtual_bank(SIX)
async def test_a_leftover_seal_is_withdrawn_after_one_of_its_clusters_has_retired(bank, heir):
    await named(bank)
    await leave_seals(bank, [6])
    bank.kill(6)
    assert await pays(bank)
    with mock.patch.object(bank, "healthy", bank.caught_up):
        if heir == 3:
            await add_cluster(bank)
        await (switch_off if heir == 3 else retire)(bank, 1, heir)
    await lose_disk(bank, 5)
    bank.start(6)
    await asyncio.sleep(2)
    assert await unseal(bank) == ["withdraw"], "cluster 2 stays stopped"
    await until(lambda: bank.leader(2), every_s=0.1)
    assert await has_kept_the_payment(bank)


@on_virtual_bank(THREE)
async def test_the_leftover_seal_and_upload_of_a_node_that_was_down_do_not_pass_for_a_later_reset(bank):
    await save(bank)
    seal, folder = await leave_seals(bank, [3], restore), bank.folder_of(3)
    bank.kill(3)
    assert await reset(bank) == seal.number and list(folder.glob("restored-*"))
    assert await pays(bank)
    bank.start(3)
    await bank.healthy()
    await bank.caught_up()
    accounts = bank.nodes[3].replica.machine.state.accounts
    assert [accounts[id].balance for id in (1, 3)] == [100, 60] and not list(folder.glob("restored-*"))


@on_virtual_bank(THREE)
async def test_a_majority_that_has_missed_a_restore_without_seals_does_not_serve_the_initial_balances(bank):
    """Up to release 0.10, a restore could reach only a minority. Its incarnation has no id."""
    await save(bank)
    for node in (1, 2):
        await bank.stop(node)
        shutil.copytree(bank.folder_of(node), bank.folder / f"former-{node}")
        bank.start(node)
    await bank.healthy()
    await restore(bank)
    for node in (1, 2, 3):
        await bank.stop(node)
    (bank.folder_of(3) / "incarnation-2" / "id").unlink()
    for node in (1, 2):
        bank.wipe(node)
        (bank.folder / f"former-{node}").rename(bank.folder_of(node))
    for node in (1, 2, 3):
        bank.start(node)
    await until(lambda: [node.incarnation for node in bank.nodes.values()] == [2] * 3)
    bank.kill(3)
    await asyncio.sleep(5)
    async with bank.client() as client:
        assert not (await client.read([1], deadline_s=1)).values, "balances that the bank never had"
