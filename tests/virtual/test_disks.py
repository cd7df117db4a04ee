"""What has happened to the files of stopped nodes loses no acknowledged transfer, and creates no money."""

import asyncio
import errno
import os
import re
import shutil
from contextlib import suppress
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from consensus.backups import backup, backup_file, restoring
from consensus.client.errors import ClientError
from consensus.storage import label
from consensus.storage.files import Files
from tests.mutations import disks, restarts
from tests.virtual.bank import Setup, on_virtual_bank, until

THREE = Setup(clusters=1, nodes=3, accounts=10)


async def stop_all(bank):
    for node in list(bank.nodes):
        await bank.stop(node)


async def start(bank, *nodes):
    """Returns why nodes have exited."""
    failures = []
    with mock.patch.object(bank.loop, "fail", lambda error: failures.append(str(error))):
        for node in nodes:
            bank.start(node)
        await asyncio.sleep(2)
    for node in bank.processes.keys() - bank.nodes.keys():
        bank.kill(node, cuts_power=False)
    return "\n".join(failures)


async def balances(bank, *accounts):
    """None if the bank does not answer."""
    async with bank.client() as client:
        with suppress(ClientError, TimeoutError):
            return await client.balances(list(accounts), deadline_s=3)


@pytest.mark.parametrize(
    ("code", "advice"), [(errno.EACCES, "change the owner"), (errno.EIO, "check the disk")]
)
@on_virtual_bank(THREE)
async def test_a_journal_that_cannot_be_read_is_left_alone(bank, code, advice):
    async with bank.client() as client:
        await client.transfer(1, 2, 100)
    await stop_all(bank)
    read = Files.read

    def read_or_refuse(files, path):
        if path.suffix == ".segment":
            raise OSError(code, os.strerror(code), str(path))
        return read(files, path)

    with mock.patch.object(Files, "read", read_or_refuse):
        failures = await start(bank, 1, 2, 3)
    await stop_all(bank)
    assert not await start(bank, 1, 2, 3)
    assert await balances(bank, 1, 2) == {1: 0, 2: 200}, "the journals are lost"
    assert advice in failures


@pytest.mark.parametrize("has_restarted", [False, True])
@on_virtual_bank(THREE)
async def test_a_zeroed_sector_before_later_writes_makes_a_learner(bank, has_restarted):
    bank.kill(2)
    async with bank.client() as client:
        for _ in range(60):
            await client.transfer(1, 2, 1)
    await stop_all(bank)
    if has_restarted:  # which writes the segment anew
        await start(bank, 3)
        await stop_all(bank)
    (segment,) = bank.folder_of(3).glob("incarnation-1/journal/*.segment")
    with segment.open("r+b") as file:
        file.seek(512)
        file.write(bytes(512))
    await start(bank, 2, 3)
    assert await balances(bank, 1, 2) is None, "transfers are lost"
    await start(bank, 1)
    assert await balances(bank, 1, 2) == {1: 40, 2: 160}


async def checkpoint(bank, client):
    for _ in range(70):
        await client.transfer(2, 3, 1)


async def new_segment(bank, client):
    while not any(bank.folder_of(1).glob("*/journal/00000002.segment")):
        await client.transfer_many([2, 3] * 2_000, [3, 2] * 2_000, [1] * 4_000)


async def restart(bank, client):
    await stop_all(bank)
    await start(bank, 1, 2)


async def reset(bank, client):
    async with bank.admin() as admin:
        await admin.reset()


@pytest.mark.parametrize("since", [checkpoint, new_segment, restart, reset])
@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=10, limits={"checkpoint_slots": 50}))
async def test_a_copy_that_is_put_over_the_folders_is_refused(bank, since):
    """The copy is of an idle bank. What cluster 1 writes into new files after it stays."""

    def put_back():
        for node in (1, 2):
            shutil.copytree(bank.folder / f"copy-{node}", bank.folder_of(node), dirs_exist_ok=True)

    await asyncio.sleep(1)
    for node in (1, 2):
        shutil.copytree(bank.folder_of(node), bank.folder / f"copy-{node}")
    async with bank.client() as client:
        await client.transfer(8, 1, 100)
        await since(bank, client)
    await asyncio.sleep(1)
    await stop_all(bank)
    put_back()
    for _ in range(2):
        failures = await start(bank, 1, 2)
        assert await balances(bank, 1, 8) != {1: 200, 8: 100}, "money is created"
        assert "two times" in failures and 1 not in bank.nodes
        await stop_all(bank)
    for node in (1, 2):
        bank.wipe(node)
    put_back()
    await start(bank, 1, 2)
    assert await balances(bank, 1, 8) == {1: 100, 8: 100}


