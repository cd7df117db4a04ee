"""With a retired cluster switched off, statements, exports, backups, restores and resets are whole."""

import asyncio
import secrets
import shutil
import zipfile
from dataclasses import replace
from functools import partial
from unittest import mock

import msgspec
import pytest

from consensus.backups import backup_file, folding, restoring
from consensus.client.bank import BankClient
from consensus.client.bulks.shared import decode_progress
from consensus.client.history import copies_filled
from consensus.client.operations import formation
from consensus.core.bank.sessions import FORGETFUL
from consensus.core.migration.destination import Destination
from consensus.core.step_io import Retire
from consensus.node import inheritance
from consensus.protocol import topology_file
from consensus.protocol.messages.entries import LastActivate
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.redistribution.mover import AccountMove, Mover
from consensus.supervisor.consistent_cut import take_cut
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.exports import Archive
from tests.virtual.operators import before_upload
from tests.virtual.test_export import export, kill, pay, payments_in
from tests.virtual.test_history_backups import IN_PIECES, named, restore, save
from tests.virtual.test_openings_restored import opened
from tests.virtual.test_restores import lose_disk

pytestmark = pytest.mark.long
TRIOS = Setup(clusters=2, accounts=20, constants=IN_PIECES, limits={"checkpoint_slots": 10})
SINGLES = replace(TRIOS, clusters=3, nodes=1, accounts=30)
EVERYWHERE = [(1, 2, 1), (11, 12, 2), (21, 22, 3), (1, 12, 4), (13, 23, 5), (24, 3, 6)]


async def drain(bank, cluster, into):
    async with bank.admin() as admin:
        moves = [AccountMove(id, cluster, into) for id in bank.leader(cluster).replica.machine.state.accounts]
        await Mover(
            bank.topology, secrets.token_hex(16), moves, admin.ask_one, lambda _: asyncio.sleep(0)
        ).run()


async def retire(bank, cluster, heir):
    """Its nodes keep running, and the heir's may not have the history yet."""
    await named(bank)
    await drain(bank, cluster, heir)
    while cluster in bank.leader(heir).topology.cluster_by_id:
        bank.leader(cluster).engine.step(Retire(heir))
        await asyncio.sleep(0.02)
    bank.topology = bank.leader(heir).topology


async def what_is_missing(bank, heir):
    async with bank.admin() as admin:
        return await copies_filled(admin.ask_one, bank.topology, heir)


async def switch_off(bank, cluster, heir):
    await retire(bank, cluster, heir)
    async with asyncio.timeout(60):
        while await what_is_missing(bank, heir):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    kill(bank, *(node for node in bank.topology.listed_by_id[cluster].members if node in bank.nodes))


async def books(bank, accounts=(1, 3, 12, 13, 20)):
    """The statements of some accounts, and the export. All must be whole, and not wait for a dead node."""
    began = bank.loop.now
    async with bank.client() as client:
        statements = [await client.statement(account) for account in accounts]
    rows, gaps = await export(bank)
    assert all(each.complete for each in statements) and not gaps and bank.loop.now - began < 3
    return [each.results for each in statements], sorted(rows, key=lambda row: row["id"])


async def audited(bank):
    async with bank.admin() as admin:
        cut = await take_cut(bank.topology, admin.ask_one, lambda cluster: cluster.members, accounts=True)
    return [(row.id, row.balance, row.version) for row in cut.accounts]


async def another_machine(bank, topology=None):
    """A new bank takes this one's place, by default with the first topology."""
    kill(bank, *list(bank.nodes))
    for node in bank.topology.listed_nodes:
        bank.wipe(node)
    bank.topology = topology or bank.setup.topology()
    for node in bank.topology.nodes:
        bank.start(node, bootstrap=True)
    await named(bank)


async def add_cluster(bank, size=1):
    await named(bank)
    bank.topology = with_new_cluster(bank.topology, ["127.0.0.1"] * size)
    for node in bank.topology.clusters[-1].members:
        bank.start(node)
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    await until(lambda: bank.leader(bank.topology.clusters[-1].id), every_s=0.01)


