"""A backup holds the history up to its cut, and statements and exports go on after a restore."""

import asyncio
import itertools
import stat
import zipfile
from dataclasses import replace
from functools import partial

import msgspec
import pytest
from msgspec import structs

from consensus.backups import backup, backup_archive, backup_file, backup_history, progress, restoring
from consensus.backups.backup_file import BackupError
from consensus.client.errors import OperatorError
from consensus.client.history import Replicas
from consensus.core.bank import origin
from tests.virtual.bank import Setup, on_virtual_bank, run, until
from tests.virtual.disk import Disk
from tests.virtual.exports import Archive
from tests.virtual.loop import current_process
from tests.virtual.periods import at
from tests.virtual.statements import check_replicas_agree, filled
from tests.virtual.test_export import PAYMENTS, SMALL, export, kill, pay, payments_in
from tests.virtual.test_export_positions import TO_AND_FRO, payments_of
from tests.virtual.test_history_periods import a_moment

IN_PIECES = SMALL | {
    "consensus.backups.backup_history:PART_BYTES": 1_000,
    "consensus.backups.backup_history:CHUNK_BYTES": 700,
}
TWO = Setup(clusters=2, accounts=20, constants=IN_PIECES, limits={"checkpoint_slots": 10})
PAIR = replace(TWO, nodes=1)
FORGETFUL = replace(PAIR, limits={"checkpoint_slots": 10, "history_bytes": 16_384})
ACCOUNTS = (1, 12, 20)


async def save(bank, name="backup", report=len, **options):
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / name, report, **options)


async def restore(bank, name="backup", report=len, **options):
    async with bank.admin() as admin:
        await restoring.restore(admin, bank.folder / name, report, **options)


async def statements(bank, *moments):
    """Of all time, and of the periods before and after each moment. One is from before the bank began."""
    periods = [{}, {"since": at(0)}, *({end: moment} for moment in moments for end in ("since", "until"))]
    async with bank.client() as client:
        pages = [await client.statement(account, **period) for account in ACCOUNTS for period in periods]
        assert {page.incarnation for page in pages} == {client.incarnation}
    return [msgspec.structs.replace(page, incarnation=0) for page in pages]


async def new_machine(bank):
    """Another bank takes the place of this one. Both have an identity."""
    kill(bank, *bank.topology.nodes)
    for node in bank.topology.nodes:
        bank.wipe(node)
        bank.start(node, bootstrap=True)
    await named(bank)


async def named(bank):
    await bank.healthy()
    await until(lambda: all(node.label.bank for node in bank.nodes.values()), every_s=0.01)


def uploads(bank):
    return list(bank.folder.glob("node-*/restored*"))


# --- statements ------------------------------------------------------------------------------------


@pytest.mark.parametrize("past", ["nothing", "a reset", "a restore without history", "retention"])
def test_statements_are_those_of_the_backup_on_a_new_machine_and_after_a_second_restore(past):
    @on_virtual_bank(FORGETFUL if past == "retention" else PAIR)
    async def compare(bank):
        await pay(bank)
        moments = [await a_moment(bank)]
        if past == "a reset":
            async with bank.admin() as admin:
                await admin.reset()
        elif past == "a restore without history":
            await save(bank, history=False)
            await restore(bank)
        elif past == "retention":
            await pay(bank, TO_AND_FRO * 60)
        for where in ("on a new machine", "here"):
            await pay(bank, PAYMENTS[:4])
            async with bank.client() as client:
                await client.transfer_many([1, 1, 13], [2, 12, 1], [1, 2, 1])
            moments.append(await a_moment(bank))
            await save(bank)
            saved = await statements(bank, *moments)
            assert all(each.complete for each in saved) == (past == "nothing")
            await pay(bank, [(1, 12, 7)])
            if where == "on a new machine":
                await new_machine(bank)
            await restore(bank)
            assert await statements(bank, *moments) == saved
            assert not any(node.status()["history"]["missing_slots"] for node in bank.nodes.values())

    compare()


@on_virtual_bank(TWO)
async def test_nodes_that_missed_the_restore_get_its_history_and_pass_it_on(bank):
    async def seen():
        """Only the first leader knows when the history began. The others take the time of the first slot."""
        return [structs.replace(each, history_begins=None) for each in await statements(bank, moment)]

    await pay(bank)
    moment = await a_moment(bank)
    await save(bank)
    saved = await seen()
    await pay(bank)
    kill(bank, 1, 6)
    await restore(bank)
    for returning, wiped in (((1, 6), ()), ((2, 4), (2, 4)), ((3, 5), (3, 5))):
        for node in wiped:
            bank.kill(node)
            bank.wipe(node)
        for node in returning:
            bank.start(node)
        await bank.healthy()
        await filled(bank)
        await check_replicas_agree(bank)
        assert await seen() == saved


