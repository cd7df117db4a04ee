"""What a statement says of a period beside gaps, what it believes of a cursor, and how much it reads."""

import asyncio
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from consensus.backups import backup, restoring
from consensus.client import HistoryError, ReadError
from consensus.client.statements.statement import Cursor
from consensus.history.blocks import checked, seal
from consensus.history.times import Times
from consensus.node.history import History
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.periods import drop_oldest, now
from tests.virtual.statements import filled
from tests.virtual.test_history import ALONE, OFTEN, PAIR, files_of, gaps_of, lines_of, pay, restart

START = 10**6
SECOND = timedelta(seconds=1)


async def a_moment(bank):
    """A time that is a second away from all commits."""
    await asyncio.sleep(1)
    moment = now(bank)
    await asyncio.sleep(1)
    return moment


def ends_of(page):
    return (
        page.opening_balance - START,
        page.opening_known,
        page.closing_balance - START,
        page.closing_known,
    )


async def restore_without_history(bank, client):
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", report=lambda line: None, history=False)
        await restoring.restore(admin, bank.folder / "backup", report=lambda line: None)
    await bank.healthy()
    await client.wait_for_incarnation(bank.nodes[1].incarnation)


def as_of_release_0_7(bank):
    for path in bank.folder.glob("node-*/incarnation-*/history.marks"):
        marks = msgspec.msgpack.decode(checked(path.read_bytes()))
        path.write_bytes(seal({name: marks[name] for name in ("excuses", "dropped", "prepared_bulks")}))
    bank.sync()


@on_virtual_bank(PAIR)
async def test_a_period_before_a_reset_is_not_complete_and_says_which_time_its_balance_is_from(bank):
    async with bank.client() as client, bank.admin() as admin:
        await pay(client, 3)
        before = await a_moment(bank)
        await client.wait_for_incarnation(await admin.reset())
        after = await a_moment(bank)
        await pay(client, 1)
        for _ in range(2):
            past = await client.statement(1, until=before)
            assert (past.complete, gaps_of(past)) == (False, [("restore", 0, 1, 0)])
            assert ends_of(past) == (0, False, 0, False)
            assert before < past.closing_time == past.history_begins == past.gaps[0].before < after
            across, since = [await client.statement(1, since=moment) for moment in (before, after)]
            assert across.complete and (ends_of(across), across.opening_time) == (
                (0, False, -1, True),
                past.closing_time,
            )
            assert since.complete and ends_of(since) == (0, True, -1, True)
            await restart(bank, *bank.nodes)


@on_virtual_bank(replace(ALONE, limits=OFTEN | {"history_bytes": 3 * 4_096}))
async def test_a_period_before_a_reset_stays_incomplete_when_the_first_new_versions_are_dropped(bank):
    async with bank.client() as client, bank.admin() as admin:
        since, end = await a_moment(bank), await a_moment(bank)
        await client.wait_for_incarnation(await admin.reset())
        await pay(client, 60)
        assert [gap.cause for gap in (await client.statement(1)).gaps] == ["retention"]
        past = await client.statement(1, since=since, until=end)
        assert gaps_of(past) == [("restore", 0, 1, 0)] and ends_of(past) == (0, False, 0, False)


@on_virtual_bank(PAIR)
async def test_a_period_after_a_restore_is_complete_also_for_a_quiet_account_and_on_new_nodes(bank):
    async with bank.client() as client:
        await pay(client, 3)
        before = await a_moment(bank)
        await restore_without_history(bank, client)
        after = await a_moment(bank)
        for replaced in ((), (1, 2, 3)):
            for node in replaced:
                await restart(bank, node, wipes=True)
                await filled(bank)
            quiet = await client.statement(1, since=after)
            assert quiet.complete and ends_of(quiet) == (-3, True, -3, True)
            whole, past = await client.statement(1), await client.statement(1, until=before)
            assert whole.gaps[0].brought_forward and ends_of(whole) == (-3, False, -3, True)
            assert not past.gaps[0].brought_forward and ends_of(past) == (0, True, -3, False)
            assert before < whole.opening_time == past.closing_time == whole.history_begins < after
            await pay(client, 25, 5, 6)


@on_virtual_bank(replace(ALONE, limits=OFTEN | {"history_bytes": 3 * 4_096}))
async def test_a_period_that_was_dropped_gets_no_later_payment_brought_forward(bank):
    async with bank.client() as client:
        await pay(client, 1)
        between = await a_moment(bank)
        await client.transfer(1, 2, 500)
        await pay(client, 25, 5, 6)
        later = await a_moment(bank)
        await pay(client, 25, 5, 6)
        past = await client.statement(1, until=between)
        assert gaps_of(past) == [("retention", -501, 1, 2)] and not past.gaps[0].brought_forward
        assert ends_of(past) == (0, True, -501, False) and between < past.closing_time < later
        recent = await client.statement(1, since=later)
        assert recent.complete and ends_of(recent) == (-501, True, -501, True)
        assert recent.history_begins == past.closing_time