# --- the history -----------------------------------------------------------------------------------


@on_virtual_bank(TRIOS)
async def test_the_heir_serves_the_history_also_after_its_nodes_have_lost_their_disks_in_turn(bank):
    await pay(bank)
    before, archive = await books(bank), Archive(bank)
    await archive.add()
    await switch_off(bank, 1, 2)
    assert await books(bank) == before
    for node in (4, 5, 6):
        await lose_disk(bank, node)
        await until(lambda node=node: bank.nodes[node].status()["history"].get("copied") == [1], every_s=0.1)
        await until(lambda node=node: not bank.nodes[node].status()["history"]["filling"], every_s=0.1)
    assert await books(bank) == before
    await pay(bank, [(1, 12, 1)])
    assert (await archive.add()).transfers == 1


@on_virtual_bank(TRIOS)
async def test_readers_ask_the_retired_nodes_until_the_copies_are_filled(bank):
    await pay(bank)
    before = await books(bank)
    for node in (4, 5, 6):
        bank.nodes[node].inheritance._connect = lambda cluster, nodes: None
    await retire(bank, 1, 2)
    assert "node 4 is copying the history of cluster 1" in await what_is_missing(bank, 2)
    assert await books(bank) == before
    await save(bank)
    kill(bank, 1, 2, 3)
    await restore(bank)
    assert await books(bank) == before and not await what_is_missing(bank, 2)


@on_virtual_bank(replace(TRIOS, limits={"checkpoint_slots": 10, "history_bytes": 16_384}))
async def test_a_dead_donor_does_not_keep_a_copy_with_a_gap_from_being_filled(bank):
    await pay(bank, [(1, 2, 1), (2, 1, 1)] * 60)
    bank.kill(3)
    await drain(bank, 1, 2)
    bank.start(3)
    await retire(bank, 1, 2)
    bank.kill(3)
    async with asyncio.timeout(60):
        while await what_is_missing(bank, 2):  # noqa: ASYNC110
            await asyncio.sleep(1)
    kill(bank, 1, 2)
    rows, gaps = await export(bank)
    assert rows and [(gap.cluster, gap.cause) for gap in gaps] == [(1, "retention")]


def hide(bank, nodes, *, is_aside=False):
    """These nodes say that they lack their whole history, until the function that is returned is called."""
    histories = [bank.nodes[node].engine.history for node in nodes]
    for history in histories:
        history.holdings = lambda whole=history.holdings: msgspec.structs.replace(
            whole(), spans=[], aside=whole().spans if is_aside else []
        )
    return lambda: [delattr(history, "holdings") for history in histories]


@on_virtual_bank(TRIOS)
async def test_a_copy_waits_for_slots_that_a_donor_is_about_to_take_back(bank):
    await pay(bank)
    hide(bank, [1, 2])
    take_back = hide(bank, [3], is_aside=True)
    await retire(bank, 1, 2)
    await asyncio.sleep(2)
    assert await what_is_missing(bank, 2)
    take_back()
    await asyncio.sleep(2)
    kill(bank, 1, 2, 3)
    await books(bank)


@on_virtual_bank(TRIOS)
async def test_a_copy_waits_anew_for_a_donor_that_has_answered_meanwhile(bank, monkeypatch):
    monkeypatch.setattr(inheritance, "PATIENCE_S", 4)
    await pay(bank)
    hide(bank, [1, 2])
    disks = [bank.nodes[node].folder.files for node in (4, 5, 6)]
    for disk in disks:  # the copying takes long
        disk.free_bytes = lambda path: 3 << 20
    await retire(bank, 1, 2)
    bank.kill(3)
    await asyncio.sleep(2)
    bank.start(3)
    await asyncio.sleep(5)
    bank.kill(3)
    for disk in disks:
        del disk.free_bytes
    await asyncio.sleep(2.5)
    bank.start(3)
    await asyncio.sleep(3)
    kill(bank, 1, 2, 3)
    await books(bank)


