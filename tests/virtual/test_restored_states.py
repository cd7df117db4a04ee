"""What a restore makes of idle, folded and revived clusters, and of the calls and audits that it outlives."""

import asyncio
from dataclasses import replace

import pytest

from consensus.backups import backup_file
from consensus.client.bulks.shared import decode_progress
from consensus.protocol.messages.entries import EvictSessions, OpenSession
from consensus.redistribution import retiring
from consensus.redistribution.plans import Placement
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_export import export, pay, payments_in
from tests.virtual.test_heirs import add_cluster
from tests.virtual.test_history_backups import named, new_machine, restore, save
from tests.virtual.test_restores import lose_disk
from tests.virtual.test_retiring import FEW_SESSIONS, SMALL, balances, retire

pytestmark = pytest.mark.long

SINGLES = replace(SMALL, nodes=1)
EVERYWHERE = [(9, 10, 1), (19, 20, 1), (29, 30, 1)]


async def save_idle_bank(bank):
    await named(bank)
    await save(bank)
    assert {state.slot for state in backup_file.read(bank.folder / "backup").states.values()} == {0}


@pytest.mark.parametrize("mishap", ["misses the restore", "loses its disk"])
@on_virtual_bank(Setup(clusters=2, accounts=20))
async def test_a_node_without_the_upload_gets_the_restored_state_of_an_idle_cluster(bank, mishap):
    await save_idle_bank(bank)
    async with bank.client(raises=True) as client:
        await client.open_accounts(2)
    if mishap == "misses the restore":
        bank.kill(5)
        await restore(bank)
        bank.start(5)
    else:
        await restore(bank)
        await lose_disk(bank, 5)
    await pay(bank, [(1, 21, 30)])
    await asyncio.sleep(4)
    states = [bank.nodes[node].replica.machine.state for node in (4, 5, 6)]
    assert [sum(state.accounts.balances) for state in states] == [1_030] * 3
    assert len({state.digest() for state in states}) == 1


@pytest.mark.parametrize("is_folded", [False, True])
@on_virtual_bank(SINGLES)
async def test_the_history_of_an_idle_cluster_has_no_gap_after_a_restore(bank, is_folded):
    await save_idle_bank(bank)
    if is_folded:
        await retire(bank)
    for payments in ([(1, 21, 5)], [(1, 21, 5)] * 2):
        await restore(bank)
        await pay(bank, payments[:1])
        rows, gaps = await export(bank)
        assert (payments_in(rows), gaps) == (payments, [])
        await save(bank)


@on_virtual_bank(SINGLES)
async def test_a_revived_cluster_without_history_does_not_disown_that_of_a_retired_one(bank):
    await named(bank)
    await pay(bank, EVERYWHERE)
    await save(bank)
    await retire(bank, 1, 2)
    await restore(bank, history=False)
    await pay(bank, [(21, 22, 5)])
    await save(bank)
    bank.start(1)
    await new_machine(bank)
    await retire(bank, 3, 1)
    await restore(bank)
    copy = bank.nodes[1].inheritance.copy_of(3)
    assert copy.excuses["restore"] < copy.applied
    assert payments_in((await export(bank))[0]) == [(21, 22, 5)]


@on_virtual_bank(replace(FEW_SESSIONS, clusters=2, accounts=20))
async def test_the_last_cluster_of_a_fold_denies_no_commit_that_another_has_forgotten(bank):
    await named(bank)
    async with bank.client(raises=True) as client:
        paid = await client.transfer(1, 2, 5)
        queue = bank.leader(1).replica.queue
        for number in range(25):
            queue.add_control(OpenSession(b"%16d" % number))
        queue.add_control(EvictSessions([paid.id.session]))
        await asyncio.sleep(0.2)
        await save(bank)
        await retire(bank)
    await restore(bank)
    assert await balances(bank, [1]) == [95]
    async with bank.client() as client:
        await client.ready()
        assert [(await client.resolve(paid.id, cluster=id)).outcome for id in (1, 2)] == ["unknown"] * 2


@on_virtual_bank(SINGLES)
async def test_a_fold_that_moves_no_account_reports_no_move(bank):
    """Otherwise a site would wait for ever for the map to show that move, and could resize no cluster."""
    await named(bank)
    await add_cluster(bank)
    await save(bank)
    await retire(bank, 4, 1)
    await restore(bank)
    async with bank.admin() as admin:
        placement = Placement(await admin.follow())
        for node in (1, 2, 3):
            assert await placement.read(node, admin.ask_one)
    assert [placement.move_count, *(bank.nodes[node].status()["epoch"] for node in (1, 2, 3))] == [0] * 4


@on_virtual_bank(SMALL)
async def test_a_call_does_not_take_the_abort_of_a_later_incarnation_for_its_own(bank):
    """The payer misses the answer to its bulk, then a retirement, and a restore that undoes the bulk."""
    saved, results = [], []

    async def note(progress):
        saved.append(progress)

    async def payer():
        async with bank.client() as client:
            results.append(await client.transfer_many([1, 2], [3, 4], [5, 7], save=note, deadline_s=60))

    await named(bank)
    await pay(bank, EVERYWHERE)
    await save(bank, "early")
    bank.leader(1).replica.admission._reply_to_bulk = lambda *_: None
    bank.process("payer").spawn(payer())
    await until(lambda: bank.leader(1).replica.admission._open_bulks)
    bank.network.cut(list(bank.topology.nodes), ["payer"], 8)
    await asyncio.sleep(0.05)
    bank.network.reset("payer")
    await asyncio.sleep(0.2)
    await save(bank, "late")
    await retire(bank)
    await restore(bank, "early")
    await until(lambda: results, every_s=0.1, timeout_s=70)
    assert list(results[0].statuses) == ["not_run"] * 2
    await restore(bank, "late")
    assert await balances(bank, [1, 2]) == [95, 93]
    async with bank.client() as client:
        assert list((await client.resolve_many(saved[-1])).statuses) == ["committed"] * 2
    assert not decode_progress(saved[-1]).decisions


@pytest.mark.parametrize("retires_meanwhile", [False, True])
@on_virtual_bank(SINGLES)
async def test_an_audit_misses_no_cluster_whose_retirement_a_reset_has_lost(bank, retires_meanwhile):
    await named(bank)
    async with bank.admin() as auditor:

        async def ask(node, command, **arguments):
            answer = await auditor.ask_one(node, command, **arguments)
            if retires_meanwhile and (node, command) == (2, "audit") and answer["last"] and 1 in bank.nodes:
                await retire(bank)
            return answer

        with pytest.raises(CutError, match="gained cluster 1"):
            await take_cut(bank.topology.with_retired(1, 2), ask, lambda each: each.members, timeout_s=60)


@on_virtual_bank(SINGLES)
async def test_an_audit_needs_no_retired_cluster_although_a_leader_has_not_heard_that_it_retired(bank):
    await named(bank)
    async with bank.admin() as admin:
        await retiring.retire(admin, 1, 2, len)

        async def ask(node, command, **arguments):
            answer = await admin.ask_one(node, command, **arguments)
            return answer | {"serving": [1, 2, 3]} if (node, command) == (3, "audit") else answer

        assert (await take_cut(await admin.follow(), ask, lambda each: each.members)).total == 3_000