@on_virtual_bank(replace(PAIR, timings={"twopc_ms": 5_000}))
async def test_the_history_ends_at_the_cut(bank, monkeypatch):
    """One block has slots from both sides of the cut, and a bulk that was undecided there commits later."""

    async def pay_first(*arguments):
        assert (await paying).committed == 2
        await pay(bank, [(1, 2, 9)])
        await save_history(*arguments)

    save_history = backup_history.save
    monkeypatch.setattr(backup_history, "save", pay_first)
    async with bank.client() as client:
        await client.transfer_many([5, 6], [15, 16], [1, 1])
        await asyncio.sleep(0.1)
        bank.network.cut([2], [1], 1)
        paying = asyncio.create_task(client.transfer_many([3, 3], [11, 12], [3, 4]))
        await until(lambda: bank.nodes[1].replica.machine.state.cross.prepared)
        await save(bank)
    assert backup_file.read(bank.folder / "backup").states[1].cross.prepared
    await restore(bank)
    await pay(bank, [(3, 12, 8)])
    rows, gaps = await export(bank)
    assert (payments_in(rows), gaps) == ([(5, 15, 1), (6, 16, 1), (3, 12, 8)], [])


@on_virtual_bank(PAIR)
async def test_a_smaller_bound_drops_the_oldest_and_the_restore_says_so(bank):
    await pay(bank, TO_AND_FRO * 30)
    await save(bank)
    bank.topology = replace(PAIR, limits={"history_bytes": 8_192}).topology()
    await new_machine(bank)
    await restore(bank, report=(lines := []).append)
    rows, gaps = await export(bank)
    assert 0 < len(rows) < 60 and [gap.cause for gap in gaps] == ["retention"]
    assert sum("history_bytes" in line for line in lines) == 1


# --- faults ----------------------------------------------------------------------------------------


def before_fetch(monkeypatch, count, action):
    """Call ``action`` before the ``count``-th block is fetched from now on."""

    async def fetch(replicas, node, slot):
        if next(counter) == count:
            action(node)
        return await real_fetch(replicas, node, slot)

    counter, real_fetch = itertools.count(1), Replicas._fetch
    monkeypatch.setattr(Replicas, "_fetch", fetch)


@on_virtual_bank(TWO)
async def test_a_backup_outlives_the_node_that_sends_the_history(bank, monkeypatch):
    await pay(bank)
    before_fetch(monkeypatch, 4, bank.kill)
    await save(bank)
    await restore(bank)
    rows, gaps = await export(bank)
    assert (payments_in(rows), gaps) == (PAYMENTS, [])


@on_virtual_bank(TWO)
async def test_a_history_that_breaks_off_never_replaces_a_good_backup(bank, monkeypatch):
    await pay(bank)
    await save(bank)
    good = (bank.folder / "backup").read_bytes()
    before_fetch(monkeypatch, 4, lambda node: kill(bank, 1, 2, 3))
    with pytest.raises(BackupError, match="cluster 1 stopped answering"):
        await save(bank)
    assert (bank.folder / "backup").read_bytes() == good and not list(bank.folder.glob(".*"))


@on_virtual_bank(TWO)
async def test_slots_that_only_a_dead_node_may_have_do_not_prevent_a_backup(bank):
    await pay(bank, TO_AND_FRO * 15)
    bank.kill(3)
    for node in (1, 2):
        history = bank.nodes[node].engine.history
        history.files.stored[0].path.unlink()
        await history.check()
    await save(bank, report=(lines := []).append)
    assert sum("cluster 1 has a gap" in line for line in lines) == 1
    await restore(bank)
    bank.start(3)
    await bank.healthy()
    assert [(gap.cluster, gap.cause) for gap in (await export(bank))[1]] == [(1, "lost")]