@on_virtual_bank(ALONE)
async def test_a_period_between_two_gaps_is_complete_although_its_balance_is_not_known(bank):
    async with bank.client() as client:
        moments = []
        for _ in range(2):
            for sender in (5, 1, 5):
                await pay(client, 20, sender, 6)
                moments.append(await a_moment(bank))
        for path in files_of(bank, 1):
            if has_lines_of_account_1(bank, path):
                path.unlink()
        await bank.nodes[1].engine.history.check()
        before, after = (
            await client.statement(1, until=moments[0] - 2 * SECOND),
            await client.statement(1, since=moments[5]),
        )
        assert before.complete and ends_of(before) == (0, True, 0, True)
        assert after.complete and ends_of(after) == (-40, True, -40, True)
        between = await client.statement(1, since=moments[2], until=moments[2] + SECOND / 2)
        assert between.complete and ends_of(between) == (-40, False, -40, False)
        assert moments[3] < between.opening_time == between.closing_time < moments[5]
        assert not (await client.statement(1, since=moments[0], until=moments[1])).complete


def has_lines_of_account_1(bank, path):
    (file,) = (each for each in bank.nodes[1].engine.history.files.stored if each.path == path)
    return any(file.blocks_with(1, 2**62))


@on_virtual_bank(PAIR)
async def test_a_dead_cluster_spoils_only_the_periods_between_the_lines_around_its_gap(bank):
    async with bank.client() as client:
        moments = []
        for sender in (2, 101, 2):
            await pay(client, 1, sender, 1)
            moments.append(await a_moment(bank))
        for node in (4, 5, 6):
            bank.kill(node)
        inside = await client.statement(1, since=moments[0], until=moments[1])
        assert gaps_of(inside) == [("unreachable", 1, 2, 2)] and ends_of(inside) == (1, False, 2, False)
        oldest, newest = (line.time for line in reversed((await client.statement(1)).results))
        assert (inside.opening_time, inside.closing_time) == (oldest, newest)
        assert (await client.statement(1, since=moments[2])).complete


@on_virtual_bank(ALONE)
async def test_a_folder_of_0_7_takes_the_times_from_its_transfers_and_its_nodes_are_answered_cautiously(
    bank, monkeypatch
):
    async with bank.client() as client:
        await pay(client, 3)
        await restore_without_history(bank, client)
        unknown = await a_moment(bank)
        await pay(client, 25, 5, 6)
        await pay(client, 25, 105, 106)
        after = await a_moment(bank)
        as_of_release_0_7(bank)
        await restart(bank, 1, 2)
        assert [(await client.statement(1, since=each)).complete for each in (unknown, after)] == [
            False,
            True,
        ]
        monkeypatch.setattr(History, "times", lambda history: Times())
        page = await client.statement(1, since=after)
        assert not page.complete and page.history_begins is None and page.gaps[0].before is None


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=200, balance=START, timings={"twopc_ms": 5_000}))
async def test_a_bulk_that_was_prepared_in_the_backup_is_a_gap_until_it_commits(bank):
    async with bank.client() as client:
        await client.transfer_many([5, 6], [105, 106], [1, 1])
        history, prepared = (
            bank.nodes[1].engine.history,
            lambda: bank.nodes[1].replica.machine.state.cross.prepared,
        )
        await until(lambda: not prepared())
        bank.network.cut([2], [1], 2)
        paying = asyncio.create_task(client.transfer_many([1, 1], [101, 102], [3, 4]))
        await until(prepared)
        history.excuse({"restore": bank.nodes[1].replica.applied})  # as if this state were from a backup
        history._notes.prepared_bulks.clear()
        await asyncio.sleep(0.5)
        await pay(client, 1, 5, 6)
        await asyncio.sleep(0.5)
        waiting = now(bank)
        assert (await paying).committed == 2
        after = await a_moment(bank)
        assert [(await client.statement(1, since=each)).complete for each in (waiting, after)] == [
            False,
            True,
        ]


# --- cursors ---------------------------------------------------------------------------------------