@on_virtual_bank(TRIOS)
async def test_a_copy_on_a_full_disk_waits_and_says_why(bank):
    await pay(bank)
    before, files = await books(bank), bank.nodes[5].folder.files
    files.free_bytes = lambda path: 3 << 20
    await retire(bank, 1, 2)
    await asyncio.sleep(3)
    assert "node 5" in (missing := await what_is_missing(bank, 2)) and "no room" in missing
    del files.free_bytes
    await asyncio.sleep(3)
    assert not await what_is_missing(bank, 2) and not bank.nodes[5].status()["history"]["missing_slots"]
    assert await books(bank) == before


def lose_files(bank, nodes, pattern):
    for path in (path for node in nodes for path in bank.folder_of(node).glob(f"incarnation-*/{pattern}")):
        shutil.rmtree(path) if path.is_dir() else path.unlink()


@on_virtual_bank(TRIOS)
async def test_a_copy_that_every_node_of_the_heir_has_lost_becomes_a_gap(bank, monkeypatch):
    monkeypatch.setattr(inheritance, "PATIENCE_S", 2)
    await pay(bank)
    await switch_off(bank, 1, 2)
    for node in (4, 5, 6):
        await bank.stop(node)
    lose_files(bank, (4, 5, 6), "history*")
    bank.start(4), bank.start(5)
    await asyncio.sleep(20)
    assert bank.nodes[4].status()["history"]["filling"], "node 6 may still have it"
    bank.start(6)
    await asyncio.sleep(20)
    assert not await what_is_missing(bank, 2)
    await save(bank)
    assert (1, "lost") in [(gap.cluster, gap.cause) for gap in (await export(bank))[1]]


@on_virtual_bank(TRIOS)
async def test_a_copy_that_was_never_filled_waits_for_its_donors_however_long(bank, monkeypatch):
    monkeypatch.setattr(inheritance, "PATIENCE_S", 2)
    await pay(bank)
    with mock.patch.object(inheritance._Copying, "_fill_from"):
        await retire(bank, 1, 2)
        kill(bank, 1, 2, 3)
    await asyncio.sleep(20)
    bank.start(1), bank.start(2), bank.start(3)
    await asyncio.sleep(10)
    kill(bank, 1, 2, 3)
    await books(bank)


@on_virtual_bank(replace(TRIOS, clusters=3, accounts=30))
async def test_a_former_heirs_node_with_a_gap_does_not_speak_for_its_silent_peers(bank):
    await pay(bank, EVERYWHERE)
    await switch_off(bank, 1, 2)
    before = await books(bank)
    with mock.patch.object(inheritance._Copying, "_fill_from"):
        await retire(bank, 2, 3)
        kill(bank, 5, 6)
        copy = bank.nodes[4].inheritance.copy_of(1)
        copy.holdings = lambda whole=copy.holdings: msgspec.structs.replace(whole(), spans=[])
    await asyncio.sleep(10)
    bank.start(5), bank.start(6)
    await asyncio.sleep(10)
    assert not await what_is_missing(bank, 3)
    kill(bank, 4, 5, 6)
    assert await books(bank) == before


@on_virtual_bank(SINGLES)
async def test_authors_with_a_gap_do_not_speak_for_a_silent_former_heir(bank):
    await pay(bank, EVERYWHERE)
    await switch_off(bank, 1, 2)
    before = await books(bank)
    lose_files(bank, [1], "history*")
    bank.start(1)
    with mock.patch.object(inheritance._Copying, "_fill_from"):
        await retire(bank, 2, 3)
        await bank.stop(2)
    await asyncio.sleep(10)
    bank.start(2)
    await asyncio.sleep(10)
    assert not await what_is_missing(bank, 3)
    kill(bank, 1, 2)
    assert await books(bank) == before


@on_virtual_bank(SINGLES)
async def test_an_heir_passes_on_what_it_has_inherited(bank):
    await pay(bank, EVERYWHERE)
    before = await books(bank)
    await switch_off(bank, 1, 2)
    await switch_off(bank, 2, 3)
    bank.kill(3), bank.start(3)
    await asyncio.sleep(1)
    assert await books(bank) == before


