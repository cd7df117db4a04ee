"""The history on a disk that is nearly full, in a folder that was put back, and with missing files."""

import asyncio
import errno
import os
import shutil
from dataclasses import replace

import pytest
from msgspec.structs import replace as replace_fields

from consensus.client.history import check_files
from consensus.history.blocks import Sealed
from consensus.node.history_filling import CHECK_S
from consensus.storage.history import HistoryFiles
from tests.sweeps import sweep
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.disk import Disk
from tests.virtual.statements import check_replicas_agree, exported, filled
from tests.virtual.test_history import (
    ALONE,
    DAMAGES,
    OFTEN,
    PAIR,
    files_of,
    history_of,
    lines_of,
    pay,
    restart,
)
from tests.virtual.test_history_periods import as_of_release_0_7

KIB = 1 << 10
SMALL = Setup(
    clusters=1,
    nodes=1,
    accounts=200,
    balance=10**12,
    limits={"checkpoint_bytes": 64 * KIB, "retain_slots": 2, "history_bytes": 4_096 * KIB},
    constants={"consensus.storage.history_room:SPARE_BYTES": 16 * KIB},
)
RESERVE = 400 * KIB
"""A little more than that of ``SMALL``."""


class SmallDisk:
    """The bank's folder, with a capacity. SQLite's files count, but its own writes do not fail."""

    def __init__(self, bank, patch, capacity):
        self._bank, self.capacity, write = bank, capacity, Disk.write

        def write_if_it_fits(disk, fd, data, offset):
            if offset + len(data) - os.fstat(fd).st_size > self.free():
                raise OSError(errno.ENOSPC, "No space left on device")
            write(disk, fd, data, offset)

        patch.setattr(Disk, "write", write_if_it_fits)
        patch.setattr(Disk, "free_bytes", lambda disk, path: self.free(), raising=False)

    def free(self):
        used = sum(path.stat().st_size for path in self._bank.folder.rglob("*") if path.is_file())
        return max(0, self.capacity - used)

    def fill(self):
        """As another program would."""
        self.capacity -= self.free()


def size_of(bank, node=1):
    return sum(path.stat().st_size for path in bank.folder.glob(f"node-{node}/incarnation-*/history/*"))


async def pay_bulks(client, count):
    """Each takes about 32 KiB."""
    for _ in range(count):
        paid = await client.transfer_many([1, 3] * 2_000, [2, 4] * 2_000, [10**6] * 4_000)
        assert paid.committed == 4_000


def set_limits(bank, **limits):
    bank.topology = replace_fields(bank.topology, limits=replace_fields(bank.topology.limits, **limits))


# --- a full disk -----------------------------------------------------------------------------------


@pytest.mark.parametrize("nodes", sweep([1, 3], [1]))
def test_the_history_stops_growing_on_a_small_disk_and_grows_again_when_space_returns(nodes, monkeypatch):
    @on_virtual_bank(replace(SMALL, nodes=nodes))
    async def pay_on(bank):
        disk = SmallDisk(bank, monkeypatch, nodes * 1_500 * KIB)
        async with bank.client() as client:
            await pay_bulks(client, 10)
            assert not history_of(bank, 1).get("gives_way")
            await pay_bulks(client, 70)
            await pay(client, 1, 5, 6)
            status, size = history_of(bank, 1), size_of(bank)
            assert (status["gives_way"], status["trouble"]) == (True, "") and size > 600 * KIB
            assert [gap.cause for gap in (await client.statement(1)).gaps] == ["retention"]
            assert (await client.statement(5)).complete
            disk.capacity *= 4
            await asyncio.sleep(CHECK_S)
            assert not history_of(bank, 1)["gives_way"]
            await pay_bulks(client, 20)
            assert size_of(bank) > size + 500 * KIB

    pay_on()


@on_virtual_bank(SMALL)
async def test_it_gives_up_one_reserve_to_keep_the_node_running_and_no_more_however_often_that_restarts(
    bank, monkeypatch
):
    disk = SmallDisk(bank, monkeypatch, 10_000 * KIB)
    async with bank.client() as client:
        await pay_bulks(client, 60)
        await asyncio.sleep(0.1)
        size = size_of(bank)
        disk.fill()
        await pay_bulks(client, 20)
    await restart(bank, 1)
    assert size - RESERVE < size_of(bank) < size and history_of(bank, 1)["gives_way"]
    files, folder = bank.nodes[1].folder.files, files_of(bank, 1)[0].parents[1]
    for _ in range(20):  # what each start of the node does
        disk.fill()
        HistoryFiles(files, folder, bank.topology, {}).make_room(bank.topology.limits.segment_bytes)
    assert size - RESERVE < size_of(bank) < size - RESERVE / 2 and not disk.free()