@on_virtual_bank(PAIR)
async def test_a_killed_backup_leaves_a_private_draft_which_only_a_later_backup_deletes(bank, monkeypatch):
    await pay(bank)
    process = bank.process("backup")
    before_fetch(monkeypatch, 4, lambda node: process.kill())
    process.spawn(save(bank))
    await until(lambda: process.is_dead)
    [draft] = bank.folder.glob(".*")
    await until(lambda: not any(node._command_handler._claim for node in bank.nodes.values()))
    await save(bank)
    assert draft.exists(), "its process still has it open"
    (abandoned := draft.with_name(f".0{draft.name[1:]}")).write_bytes(b"PK")
    await save(bank)
    assert not abandoned.exists()
    assert {stat.S_IMODE(path.stat().st_mode) for path in (draft, bank.folder / "backup")} == {0o600}


async def is_killed_during_restore(victim, count, bank):
    """``victim`` dies before the restore's ``count``-th command to node 1, or with a power cut after it."""

    async def call_or_die(call, node, name, **arguments):
        is_due = node == 1 and next(counter) == count
        if is_due and victim == "command":
            current_process.get().kill()
            await asyncio.Event().wait()
        reply = await call(node, name, **arguments)
        if is_due:
            bank.kill(1)
            bank.start(1)
        return reply

    async def attempt():
        async with bank.admin() as admin:
            admin.call = partial(call_or_die, admin.call)
            await restoring.restore(admin, bank.folder / "backup", len)

    await pay(bank, PAYMENTS[:8])
    await save(bank)
    await pay(bank, [(1, 2, 9)])
    counter, process = itertools.count(1), bank.process("restore")
    attempting = process.spawn(attempt())
    await until(lambda: process.is_dead or attempting.done(), every_s=0.01, timeout_s=100)
    if attempting.done() and (error := attempting.exception()):
        assert isinstance(error, BackupError | OperatorError | ConnectionError | TimeoutError)
    await asyncio.sleep(1)
    if not any(node.folder.seals for node in bank.nodes.values()):
        await bank.healthy()
        rows, gaps = await export(bank)
        undone = [(1, 2, 9)] * (bank.nodes[1].incarnation == 1)
        assert (payments_in(rows), gaps, uploads(bank)) == (PAYMENTS[:8] + undone, [], [])
    await restore(bank)
    rows, gaps = await export(bank)
    assert (payments_in(rows), gaps, uploads(bank)) == (PAYMENTS[:8], [], [])
    return next(counter) > count


@pytest.mark.long
@pytest.mark.parametrize("victim", ["command", "node"])
def test_a_kill_at_any_step_of_a_restore_leaves_one_whole_history(victim):
    for count in itertools.count(1):
        if not run(partial(is_killed_during_restore, victim, count), PAIR):
            break
    assert count > 8


@pytest.mark.parametrize("trouble", ["a damaged history", "a missing part", "a full disk"])
@on_virtual_bank(PAIR)
async def test_a_history_that_cannot_be_restored_changes_nothing_and_can_be_left_out(
    bank, monkeypatch, trouble
):
    await pay(bank)
    await save(bank)
    await pay(bank, [(1, 2, 9)])
    if trouble == "a full disk":
        monkeypatch.setattr(Disk, "free_bytes", lambda disk, path: 1 << 20)
    else:
        with zipfile.ZipFile(path := bank.folder / "backup") as archive:
            member = next(each for each in archive.infolist() if each.filename.startswith("history/2/"))
        data = bytearray(path.read_bytes())
        if trouble == "a missing part":
            data = data.replace(member.filename.encode(), member.filename.upper().encode())
        else:
            data[member.header_offset + 100] ^= 1
        path.write_bytes(data)
    with pytest.raises(BackupError, match="--no-history"):
        await restore(bank)
    assert ([node.incarnation for node in bank.nodes.values()], uploads(bank)) == ([1, 1], [])
    await restore(bank, history=False)
    assert [gap.cause for gap in (await export(bank))[1]] == ["restore"] * 2


@on_virtual_bank(PAIR)
async def test_the_history_travels_in_bounded_parts_with_progress(bank, monkeypatch):
    monkeypatch.setattr(progress, "EVERY_S", 0)
    await pay(bank, TO_AND_FRO * 30)
    for command in (save, restore):
        await command(bank, report=(lines := []).append)
        assert sum("%" in line for line in lines) > 3 and any("100 %" in line for line in lines)
    with backup_archive.opened(bank.folder / "backup") as archive:
        parts = backup_history.inventories_in(archive)[1].parts
        assert max(archive.size(backup_history._member(1, part)) for part in parts) < 2_000


# --- exports ---------------------------------------------------------------------------------------


def numbered(*amounts):
    """Payments that both clusters decide."""
    return [payment for amount in amounts for payment in ((1, 12, amount), (13, 3, amount))]