@pytest.mark.parametrize("is_of_0_11", [False, True])
@pytest.mark.parametrize("since", [checkpoint, new_segment, reset])
@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=10, limits={"checkpoint_slots": 50}))
async def test_a_stopped_bank_that_was_copied_into_one_folder_each_night_opens(bank, since, is_of_0_11):
    for night in range(3):
        async with bank.client() as client:
            if night == 1:
                await since(bank, client)
            await client.transfer(8, 1, 10)
        right = await balances(bank, 1, 2, 8)
        await stop_all(bank)
        for node in (1, 2):
            shutil.copytree(bank.folder_of(node), bank.folder / f"copy-{node}", dirs_exist_ok=True)
        await start(bank, 1, 2)
    await stop_all(bank)
    for node in (1, 2):
        bank.wipe(node)
        folder = shutil.copytree(bank.folder / f"copy-{node}", bank.folder_of(node))
        if is_of_0_11:
            label.write(Files(), folder, replace(label.read(Files(), folder), former={}))
            Path(re.search("`touch (.*?)`", await start(bank, node))[1]).touch()
    for _ in range(2):
        await start(bank, 1, 2)
        assert await balances(bank, 1, 2, 8) == right
        await stop_all(bank)


@pytest.mark.parametrize("knows_the_order", [True, False])
@on_virtual_bank(THREE)
async def test_a_node_that_lists_itself_first_does_not_lead_beside_the_first_leader(bank, knows_the_order):
    """A label of an earlier release records the order with which it next starts, even a wrong one."""
    await bank.stop(2)
    if not knows_the_order:
        label.write(Files(), bank.folder_of(2), replace(label.read(Files(), bank.folder_of(2)), shape={}))
    right, (cluster,) = bank.topology, bank.topology.clusters
    one, two, three = cluster.nodes
    bank.topology = replace(right, clusters=(replace(cluster, nodes=(two, one, three)),))
    failures = await start(bank, 2)
    bank.topology = right
    assert not bank.nodes[1]._server.peers.keys() & {2}, "two first leaders meet"
    reason = failures if knows_the_order else bank.nodes[2].status()["note"]
    assert "the first node of cluster 1 is node 1" in reason
    assert await balances(bank, 1, 2) == {1: 100, 2: 100}


@on_virtual_bank(Setup(clusters=2, nodes=3, accounts=10))
async def test_an_abort_stays_one_in_a_backup_that_has_it_undecided(bank):
    path = bank.folder / "backup"
    async with bank.client() as client, bank.admin() as admin:
        await client.transfer(3, 9, 1)
        bank.network.cut([1, 2, 3], [4, 5, 6], 2)
        paying = asyncio.create_task(client.transfer(1, 8, 40))
        await until(lambda: bank.leader(1).replica.machine.state.cross.prepared)
        await backup.save(admin, path, lambda line: None)
        assert backup_file.read(path).states[1].cross.prepared and (await paying).outcome == "aborted"
        await asyncio.sleep(3)
        await restoring.restore(admin, path, lambda line: None)
    await asyncio.sleep(2)
    assert await balances(bank, 1, 8) == {1: 100, 8: 100}, "an abort has paid"
    async with bank.client() as client:
        assert (await client.resolve(paying.result().id, payer=1)).outcome == "aborted"
        assert (await client.transfer(1, 8, 100)).outcome == "committed"


DETECTIONS = [
    (
        disks.an_unreadable_segment_is_lost,
        partial(test_a_journal_that_cannot_be_read_is_left_alone, code=errno.EACCES, advice=""),
        "the journals are lost",
    ),
    (
        disks.writes_are_not_marked,
        partial(test_a_zeroed_sector_before_later_writes_makes_a_learner, has_restarted=False),
        "transfers are lost",
    ),
    (
        disks.a_start_drops_the_marks,
        partial(test_a_zeroed_sector_before_later_writes_makes_a_learner, has_restarted=True),
        "transfers are lost",
    ),
    (
        disks.a_stamp_keeps_its_name,
        partial(test_a_copy_that_is_put_over_the_folders_is_refused, since=checkpoint),
        "money is created",
    ),
    (
        disks.the_label_lacks_the_first_leader,
        partial(
            test_a_node_that_lists_itself_first_does_not_lead_beside_the_first_leader, knows_the_order=True
        ),
        "two first leaders",
    ),
    (restarts.a_restore_decides_anew, test_an_abort_stays_one_in_a_backup_that_has_it_undecided, "has paid"),
]


@pytest.mark.parametrize(
    ("mutation", "test", "finding"), DETECTIONS, ids=[row[0].__name__ for row in DETECTIONS]
)
def test_a_mutation_is_detected(mutation, test, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match=finding):
        test()
