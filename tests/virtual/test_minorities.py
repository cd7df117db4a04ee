"""The bank recovers with its data whenever only a minority has lost any, whatever a reset has left behind."""

import asyncio
import shutil
from unittest import mock

import pytest

from consensus.backups.restoring import UnconfirmedError as UnconfirmedRestoreError
from consensus.client.sealing import Sealing, UnconfirmedError
from consensus.protocol.seals import Seal
from tests.virtual.bank import on_virtual_bank, until
from tests.virtual.test_cluster_list import add
from tests.virtual.test_heirs import add_cluster, retire, switch_off
from tests.virtual.test_history_backups import named
from tests.virtual.test_restores import SAVED, THREE, balances, lose_disk, restore, save
from tests.virtual.test_seals import SIX, has_kept_the_payment, losing, part, pays, reset

pytestmark = pytest.mark.long
LATE_AND_LOST = [(3, 1), (1, 2)]


async def unseal(bank):
    """Why each seal stays."""
    async with bank.admin() as admin:
        return list((await Sealing(bank.topology, admin.call, "An unsealing").unseal()).values())


async def seal_everybody(bank):
    """Returns the ``begin`` commands, which have not arrived."""
    with losing("begin", bank.nodes) as begins, pytest.raises(UnconfirmedError):
        await reset(bank)
    return begins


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
    await seal_everybody(bank)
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
    with losing("seal", [2, 3, 5, 6]), losing("unseal", [1, 4]), pytest.raises(UnconfirmedError):
        await reset(bank)
    assert await pays(bank)
    await lose_disk(bank, 2, 5)
    await asyncio.sleep(2)
    note = bank.nodes[1].status()["note"]
    assert "unseal" in note and "repeat" not in note
    assert await unseal(bank) == [""], "the bank stays stopped"
    await bank.healthy()
    assert await has_kept_the_payment(bank) and await unseal(bank) == []


@on_virtual_bank(SIX)
async def test_a_seal_that_has_stopped_the_bank_is_withdrawn_once_every_node_answers(bank):
    assert await pays(bank)
    await seal_everybody(bank)
    bank.kill(6)
    (obstacle,) = await unseal(bank)
    assert "node 6 cannot take part" in obstacle and not await pays(bank)
    bank.start(6)
    await asyncio.sleep(1)
    assert await unseal(bank) == [""] and await has_kept_the_payment(bank)


@on_virtual_bank(THREE)
async def test_a_seal_stays_if_a_node_has_begun(bank):
    part(bank, [3], [1, 2], 3)
    with losing("begin", [1, 2]), pytest.raises(UnconfirmedError):
        await reset(bank)
    (obstacle,) = await unseal(bank)
    assert "has begun anew" in obstacle
    await until(lambda: {node.incarnation for node in bank.nodes.values()} == {2})


@on_virtual_bank(THREE)
async def test_a_seal_stays_if_a_node_begins_during_the_withdrawal(bank):
    part(bank, [3], [1, 2], 3)
    begin = (await seal_everybody(bank))[0][2]
    async with bank.admin() as admin:

        async def call(node, name, **arguments):
            if (node, name) == (3, "revoke"):
                await admin.call(3, "begin", **begin)
            return await admin.call(node, name, **arguments)

        assert all((await Sealing(bank.topology, call, "An unsealing").unseal()).values())
    assert bank.nodes[1].folder.seals and bank.nodes[2].folder.seals
    await until(lambda: {node.incarnation for node in bank.nodes.values()} == {2})
    assert await pays(bank)


@on_virtual_bank(THREE)
async def test_a_late_begin_does_nothing_where_the_withdrawal_has_left_the_seal(bank):
    begins = await seal_everybody(bank)
    with losing("unseal", [3]):
        await unseal(bank)
    assert await pays(bank)
    async with bank.admin() as admin:
        for node, name, arguments in begins:
            await admin.ask_one(node, name, **arguments)
    await asyncio.sleep(1)
    assert await has_kept_the_payment(bank), "a late command has erased a transfer"


@on_virtual_bank(THREE)
async def test_the_welcome_of_a_lost_disk_does_nothing_after_the_withdrawal(bank):
    """Node 3 begins, and loses its disk. Node 2 simulates a failure, and so keeps that Welcome for later."""
    assert await pays(bank)
    part(bank, [1], [3], 1)
    begin = (await seal_everybody(bank))[0][2]
    async with bank.admin() as admin:
        await admin.call(2, "fail")
        await admin.call(3, "begin", **begin)
        await asyncio.sleep(0.1)
        bank.network.cut([3], [1, 2], 1)  # they do not notice its end
        bank.kill(3), bank.wipe(3), bank.start(3)
        await asyncio.sleep(0.1)
        assert await unseal(bank) == [""]
        await admin.call(2, "recover")
    await asyncio.sleep(3)
    assert await has_kept_the_payment(bank), "a late Welcome has erased a transfer"


async def begin_only_at_node_3(bank):
    """Its peers do not hear of that."""
    part(bank, [1, 2], [3], 30)
    begin = (await seal_everybody(bank))[0][2]
    async with bank.admin() as admin:
        await admin.call(3, "begin", **begin)