# --- resets and restores ---------------------------------------------------------------------------


@on_virtual_bank(TRIOS)
async def test_after_a_reset_the_heir_begins_with_the_retired_range(bank):
    initial = await audited(bank)
    await pay(bank)
    await switch_off(bank, 1, 2)
    await lose_disk(bank, 5)  # it replays the log, in which the accounts arrive
    async with bank.admin() as admin:
        await admin.reset()
    assert await audited(bank) == initial
    await pay(bank, [(1, 12, 1)])
    await lose_disk(bank, 6)
    assert payments_in((await books(bank))[1]) == [(1, 12, 1)]
    await save(bank)
    saved = await audited(bank), await books(bank)
    await another_machine(bank)
    await restore(bank)
    await lose_disk(bank, 1)
    assert (await audited(bank), await books(bank)) == saved


@on_virtual_bank(replace(SINGLES, clusters=1))
async def test_a_retired_node_shows_the_way_also_after_a_reset(bank):
    async def pay_with_the_first_file():
        async with BankClient(bank.setup.topology(), bank.secret) as client:
            assert (await client.transfer_many([3], [4], [1])).statuses == ["committed"]

    await add_cluster(bank)
    await retire(bank, 1, 2)
    async with bank.admin() as admin:
        await admin.reset()
    await pay_with_the_first_file()
    with mock.patch.object(bank, "healthy", partial(asyncio.sleep, 1)):  # node 1 stays in its incarnation
        await add_cluster(bank)
        await switch_off(bank, 2, 3)
    await pay_with_the_first_file()


@on_virtual_bank(SINGLES)
async def test_a_backup_from_the_start_restores_after_no_first_cluster_is_left(bank):
    await pay(bank, EVERYWHERE)
    archive = Archive(bank)
    await archive.add()
    await pay(bank, EVERYWHERE[:1])
    await save(bank)
    saved = await audited(bank), await books(bank)
    await add_cluster(bank, size=3)
    for cluster in (1, 2, 3):
        await switch_off(bank, cluster, 4)
    await pay(bank, EVERYWHERE)
    bank.kill(4)
    await restore(bank)
    bank.start(4)  # it has missed the restore, and then node 6 is the only one with the folded state
    await lose_disk(bank, 5)
    assert (await audited(bank), await books(bank)) == saved
    assert (await archive.add()).transfers == 1
    await restore(bank, history=False)
    assert await audited(bank) == saved[0] and not await what_is_missing(bank, 4)
    assert {gap.cause for gap in (await export(bank))[1]} == {"restore"}


@on_virtual_bank(SINGLES)
async def test_a_backup_after_adding_and_retiring_restores_here_and_on_a_new_machine(bank):
    await pay(bank, EVERYWHERE)
    await add_cluster(bank)
    await switch_off(bank, 1, 4)
    await add_cluster(bank)
    await drain(bank, 2, 5)
    await pay(bank, EVERYWHERE)
    await save(bank)
    saved = await audited(bank), await books(bank)
    await restore(bank)
    assert (await audited(bank), await books(bank)) == saved
    for name in ("backup", "second"):
        await another_machine(bank)
        await restore(bank, name)
        bank.topology = bank.nodes[1].topology
        assert {each.id: each.retired_into for each in bank.topology.retired} == {4: 1, 5: 2}
        assert (await audited(bank), await books(bank)) == saved
        await pay(bank, EVERYWHERE)
        await save(bank, "second")
        saved = await audited(bank), await books(bank)
    await add_cluster(bank)
    assert bank.topology.clusters[-1].id == 6
    with zipfile.ZipFile(bank.folder / "backup") as file:
        assert b'"format": 2' in file.read("bank.json")


