"""A node that lacks the state of a restore neither votes nor serves. Plain resets wait for no such state."""

import asyncio
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import product

import pytest
from msgspec.structs import replace as replace_fields

from consensus.backups import backup, backup_file, restoring
from consensus.client.admin_client import AdminClient
from consensus.client.operations import formation
from tests.sweeps import sweep
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.loop import current_process

THREE = Setup(clusters=1, nodes=3, accounts=10)
TWO_SINGLES = Setup(clusters=2, nodes=1, accounts=10)
SAVED = {1: 0, 2: 200}
INITIAL = {1: 100, 2: 100}


def quiet(line):
    pass


async def save(bank):
    async with bank.client() as client, bank.admin() as admin:
        await client.transfer(1, 2, 100)
        await backup.save(admin, bank.folder / "backup", quiet)


async def restore(bank, before_reset=None):
    class Interrupted(AdminClient):
        async def begin_anew(self, sealing, timeout_s, **options):
            if before_reset:
                await before_reset(self, sealing.id)
            return await super().begin_anew(sealing, timeout_s, **options)

    async with Interrupted(bank.topology, bank.secret) as admin:
        await restoring.restore(admin, bank.folder / "backup", quiet)


async def lose_disk(bank, *nodes, bootstrap=False):
    for node in nodes:
        bank.kill(node)
        bank.wipe(node)
    for node in nodes:
        bank.start(node, bootstrap)
    await asyncio.sleep(1.5)


async def balances(bank):
    async with bank.client() as client:
        return await client.balances([1, 2], deadline_s=10)


@asynccontextmanager
async def nobody_votes_with_initial_balances(bank, latecomer=None):
    """Except for ``latecomer``, which has missed the seal, and neither leads nor shows its state."""

    async def watch():
        while True:
            for node in bank.nodes.values():
                account = node.replica.machine.state.accounts.get(1)
                is_excused = node.me == latecomer and node.has_placeholder_state() and not node.replica.leads
                if node.incarnation > 1 and account and node.standing.votes and not is_excused:
                    assert account.balance == 0, f"node {node.me} votes without the restored state"
            await asyncio.sleep(0.002)

    async with asyncio.TaskGroup() as tasks:
        watching = tasks.create_task(watch())
        yield
        watching.cancel()


LOSSES = list(product([1, 3], ["disk", "disk, with --bootstrap", "upload"]))


@pytest.mark.parametrize(("loser", "loss"), sweep(LOSSES, LOSSES[::2], unpacks=True))
@on_virtual_bank(THREE)
async def test_a_node_without_its_upload_takes_the_state_from_its_cluster(bank, loser, loss):
    async def lose(admin, id):
        if loss == "upload":
            shutil.rmtree(bank.folder / f"node-{loser}" / f"restored-{id}")
        else:
            await lose_disk(bank, loser, bootstrap=loss != "disk")

    await save(bank)
    async with nobody_votes_with_initial_balances(bank, latecomer=loser):
        await restore(bank, lose)
        await bank.healthy()
    bank.kill(2)
    assert await balances(bank) == SAVED


@pytest.mark.parametrize(
    ("setup", "losers"), [(THREE, (1, 2)), (THREE, (1, 2, 3)), (TWO_SINGLES, (1,)), (Setup(1, 1, 10), (1,))]
)
def test_a_cluster_whose_majority_lacks_the_state_serves_nobody_until_the_next_restore(setup, losers):
    async def main(bank):
        await save(bank)
        async with nobody_votes_with_initial_balances(bank):
            with pytest.raises(
                backup_file.BackupError, match=r"nothing was changed.*lacks the uploaded state"
            ):
                await restore(bank, lambda *_: lose_disk(bank, *losers))
            async with bank.client() as client:
                for _ in range(3):  # they take turns among the nodes
                    assert (await client.read([1], level="eventual")).values.get(1, (1, 0)) == (1, 0)
            await restore(bank)
        assert await balances(bank) == SAVED

    on_virtual_bank(setup)(main)()


@on_virtual_bank(TWO_SINGLES)
async def test_a_restored_node_that_loses_only_its_checkpoint_does_not_lead(bank):
    await save(bank)
    await restore(bank)
    await bank.stop(1)
    for path in bank.folder.glob("node-1/incarnation-*/checkpoint*"):
        path.unlink()
    bank.start(1)
    await asyncio.sleep(2)
    assert bank.nodes[1].replica.acceptor.learner


@on_virtual_bank(TWO_SINGLES)
async def test_a_reset_of_a_restored_bank_mends_a_cluster_without_disks(bank):
    await save(bank)
    await restore(bank)
    await lose_disk(bank, 1)
    async with bank.admin() as admin:
        await admin.reset()
    assert await balances(bank) == INITIAL


@pytest.mark.parametrize("setup", [THREE, TWO_SINGLES])
def test_what_a_client_has_queued_before_a_restore_does_not_run_after_it(setup):
    async def main(bank):
        async with bank.client() as client, bank.admin() as admin:
            await client.transfer_many([3, 3], [4, 4], [1, 1])  # so that the backup has the sessions
            await client.transfer(3, 4, 1)
            await backup.save(admin, bank.folder / "backup", quiet)
            with bank.network.full_buffers("main"):
                single = asyncio.create_task(client.transfer(1, 2, 5))
                bulk = asyncio.create_task(client.transfer_many([1, 1], [2, 2], [7, 7]))
                await bank.process("restorer").spawn(restore(bank))
                await client.wait_for_incarnation(2)
            assert list((await bulk).statuses) == ["not_run"] * 2
            assert (await single).outcome == "unknown"
            assert (await client.resolve((await single).id, payer=1)).outcome == "aborted"
        assert await balances(bank) == INITIAL

    on_virtual_bank(setup)(main)()


@on_virtual_bank(replace(TWO_SINGLES, far_s=0.2))
async def test_a_bulk_that_a_slow_save_has_delayed_past_a_restore_deletes_no_outcome(bank):
    def save_while_the_bank_is_restored(progress):
        if not restores:
            restores.append(bank.process("restorer").spawn(restore(bank)))
            current_process.get().pause(5)

    restores = []
    async with bank.client() as client, bank.admin() as admin:
        paying = asyncio.create_task(client.transfer_many([3, 3], [8, 9], [1, 1]))
        await until(lambda: bank.nodes[1].replica.machine.state.cross.bulks)
        await backup.save(admin, bank.folder / "backup", quiet)
        undecided_in_backup = await paying
        late = await client.transfer_many([1, 1], [2, 2], [7, 7], save=save_while_the_bank_is_restored)
        await restores[0]
        assert list(late.statuses) == ["not_run"] * 2
        assert list((await client.resolve_many(undecided_in_backup.progress)).statuses) == ["not_run"] * 2
        sessions = bank.nodes[1].replica.machine.state.sessions.values()
        assert any(outcome.statuses for each in sessions for outcome in each.outcomes.values())
    assert await balances(bank) == INITIAL


async def grow(bank):
    (cluster,) = Setup(clusters=2).topology().clusters[1:]
    bank.topology = replace_fields(bank.topology.with_cluster(2, cluster.nodes), init=True)
    for node in cluster.members:
        bank.start(node)
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    await bank.healthy()


@pytest.mark.parametrize("losers", [(), (4,), (4, 5, 6)])
@on_virtual_bank(THREE)
async def test_a_cluster_that_the_backup_lacks_begins_empty(bank, losers):
    await save(bank)
    await grow(bank)
    await lose_disk(bank, *losers)
    await restore(bank)
    await bank.healthy()
    assert await balances(bank) == SAVED