@on_virtual_bank(PAIR)
async def test_an_edited_cursor_is_not_believed(bank):
    async with bank.client() as client:
        await pay(client, 3)
        await restore_without_history(bank, client)
        await pay(client, 2)
        at_line, at_gap = [Cursor.parse((await client.statement(1, limit=n)).next, 1) for n in (1, 2)]
        assert lines_of(await client.statement(1, cursor=str(at_line))) == [(-1, 2)]
        assert gaps_of(await client.statement(1, cursor=str(at_gap))) == [("restore", -3, 1, 3)]
        for edits in ({"version": 0}, {"floor": 4}):
            with pytest.raises(ValueError, match="cursor"):
                await client.statement(1, cursor=str(at_line._replace(balance=999_999, **edits)))
        for cursor in (
            at_gap._replace(balance=999_999),
            at_line._replace(version=77),
            at_line._replace(skip=1, balance=at_line.balance + 1),
        ):
            with pytest.raises(HistoryError, match="does not add up"):
                await client.statement(1, cursor=str(cursor))
        assert not (await client.statement(1, cursor=str(at_gap._replace(version=1)))).closing_known


@on_virtual_bank(PAIR)
async def test_a_cursor_that_no_line_confirms_needs_the_accounts_cluster(bank):
    async with bank.client() as client:
        await pay(client, 3)
        cursor = (await client.statement(1, limit=1)).next
        for node in (1, 2, 3):
            bank.kill(node)
        with pytest.raises(ReadError):
            await client.statement(1, cursor=cursor)


# --- how much is read ------------------------------------------------------------------------------


class Counting:
    def __init__(self, stream, sizes):
        self._stream, self._sizes, self.seek = stream, sizes, stream.seek

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._stream.close()

    def read(self, size):
        self._sizes.append(size)
        return self._stream.read(size)


@pytest.mark.parametrize(("checkpoint_slots", "bulks"), [(2, 300), (16, 600)])
def test_a_short_period_long_ago_reads_at_most_twice_what_a_quiet_account_does(
    checkpoint_slots, bulks, monkeypatch
):
    """With many small files, and with few that have many blocks."""
    setup = Setup(
        clusters=1,
        nodes=1,
        accounts=3_000,
        balance=START,
        limits={"checkpoint_slots": checkpoint_slots},
        constants={"consensus.node.notes:BLOCK_ROWS": 1},
    )

    async def bytes_read(bank, statement):
        await restart(bank, 1)  # so that it remembers nothing
        sizes, open_file = [], Path.open

        def open_counting(path, mode, **options):
            file = open_file(path, mode, **options)
            return file if path.name == "clusters.json" else Counting(file, sizes)

        with monkeypatch.context() as patch:
            patch.setattr(Path, "open", open_counting)
            assert len((await statement).results) == 1
        return sum(sizes)

    @on_virtual_bank(setup)
    async def compare(bank):
        async with bank.client() as client:
            await pay(client, 1, 2_999, 3_000)
            ends = []
            for i in range(bulks):
                if i in (21, 22):
                    ends.append(await a_moment(bank))
                others = range(3 + i % 16 * 180, 183 + i % 16 * 180)
                await client.transfer_many([1, *others[::2]], [2, *others[1::2]], [1] * 91)
            quiet = await bytes_read(bank, client.statement(3_000))
            assert await bytes_read(bank, client.statement(1, since=ends[0], until=ends[1])) <= 2 * quiet

    compare()


@on_virtual_bank(Setup(clusters=1, nodes=1, balance=START))
async def test_a_block_that_outlasts_its_file_still_tells_when_the_gap_before_it_ends(bank):
    """A node may apply further slots in the step that begins a checkpoint. Their block stays in memory."""
    node = bank.nodes[1]
    async with bank.client() as client:
        await pay(client, 3)
        node.engine.history.prepare_write()()
        await pay(client, 3, 5, 6)
        moment = await a_moment(bank)
        await pay(client, 3, 5, 6)
        node.engine.history.prepare_write()()
        node.engine.history.on_checkpoint_done(node.replica.applied - 1)
        drop_oldest(bank, SimpleNamespace(choice=min))
        assert not (await client.statement(1)).complete
        assert (await client.statement(1, since=moment)).complete


@on_virtual_bank(PAIR)
async def test_a_balance_at_a_time_that_has_not_come_is_not_known(bank):
    async with bank.client() as client:
        start = await a_moment(bank)
        await pay(client, 3)
        present, end = await a_moment(bank), now(bank) + 10 * SECOND
        paid = await client.balance(1) - START
        running = await client.statement(1, since=start, until=end)
        assert ends_of(running) == (0, True, paid, False) and present < running.closing_time <= now(bank)
        assert ends_of(await client.statement(1, since=present, until=end)) == (paid, True, paid, False)
        assert ends_of(await client.statement(1, since=end, until=end + SECOND)) == (paid, False, paid, False)
        await asyncio.sleep(11)
        assert ends_of(await client.statement(1, since=start, until=end)) == (0, True, paid, True)
