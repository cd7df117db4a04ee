"""Exports that share a position have every transfer once, or say what they lack."""

import asyncio
import shutil

import pytest

from consensus.backups import backup, restoring
from consensus.client.errors import OperatorError
from consensus.client.exports.history_export import Export
from consensus.client.exports.history_position import Bookmark, Position
from consensus.client.history import Replicas
from consensus.redistribution.mover import AccountMove, Mover
from consensus.storage.history_room import Room
from tests.virtual.bank import Setup, on_virtual_bank
from tests.virtual.exports import STEPS, Archive, Killed
from tests.virtual.test_export import PAYMENTS, SMALL, TWO, kill, pay

FORGETFUL = Setup(
    clusters=2, accounts=20, constants=SMALL, limits={"checkpoint_slots": 10, "history_bytes": 16_384}
)
TO_AND_FRO = [(1, 2, 1), (2, 1, 1)]


def payments_of(archive, piece):
    return [tuple(map(int, row.split(b",")[1:4])) for row in archive.rows(piece)]


async def restart(bank, while_stopped):
    for node in bank.topology.nodes:
        await bank.stop(node)
    for node in bank.topology.nodes:
        while_stopped(bank.folder / f"node-{node}", bank.folder / f"copy-{node}")
        bank.start(node)
    await bank.healthy()


def put_back(folder, copy):
    shutil.rmtree(folder)
    shutil.copytree(copy, folder)


@on_virtual_bank(TWO)
async def test_each_export_has_what_came_after_the_one_before(bank):
    archive = Archive(bank)
    for payments in ([], PAYMENTS, [], [(12, 1, 5)], PAYMENTS[:3]):
        await pay(bank, payments)
        piece = await archive.add()
        assert (payments_of(archive, piece), piece.gaps, piece.began_anew) == (payments, [], False)
        async with bank.client() as client:  # a bulk, or one transaction, ends the piece
            await client.transfer_many([7, 7, 17], [8, 19, 9], [1, 2, 1])
            await client.submit((5, -7, 6, 3, 15, 4))
        assert (await archive.add()).transfers == 5
    await archive.check()


@pytest.mark.parametrize("step", STEPS)
@on_virtual_bank(TWO)
async def test_an_export_may_be_killed_twice_at_any_step(bank, step):
    archive = Archive(bank)
    for _ in range(2):
        await pay(bank, PAYMENTS[:4])
        with pytest.raises(Killed):
            await archive.add(killed_when=step)
    await archive.check()
    assert sum(piece.transfers for piece in archive.reported.values()) == 8


@on_virtual_bank(TWO)
async def test_accounts_may_move_between_two_exports(bank):
    async def save(batch):
        pass

    archive = Archive(bank)
    await pay(bank)
    await archive.add()
    async with bank.admin() as admin:
        moves = [AccountMove(1, 1, 2), AccountMove(13, 2, 1)]
        mover = Mover(bank.topology, "0" * 32, moves, admin.ask_one, save, [], lambda: None)
        await mover.run()
    assert len(mover.moved) == 2
    await pay(bank)
    assert payments_of(archive, await archive.add()) == PAYMENTS


@on_virtual_bank(TWO)
async def test_what_an_export_reads_does_not_grow_with_the_history(bank, monkeypatch):
    async def fetch(replicas, node, slot):
        fetched.append(slot)
        return await real_fetch(replicas, node, slot)

    archive, fetched, counts, real_fetch = Archive(bank), [], [], Replicas._fetch
    monkeypatch.setattr(Replicas, "_fetch", fetch)
    for payments in (TO_AND_FRO * 100, TO_AND_FRO):
        await pay(bank, [(11, 12, 1), *payments])
        assert (await archive.add()).transfers == 1 + len(payments)
        counts.append(len(fetched))
        fetched.clear()
    assert counts[0] >= 100 and counts[1] <= 6


@on_virtual_bank(FORGETFUL)
async def test_only_what_was_dropped_unexported_is_a_gap_and_only_once(bank, monkeypatch):
    archive = Archive(bank)
    for _ in range(10):
        await pay(bank, TO_AND_FRO * 8)
        piece = await archive.add()
        assert (piece.transfers, piece.gaps) == (16, [])
    assert bank.leader(1).engine.history.excuses["retention"]
    await pay(bank, TO_AND_FRO * 125)
    monkeypatch.setattr(Room, "bound", lambda *_: 2**30)  # a drop during the export would be a second gap
    later = await archive.add()
    [gap] = later.gaps
    assert (gap.cluster, gap.cause) == (1, "retention") and 0 < later.transfers < 250
    ends = (archive.rows(piece)[-1], archive.rows(later)[0])
    assert all(row.split(b",")[0].decode() in str(gap) for row in ends)
    assert (await archive.add()).gaps == []