@on_virtual_bank(replace(SMALL, nodes=3, limits=SMALL.limits | OFTEN))
async def test_a_restart_on_a_tight_disk_keeps_a_small_history(bank, monkeypatch):
    def leave_room_for_two_segments_and_a_half():
        disk.fill()
        disk.capacity += bank.topology.limits.segment_bytes * 5 // 2

    disk = SmallDisk(bank, monkeypatch, 10_000 * KIB)
    async with bank.client() as client:
        await pay(client, 25)
        await while_stopped(bank, leave_room_for_two_segments_and_a_half)
        statement = await client.statement(1)
    assert statement.complete and len(statement.results) == 25 and history_of(bank, 1)["gives_way"]


@pytest.mark.parametrize("is_full", [False, True])
@on_virtual_bank(SMALL)
async def test_a_lower_bound_is_applied_at_the_start_before_anything_needs_room(bank, monkeypatch, is_full):
    disk = SmallDisk(bank, monkeypatch, 10_000 * KIB)
    async with bank.client() as client:
        await pay_bulks(client, 60)
        await bank.stop(1)
        if is_full:
            for unused_segment in bank.folder.glob("node-1/*/journal/0*.new"):
                unused_segment.unlink()
            disk.fill()
            (files_of(bank, 1)[0].parents[1] / f"history.floor-{size_of(bank)}").touch()  # it has given all
        set_limits(bank, history_bytes=512 * KIB, checkpoint_bytes=1_024 * KIB)  # so that none is due
        bank.start(1)
        await bank.healthy()
        assert 300 * KIB < size_of(bank) <= 512 * KIB
        assert [gap.cause for gap in (await client.statement(1)).gaps] == ["retention"]


# --- a copy that is put back -----------------------------------------------------------------------


async def while_stopped(bank, action):
    await asyncio.sleep(0.1)
    for node in bank.topology.nodes:
        await bank.stop(node)
    action()
    for node in bank.topology.nodes:
        bank.start(node)
    await bank.healthy()


def put_over(bank, copy):
    """Unnoticed, as under a release without stamps."""
    for path in bank.folder.glob("node-*/started-*"):
        path.unlink()
    shutil.copytree(copy, bank.folder, dirs_exist_ok=True)


def without_history(folder):
    for path in folder.glob("node-*/incarnation-*/history.marks"):
        path.unlink()
        shutil.rmtree(path.with_name("history"))


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("release", ["0.6", "0.7", "this"])
def test_the_payments_that_a_copy_has_undone_leave_the_history(release, nodes, tmp_path):
    @on_virtual_bank(Setup(clusters=1, nodes=nodes, accounts=200, balance=10**6, limits=OFTEN))
    async def put_back(bank):
        def copy():
            if release == "0.7":
                as_of_release_0_7(bank)
            shutil.copytree(bank.folder, tmp_path, dirs_exist_ok=True)
            if release == "0.6":
                without_history(tmp_path)

        for receiver, action in (
            (2, copy),
            (3, lambda: put_over(bank, tmp_path)),
        ):
            async with bank.client() as client:
                await pay(client, 25, 1, receiver)
            await while_stopped(bank, action)
        async with bank.client() as client:
            for more, count in ((5, 5), (45, 50)):
                await pay(client, more, 1, 4)
                statement, (transfers, missing) = await client.statement(1), await exported(client)
                assert lines_of(statement) == [(-1, 4)] * count + [(-1, 2)] * 25 and statement.complete
                assert [each.receiver for each in transfers] == [2] * 25 + [4] * count and not missing
        assert not list(bank.folder.glob("node-*/*/history/*.aside"))

    put_back()