@pytest.mark.parametrize("is_saved_before", [True, False], ids=["folded", "on a new machine"])
@on_virtual_bank(SINGLES)
async def test_a_restored_bank_knows_which_bulks_of_a_retired_cluster_it_holds(bank, is_saved_before):
    async def pay_in_bulk():
        """Its progress with the outcome, and from before, which only a resolve can complete."""
        saved = []

        async def note(progress):
            saved.append(progress)
            if decode_progress(progress).decisions:
                raise OSError  # so the nodes keep the outcome

        async with bank.client() as client:
            with pytest.raises(OSError):  # noqa: PT011
                await client.transfer_many([1, 2], [2, 3], [1, 1], save=note)
        return saved[-1], next(each for each in saved if decode_progress(each).flights)

    await named(bank)
    kept = await pay_in_bulk()
    if not is_saved_before:
        await switch_off(bank, 1, 2)
    await save(bank)
    undone = await pay_in_bulk()
    await (switch_off(bank, 1, 2) if is_saved_before else another_machine(bank))
    await restore(bank)
    async with bank.client() as client:
        results = [await client.resolve_many(progress) for progress in (*kept, *undone)]
        assert [set(each.statuses) for each in results] == [{"committed"}] * 2 + [{"not_run"}] * 2
        assert await client.balances([1, 3]) == {1: 99, 3: 101}


@pytest.mark.parametrize("nodes", [1, 3])
@on_virtual_bank(SINGLES)
async def test_an_outcome_names_its_own_cluster_in_a_bank_that_numbers_its_nodes_otherwise(bank, nodes):
    async def resolved():
        async with bank.client() as client:
            results = [await client.resolve(each.id, payer=each.legs[0]) for each in paid]
        return [(each.outcome, each.clusters) for each in results]

    await add_cluster(bank)
    await drain(bank, 1, 4)
    async with bank.client() as client:
        client.new_tx_id()  # it is never settled, so the nodes keep the later outcomes
        paid = [await client.transfer(*payment) for payment in EVERYWHERE]
    await switch_off(bank, 2, 3)
    await save(bank)
    outcomes = [("committed", clusters) for clusters in [(4,), (2,), (3,), (4, 2), (2, 3), (3, 4)]]
    assert await resolved() == outcomes
    for _ in range(2):
        await another_machine(bank, replace(SINGLES, nodes=nodes).topology())
        await restore(bank)
        assert await resolved() == outcomes
        bank.topology = bank.nodes[1].topology
        await add_cluster(bank)
        assert await resolved() == outcomes
        await save(bank)


@on_virtual_bank(SINGLES)
async def test_a_new_bank_with_the_old_ones_file_keeps_its_added_and_retired_clusters(bank):
    await pay(bank, EVERYWHERE)
    await add_cluster(bank, size=3)
    await switch_off(bank, 1, 4)
    await save(bank)
    saved = await audited(bank), await books(bank)
    file = topology_file.dump(msgspec.structs.replace(bank.topology, init=False))
    await another_machine(bank, topology_file.parse(file))
    await restore(bank)
    assert (await audited(bank), await books(bank)) == saved
    assert list(bank.leader(4).replica.machine.state.accounts) == list(range(1, 11))


@on_virtual_bank(replace(SINGLES, far_s=0.02))
async def test_a_fold_settles_what_is_in_flight_as_an_audit_counts_it(bank):
    async def keep_paying(sender, receiver):
        async with bank.client() as client:
            while True:
                await client.transfer(sender, receiver, 1)
                await client.transfer(receiver, sender, 1)

    async def keep_moving():
        async with bank.admin() as admin:
            for source, to in [(3, 1), (1, 3)] * 1_000:
                moves = [AccountMove(30, source, to)]
                await Mover(
                    bank.topology, secrets.token_hex(16), moves, admin.ask_one, asyncio.Queue().put
                ).run()

    await named(bank)
    names = [f"backup-{number}" for number in range(5)]
    async with asyncio.TaskGroup() as tasks:
        work = [keep_moving(), *(keep_paying(*pair) for pair in ((1, 11), (12, 22), (23, 3), (4, 14)))]
        running = list(map(tasks.create_task, work))
        for name in names:
            await asyncio.sleep(0.037)
            await save(bank, name)
        for task in running:
            task.cancel()
    await asyncio.sleep(1)
    await switch_off(bank, 1, 2)
    states = [state for name in names for state in backup_file.read(bank.folder / name).states.values()]
    assert any(each.cross.prepared for each in states) and any(each.moves.batches for each in states)
    for name in names:
        await restore(bank, name)
        assert await audited(bank) == sorted(backup_file.read(bank.folder / name).accounts())
        await pay(bank, [(1, 30, 1), (30, 11, 1)])
        await books(bank, accounts=(1, 3, 4, 11, 12, 22, 30))