@on_virtual_bank(FORGETFUL)
async def test_a_cluster_that_decides_nothing_may_drop_its_last_exported_transfer(bank):
    archive = Archive(bank)
    await pay(bank, [(11, 12, 1)])
    while not bank.leader(2).engine.history.excuses.get("retention", 0) > 30:
        await pay(bank, [(1, 12, 1)] * 10)
        assert (await archive.add()).gaps == []
    assert (await archive.add()).transfers == 0


@pytest.mark.parametrize("when", ["before", "without a leader", "midway", "midway and back"])
@on_virtual_bank(TWO)
async def test_a_silent_clusters_transfers_come_in_a_later_export(bank, when):
    def silence(share=None):
        if down and set(down) <= bank.nodes.keys() and not silenced:
            silenced.append(kill(bank, *down))
            for node in down if when == "midway and back" else ():  # just after the export has given up
                bank.loop.call_later(4.5, bank.start, node)

    archive, down, silenced = Archive(bank), (4, 5) if when == "without a leader" else (4, 5, 6), []
    await pay(bank)
    await archive.add()
    await pay(bank)
    if not when.startswith("midway"):
        silence()
        with pytest.raises(OperatorError, match="--partial"):
            await archive.add()
    [gap] = (await archive.add(partial=True, on_progress=silence)).gaps
    assert (gap.cluster, gap.cause) == (2, "unreachable") and "later export" in gap.detail
    for node in () if when == "midway and back" else down:
        bank.start(node)
    await bank.healthy()
    await archive.check()
    assert sum(piece.transfers for piece in archive.reported.values()) == 2 * len(PAYMENTS)


@pytest.mark.parametrize("how", ["reset", "restore"])
@on_virtual_bank(TWO)
async def test_after_a_reset_or_a_restore_without_history_the_export_says_so_once(bank, how):
    archive = Archive(bank)
    await pay(bank)
    first = await archive.add()
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", lambda _: None, history=False)
        await (admin.reset() if how == "reset" else restoring.restore(admin, bank.folder / "backup", len))
    await pay(bank, [(1, 2, 9)])
    piece = await archive.add()
    assert piece.began_anew and piece.incarnation > first.incarnation
    assert payments_of(archive, piece) == [(1, 2, 9)]
    ends = [(gap.cluster, gap.cause, bool(gap.after), bool(gap.before)) for gap in piece.gaps]
    assert ends == [(1, "restore", True, True), (2, "restore", True, False)]
    later = await archive.add()
    assert (later.began_anew, later.gaps, later.transfers) == (False, [], 0)


@pytest.mark.parametrize("since", ["nothing", "more than before", "a reset before"])
@on_virtual_bank(TWO)
async def test_a_position_is_refused_after_a_copy_has_undone_exported_transfers(bank, since):
    archive = Archive(bank)
    await pay(bank)
    await restart(bank, shutil.copytree)
    if since == "a reset before":
        async with bank.admin() as admin:
            await admin.reset()
    await pay(bank, TO_AND_FRO * 5)
    await archive.add()
    before = (archive.folder / "position").read_bytes()
    await restart(bank, put_back)
    await pay(bank, TO_AND_FRO * 20 if since == "more than before" else [])
    with pytest.raises(OperatorError, match="no longer matches"):
        await archive.add(partial=True)
    assert (archive.folder / "position").read_bytes() == before


@pytest.mark.parametrize("payments", [[], TO_AND_FRO * 10])
@on_virtual_bank(TWO)
async def test_a_copy_that_undoes_no_exported_transfer_hides_none_in_the_slots_that_were_read(bank, payments):
    archive = Archive(bank)
    await pay(bank)
    await restart(bank, shutil.copytree)
    for _ in range(8):  # each opens a session, which takes a slot
        await archive.add()
    await restart(bank, put_back)
    await pay(bank, payments)
    assert payments_of(archive, await archive.add()) == payments
    await archive.check()


@on_virtual_bank(TWO)
async def test_a_position_must_be_of_this_bank_but_may_lack_an_added_cluster(bank):
    async def export(start):
        async with bank.client() as client:
            await (exported := Export(client, lambda share: None, False, start)).write(len)
        return exported

    await pay(bank)
    await asyncio.sleep(3)  # the nodes agree on an identity
    end = (await export(Position())).end
    assert end.bank
    with pytest.raises(OperatorError, match=f"another.*{end.bank}"):
        await export(Position("another", end.incarnation + 1, {}))
    with pytest.raises(OperatorError, match="cluster 3"):
        await export(Position(end.bank, end.incarnation, end.clusters | {3: Bookmark()}))
    later = await export(Position(end.bank, end.incarnation, {1: end.clusters[1]}))
    assert (later.transfers, later.gaps) == (len(PAYMENTS) // 2, [])