async def add(archive, began_anew):
    piece = await archive.add()
    assert (piece.began_anew, piece.gaps) == (began_anew, [])
    return payments_of(archive, piece)


@pytest.mark.parametrize("where", ["here", "on a new machine"])
@pytest.mark.parametrize("position", ["behind", "at", "ahead of"])
@on_virtual_bank(PAIR)
async def test_an_export_reports_a_restore_and_has_each_row_once(bank, position, where):
    archive = Archive(bank)
    await named(bank)
    await pay(bank, numbered(1))
    await archive.add()
    await pay(bank, numbered(2))
    if position == "at":
        await archive.add()
    await save(bank)
    await pay(bank, numbered(3, 4, 5))
    if position == "ahead of":
        await archive.add()
    if where == "on a new machine":
        await new_machine(bank)
    await restore(bank)
    assert await add(archive, began_anew=True) == numbered(2) * (position == "behind")
    await pay(bank, numbered(6, 7, 8, 9))
    assert await add(archive, began_anew=False) == numbered(6, 7, 8, 9)
    await archive.check()


@pytest.mark.parametrize("where", ["here", "on a new machine"])
@pytest.mark.parametrize("backups", ["early early", "early late", "late early late", "early reset late"])
@on_virtual_bank(PAIR)
async def test_no_row_is_repeated_whichever_backups_are_restored_in_turn(bank, backups, where):
    archive = Archive(bank)
    await named(bank)
    for name, amount in (("early", 1), ("late", 2)):
        await pay(bank, numbered(amount))
        await save(bank, name)
    await archive.add()
    for amount, name in enumerate(backups.split(), 3):
        if name == "reset":
            async with bank.admin() as admin:
                await admin.reset()
            await archive.add()
            continue
        if where == "on a new machine":
            await new_machine(bank)
        await restore(bank, name)
        await pay(bank, numbered(amount))
        assert await add(archive, began_anew=True) == numbered(amount)


@on_virtual_bank(PAIR)
async def test_a_position_that_began_after_a_restore_knows_the_restored_rows(bank):
    archive = Archive(bank)
    for name, amount in (("early", 1), ("late", 2)):
        await pay(bank, numbered(amount))
        await save(bank, name)
    await restore(bank, "early")
    assert await add(archive, began_anew=False) == numbered(1)
    await restore(bank, "late")
    assert await add(archive, began_anew=True) == numbered(2)


@on_virtual_bank(PAIR)
async def test_a_cluster_that_is_silent_at_the_first_export_after_a_restore_goes_on_later(bank):
    archive = Archive(bank)
    await pay(bank, numbered(1))
    await archive.add()
    await pay(bank, numbered(2))
    await save(bank)
    await restore(bank)
    bank.kill(2)
    piece = await archive.add(partial=True)
    assert (payments_of(archive, piece), [gap.cause for gap in piece.gaps]) == ([(1, 12, 2)], ["unreachable"])
    bank.start(2)
    assert await add(archive, began_anew=False) == [(13, 3, 2)]


@on_virtual_bank(PAIR)
async def test_an_export_goes_on_after_more_restores_than_the_bank_remembers(bank):
    archive = Archive(bank)
    await pay(bank, numbered(1))
    await archive.add()
    await pay(bank, numbered(2))
    for _ in range(origin.ANCESTORS_MAX + 1):
        await save(bank)
        await restore(bank)
    assert await add(archive, began_anew=True) == numbered(2)


@on_virtual_bank(PAIR)
async def test_a_bank_that_was_restored_from_a_third_does_not_take_the_position(bank):
    archive = Archive(bank)
    await named(bank)
    await save(bank)
    await new_machine(bank)
    await archive.add()
    await new_machine(bank)
    await restore(bank)
    with pytest.raises(OperatorError, match="each needs its own"):
        await archive.add()


@pytest.mark.parametrize("is_position_new", [False, True])
@on_virtual_bank(PAIR)
async def test_an_export_gets_the_history_that_an_earlier_restore_had_left_out(bank, is_position_new):
    archive = Archive(bank)
    await pay(bank, numbered(1))
    if not is_position_new:
        await archive.add()
    await pay(bank, numbered(2))
    await save(bank)
    await restore(bank, history=False)
    await pay(bank, numbered(3))
    assert payments_of(archive, await archive.add()) == numbered(3)
    await restore(bank)
    assert await add(archive, began_anew=True) == numbered(1) * is_position_new + numbered(2)