@on_virtual_bank(SINGLES)
async def test_a_fold_keeps_opened_accounts_and_the_opener(bank):
    await named(bank)
    first = await opened(bank)
    await pay(bank, [(1, first[0], 5)])
    await save(bank)
    later = await opened(bank)
    await switch_off(bank, 3, 1)
    await restore(bank)
    assert (await opened(bank))[0] == later[-1] + 1
    await pay(bank, [(first[0], later[0], 5), (later[0], 11, 5)])
    await books(bank, accounts=(first[0], later[0]))


@pytest.mark.parametrize("is_reset", [False, True])
@on_virtual_bank(replace(SINGLES, clusters=1))
async def test_an_added_cluster_that_begins_with_inherited_accounts_serves_them_in_full(bank, is_reset):
    await save(bank)
    await add_cluster(bank)
    await retire(bank, 1, 2)
    async with bank.admin() as admin:
        await (admin.reset() if is_reset else restore(bank))
    async with bank.client() as client:
        zero = await client.submit((1, 0, 2, 0), tx_id=client.new_tx_id(ambient=True))
        assert zero.outcome == "committed"
        assert (await client.transfer(1, 31, 1)).reason == "unknown_account"
        assert await client.count_accounts() == 30


@on_virtual_bank(SINGLES)
async def test_a_fold_tells_the_heir_that_sessions_may_be_forgotten(bank):
    await pay(bank, EVERYWHERE)
    await save(bank)
    contents = backup_file.read(bank.folder / "backup")
    contents.states[1].add_unused_session(FORGETFUL)
    states = folding.first_states(contents, bank.topology.with_retired(1, 2))
    assert [FORGETFUL in state.sessions for state in states.values()] == [True, False]
    assert [states[2].accounts[id].epoch for id in (1, 11)] == [1, 0]


@on_virtual_bank(SINGLES)
async def test_a_backup_of_a_closed_cluster_opens_it_again_or_folds_it(bank):
    await pay(bank, EVERYWHERE)
    await named(bank)
    await drain(bank, 1, 2)
    await asyncio.sleep(1)
    saved = await audited(bank), await books(bank)
    propose = Destination._propose_entry

    def all_but_the_activation(destination, batch, entry, *chunk):
        if not isinstance(entry, LastActivate):
            propose(destination, batch, entry, *chunk)

    with mock.patch.object(Destination, "_propose_entry", all_but_the_activation):
        bank.leader(1).engine.step(Retire(2))
        await asyncio.sleep(0.2)
        await save(bank)
        assert backup_file.read(bank.folder / "backup").states[1].moves.last_batch
        await restore(bank)
    await drain(bank, 3, 1)
    assert (await audited(bank), await books(bank)) == saved
    await switch_off(bank, 1, 3)
    await restore(bank)
    assert (await audited(bank), await books(bank)) == saved


@on_virtual_bank(SINGLES)
async def test_a_restore_gives_up_if_a_cluster_retires_during_its_upload(bank):
    await save(bank)
    await pay(bank, EVERYWHERE)
    before = await audited(bank)
    async with bank.admin() as admin:
        with pytest.raises(backup_file.BackupError, match="nothing was changed"):
            await restoring.restore(
                admin, bank.folder / "backup", len, books=before_upload(lambda: retire(bank, 1, 2))
            )
    assert await audited(bank) == before