async def lose_node_3(bank):
    bank.kill(3), bank.network.reset(3), bank.wipe(3), bank.start(3)
    await asyncio.sleep(40)


@on_virtual_bank(THREE)
async def test_programs_that_have_heard_of_a_withdrawn_reset_go_on_with_the_bank(bank):
    async with bank.client() as client, bank.admin() as admin:
        assert (await client.transfer(3, 4, 40)).outcome == "committed"
        await admin.follow()
        await begin_only_at_node_3(bank)
        await client.transfer(1, 2, 1, deadline_s=1)
        assert client.incarnation == 2
        call = asyncio.create_task(client.transfer_many([3, 5], [4, 6], [1, 1], deadline_s=100))
        await lose_node_3(bank)
        assert await unseal(bank) == [""]
        assert "committed" not in (await call).statuses, "its progress names an incarnation that never served"
        assert await client.balances([3, 4], deadline_s=10) == {3: 60, 4: 140}
        assert (await client.transfer(3, 4, 1)).outcome == "committed"
        await add(bank, 1)
        await until(lambda: len(admin.topology.clusters) == len(client.topology.clusters) == 2, every_s=0.1)


@on_virtual_bank(THREE)
async def test_no_payment_counts_as_undone_while_the_reset_can_be_withdrawn(bank):
    saved = []

    async def note(progress):
        saved.append(progress)

    async with bank.client() as client:
        await client.transfer_many([3, 5], [4, 6], [40, 1], save=note)
        await begin_only_at_node_3(bank)
        await client.transfer(1, 2, 1, deadline_s=1)
        assert "not_run" not in (await client.resolve_many(saved[-1])).statuses
    await lose_node_3(bank)
    assert await unseal(bank) == [""] and await has_kept_the_payment(bank)


@pytest.mark.parametrize("heir", [2, 3], ids=["into the sealed node's cluster", "into an added one"])
@on_virtual_bank(SIX)
async def test_a_leftover_seal_is_withdrawn_after_one_of_its_clusters_has_retired(bank, heir):
    await named(bank)
    with losing("seal", [1, 2, 3, 4, 5]), losing("unseal", [6]), pytest.raises(UnconfirmedError):
        await reset(bank)
    bank.kill(6)
    assert await pays(bank)
    with mock.patch.object(bank, "healthy", bank.caught_up):
        if heir == 3:
            await add_cluster(bank)
        await (switch_off if heir == 3 else retire)(bank, 1, heir)
    await lose_disk(bank, 5)
    bank.start(6)
    await asyncio.sleep(2)
    assert await unseal(bank) == [""], "cluster 2 stays stopped"
    await until(lambda: bank.leader(2), every_s=0.1)
    assert await has_kept_the_payment(bank)


@on_virtual_bank(SIX)
async def test_a_late_proposal_of_a_withdrawn_reset_does_not_count_in_the_next_one(bank):
    """Node 1 begins, proposes, and loses its disk. After the next reset, it leads with the same ballot."""
    await named(bank)
    begin = (await seal_everybody(bank))[0][2]
    bank.network.cut([1], [2], 5)
    for end in bank.network.ends:
        if end.link[0] == 1 and end.link[1] in (3, 4, 5, 6):
            end.hang(60)
    async with bank.admin() as admin, bank.client() as client:
        await admin.call(1, "begin", **begin)
        await client.transfer(1, 2, 1, deadline_s=0.5)
    await lose_disk(bank, 1)
    assert await unseal(bank) == [""]
    number = await reset(bank)
    assert await pays(bank)
    await asyncio.sleep(5)
    await bank.caught_up()
    states = [bank.nodes[node].replica.machine.state for node in (1, 2, 3)]
    assert len({(state.slot, state.digest()) for state in states}) == 1, "the members differ"
    assert number == 3


@on_virtual_bank(THREE)
async def test_a_node_that_has_missed_a_revoked_seal_also_keeps_its_number_from_use(bank):
    """Node 1 begins and loses its disk. Only node 2 still has the seal, and it misses the next reset."""
    await named(bank)
    with losing("seal", [3]), losing("begin", [1, 2]) as begins, pytest.raises(UnconfirmedError):
        await reset(bank)
    part(bank, [1], [2, 3], 1)
    async with bank.admin() as admin:
        await admin.call(1, "begin", **begins[0][2])
    bank.network.reset(1)
    await lose_disk(bank, 1)
    assert await unseal(bank) == [""]
    await until(lambda: bank.nodes[1].standing.votes, every_s=0.1)
    bank.kill(2)
    assert await reset(bank) == 3


@on_virtual_bank(THREE)
async def test_the_leftover_seal_and_upload_of_a_node_that_was_down_do_not_pass_for_a_later_reset(bank):
    await save(bank)
    with losing("seal", [1, 2]), losing("unseal", [3]), pytest.raises(UnconfirmedRestoreError):
        await restore(bank)
    ((seal,), folder) = bank.nodes[3].folder.seals, bank.folder_of(3)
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