@on_virtual_bank(replace(ALONE, clusters=1))
async def test_what_is_set_aside_counts_toward_the_bound_and_displaces_nothing_true(bank, tmp_path):
    async with bank.client() as client:
        await pay(client, 25)
        as_of_release_0_7(bank)
        await while_stopped(bank, lambda: shutil.copytree(bank.folder, tmp_path, dirs_exist_ok=True))
        await pay(client, 100, 1, 3)
    set_limits(bank, history_bytes=6 * 4_096)
    await while_stopped(bank, lambda: put_over(bank, tmp_path))
    async with bank.client() as client:
        await pay(client, 1)
        assert len(list(bank.folder.glob("node-1/*/history/*"))) == 6 > len(files_of(bank, 1))
        assert history_of(bank, 1)["bytes"] == size_of(bank) and (await client.statement(1)).complete


# --- an ordinary crash -----------------------------------------------------------------------------


@on_virtual_bank(Setup(clusters=1, accounts=200, balance=10**6, limits=OFTEN))
async def test_the_only_copy_of_slots_that_all_have_skipped_is_taken_back(bank):
    """Node 3 stores slots beyond its checkpoint, as when it hands out its state. Then it skips them."""
    async with bank.client() as client:
        await pay(client, 14)
        await asyncio.sleep(0.1)
        history = bank.nodes[3].engine.history
        history.write_soon()
        await asyncio.sleep(0.01)
        early = history.files.stored[-1].span
        assert early.last > bank.nodes[3].replica.checkpoint
        bank.kill(3)
        for path in bank.folder.glob("node-3/*/journal/*.segment"):
            path.unlink()
        await pay(client, 30)
        await asyncio.sleep(0.1)
        for node in (1, 2):
            (file,) = (
                each for each in bank.nodes[node].engine.history.files.stored if each.span.has(early.last)
            )
            kept = [
                each.within(each.span._replace(first=early.last + 1))
                for each in (b.open() for b in file.intact_blocks())
            ]
            file.path.unlink()
            await bank.nodes[node].engine.history.check()
            bank.nodes[node].engine.history.files.write([Sealed.of(each) for each in kept], {})
        bank.start(3)
        await bank.healthy()
        await filled(bank)
        statement = await client.statement(1)
        assert statement.complete and len(statement.results) == 44
        await check_replicas_agree(bank)
        assert not list(bank.folder.glob("node-*/*/history/*.aside"))


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=200, limits=OFTEN, timings={"twopc_ms": 2_500}))
async def test_a_crash_between_the_history_and_the_checkpoint_keeps_a_bulk_that_was_prepared_earlier(bank):
    async with bank.client() as client:
        await client.transfer_many([5, 6], [105, 106], [1, 1])
        bank.network.cut([2], [1], 1)
        paying = asyncio.create_task(client.transfer_many([1, 1], [101, 102], [3, 4]))
        await until(lambda: bank.nodes[1].replica.machine.state.cross.bulks)
        await pay(client, 25, 3, 4)
        await paying
        bank.nodes[1].engine.history.prepare_write()()  # the first half of a checkpoint
        await restart(bank, 1)
        await client.balance(1)
        await filled(bank)
        statement = await client.statement(102)
    assert statement.complete and lines_of(statement) == [(4, 1)]


# --- files that went missing -----------------------------------------------------------------------


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("damage", ["removed", "halved", "emptied", "shortened"])
@on_virtual_bank(PAIR)
async def test_a_check_notices_a_file_that_was_deleted_or_cut_short(bank, damage, restarts):
    async with bank.client() as client, bank.admin() as admin:
        await pay(client, 50)
        await asyncio.sleep(0.1)
        for node in (1, 3):
            bank.nodes[node].fail()  # so that the gap stays
        file = bank.nodes[2].engine.history.files.stored[1]
        DAMAGES.get(damage, lambda path: path.write_bytes(path.read_bytes()[:-1]))(file.path)
        if restarts:
            await bank.stop(2)
            bank.start(2)
            await until(lambda: 2 in bank.nodes and bank.nodes[2].replica.applied)
        await check_files(admin)
        assert history_of(bank, 2)["filling"] and bank.nodes[2].engine.history.gaps() == [file.span]
        for node in (1, 3):
            bank.nodes[node].recover()
        await filled(bank)
        assert history_of(bank, 2)["missing_slots"] == 0


@on_virtual_bank(PAIR)
async def test_a_node_fetches_a_deleted_folder_again_although_nobody_asks(bank):
    async with bank.client() as client:
        await pay(client, 50)
    await asyncio.sleep(0.1)
    shutil.rmtree(files_of(bank, 2)[0].parent)
    await asyncio.sleep(CHECK_S + 1)
    assert files_of(bank, 2)
    await check_replicas_agree(bank)
