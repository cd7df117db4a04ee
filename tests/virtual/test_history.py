"""The history and its statements at the edges that the seeds do not draw."""

import asyncio
import errno
import shutil
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest

from consensus.client import HistoryError, ReadError, UnknownAccountError
from consensus.client.errors import OperatorError
from consensus.node import history
from tests.virtual.bank import EPOCH_S, Setup, on_virtual_bank, until
from tests.virtual.statements import check_replicas_agree, filled, read_in_pages

OFTEN = {"checkpoint_slots": 10, "retain_slots": 2}
PAIR = Setup(clusters=2, accounts=200, balance=10**6, limits=OFTEN)
ALONE = Setup(clusters=2, nodes=1, accounts=200, balance=10**6, limits=OFTEN)


def lines_of(statement):
    return [(line.amount, line.partner) for line in statement.results]


def gaps_of(statement):
    return [(gap.cause, gap.amount, gap.first_version, gap.last_version) for gap in statement.gaps]


def history_of(bank, node):
    return bank.nodes[node].status()["history"]


def files_of(bank, node):
    return sorted(bank.folder.glob(f"node-{node}/incarnation-*/history/*.blocks"))


async def pay(client, count, sender=1, receiver=2):
    for _ in range(count):
        assert (await client.transfer(sender, receiver, 1)).outcome == "committed"


async def restart(bank, *nodes, wipes=False):
    for node in nodes:
        bank.kill(node)
        if wipes:
            bank.wipe(node)
    await asyncio.sleep(0.05)
    for node in nodes:
        bank.start(node)
    await bank.healthy()


# --- lines ---------------------------------------------------------------------------------------


@on_virtual_bank(PAIR)
async def test_each_kind_of_commit_is_a_line_and_nothing_else_is(bank):
    async with bank.client() as client:
        assert (await client.statement(1)).opening_balance == 10**6
        first = await client.transfer(1, 2, 5)
        await client.transfer(101, 1, 7)
        await client.transfer(1, 101, 10**9)
        await client.submit([(1, -3), (2, 1), (102, 2)])
        await client.submit([(3, -4), (1, 4), (103, 0)])
        await client.submit([(1, 0), (2, -1), (3, 1)])
        paid = await client.transfer_many([1, 1, 1, 2], [104, 3, 105, 1], [1, 10**9, 2, 3])
        assert [run.is_bulk for run in paid.runs] == [True]
        statement = await client.statement(1)
    assert lines_of(statement) == [(3, 2), (-2, 105), (-1, 104), (4, 3), (-3, None), (7, 101), (-5, 2)]
    assert [(line.version, line.balance - 10**6) for line in statement.results] == [
        (5, 3), (5, 3), (5, 3), (4, 3), (3, -1), (2, 2), (1, -5),
    ]  # fmt: skip
    assert [line.legs for line in statement.results] == [2, 2, 2, 3, 3, 2, 2]
    assert (statement.results[-1].id, statement.results[0].id) == (str(first.id), str(paid.runs[0].result.id))
    assert (statement.opening_balance, statement.closing_balance) == (10**6, 10**6 + 3)
    assert statement.complete and statement.next is None


@on_virtual_bank(PAIR)
async def test_pages_end_inside_a_payroll_and_do_not_shift_under_writes(bank):
    async with bank.client() as client:
        await pay(client, 3)
        await client.transfer_many([1] * 2_500, [101 + i % 90 for i in range(2_500)], range(1, 2_501))
        whole, lines, cursor = await client.statement(1), [], None
        while not lines or cursor:
            page = await client.statement(1, limit=700, cursor=cursor)
            assert page.opening_balance + sum(line.amount for line in page.results) == page.closing_balance
            lines, cursor = lines + page.results, page.next
            await pay(client, 2, 101, 1)
    assert lines == whole.results and len(lines) > 1_000


@on_virtual_bank(PAIR)
async def test_a_range_of_dates_has_its_own_opening_and_closing_balance(bank):
    today = datetime.fromtimestamp(EPOCH_S + bank.loop.now, UTC).date()
    async with bank.client() as client:
        for day in range(4):
            bank.setup.skews_s.update(dict.fromkeys(bank.nodes, day * 86_400))
            for node in bank.nodes.values():
                node.skew_clock(day * 86_400_000)
            await client.transfer(1, 2, day + 1)
            await client.transfer(101, 1, 10)
        bank.setup.skews_s.clear()
        middle = await client.statement(1, since=today + timedelta(1), until=today + timedelta(2), limit=3)
        rest = await client.statement(1, cursor=middle.next)
        assert lines_of(middle) + lines_of(rest) == [(10, 101), (-3, 2), (10, 101), (-2, 2)]
        assert (rest.opening_balance, middle.closing_balance, rest.next) == (10**6 + 9, 10**6 + 24, None)
        moment = rest.results[0].time
        assert lines_of(await client.statement(1, until=moment)) == [(10, 101), (-1, 2)]
        assert len((await client.statement(1, since=moment.replace(tzinfo=None))).results) == 6
        for bounds, balance in (({"until": date.min}, 10**6), ({"since": date.max}, 10**6 + 30)):
            empty = await client.statement(1, **bounds)
            assert (empty.results, empty.opening_balance, empty.closing_balance) == ([], balance, balance)


@on_virtual_bank(Setup(clusters=2, accounts=200, skews_s=dict.fromkeys((4, 5, 6), -3_600)))
async def test_two_ranges_that_meet_share_out_all_lines_although_clocks_differ(bank):
    async with bank.client() as client:
        for _ in range(6):
            await pay(client, 1)
            await pay(client, 1, 101, 1)
        whole = (await client.statement(1)).results
        for line in whole:
            parts = [await client.statement(1, **{bound: line.time}) for bound in ("since", "until")]
            assert parts[0].results + parts[1].results == whole


@on_virtual_bank(ALONE)
async def test_bad_arguments_are_named(bank):
    async with bank.client() as client:
        await pay(client, 3)
        cursor = (await client.statement(1, limit=1)).next
        for name, value in (("limit", 0), ("since", "today"), ("cursor", "next"), ("cursor", cursor)):
            with pytest.raises(ValueError, match=name):
                await client.statement(2, **{name: value})
        with pytest.raises(ValueError, match="until"):
            await client.statement(1, since=date(2027, 2, 2), until=date(2027, 1, 1))
        with pytest.raises(UnknownAccountError):
            await client.statement(201)
        with pytest.raises(HistoryError, match="does not add up"):
            await client.statement(1, cursor=cursor + "0")


# --- gaps and their causes -----------------------------------------------------------------------


@on_virtual_bank(PAIR)
async def test_a_dead_cluster_is_named_with_the_amount_that_it_has_paid(bank):
    async with bank.client() as client:
        for sender, amount in ((2, 1), (101, 20), (102, 300), (2, 4_000)):
            await client.transfer(sender, 1, amount)
        for node in (4, 5, 6):
            bank.kill(node)
        began_s, statement = bank.loop.now, await client.statement(1)
        assert bank.loop.now - began_s < 0.5
        assert (lines_of(statement), gaps_of(statement)) == (
            [(4_000, 2), (1, 2)],
            [("unreachable", 320, 2, 3)],
        )
        assert "cluster 2" in statement.gaps[0].detail and not statement.complete
        assert (await client.statement(2)).complete
        with pytest.raises(ReadError):
            await client.statement(101)


@on_virtual_bank(PAIR)
async def test_one_replica_that_hangs_or_simulates_a_failure_leaves_no_gap(bank):
    async with bank.client() as client:
        await pay(client, 5, 101, 1)
        bank.processes[5].pause(20)
        bank.nodes[2].fail()
        began_s, statement = bank.loop.now, await client.statement(1, since=date.min)
        assert statement.complete and len(statement.results) == 5 and bank.loop.now - began_s < 1


@on_virtual_bank(PAIR)
async def test_a_statement_waits_for_the_leader_that_applies_what_the_last_one_acknowledged(bank):
    async with bank.client() as client:
        await pay(client, 1, 101, 1)
        # The followers have accepted the decision. Only the participant hears that it is chosen.
        bank.network.cut([4], [5, 6], 5)
        await until(lambda: bank.leader(1).replica.machine.state.accounts[1].version)
        bank.kill(4)
        assert not any(
            [(await bank.nodes[node].engine.history.search(1, 1, 1, 1)).changes for node in (5, 6)]
        )
        assert (await client.statement(1)).complete


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, accounts=200, balance=10**9, limits={"history_bytes": 1 << 20} | OFTEN))
async def test_the_oldest_history_makes_room_and_is_not_fetched_again(bank):
    async with bank.client() as client:
        for _ in range(50):
            await client.transfer_many([1, 3] * 4_000, [2, 4] * 4_000, [1_000] * 8_000)
        await pay(client, 12, 5, 1)
        await filled(bank)
        sizes = [sum(path.stat().st_size for path in files_of(bank, node)) for node in bank.nodes]
        assert all(700_000 < size <= 1 << 20 for size in sizes)
        _, (gap,) = await read_in_pages(client, 1, 30_000, await client.balance(1))
        assert (gap.cause, gap.brought_forward, gap.first_version) == ("retention", True, 1)

        for node in (1, 2, 3):
            await restart(bank, node, wipes=True)
            await filled(bank)
        oldest = files_of(bank, 1)[0]
        await restart(bank, 1)
        await filled(bank)
        assert files_of(bank, 1)[0] == oldest
        assert [each.cause for each in (await client.statement(1)).gaps] == ["retention"]


@on_virtual_bank(ALONE)
async def test_a_reset_begins_the_history_anew_and_ends_a_cursor(bank):
    async with bank.client() as client, bank.admin() as admin:
        await pay(client, 30)
        cursor = (await client.statement(1, limit=1)).next
        await client.wait_for_incarnation(await admin.reset())
        await pay(client, 1, 2, 1)
        statement = await client.statement(1)
        assert statement.complete and lines_of(statement) == [(1, 2)]
        with pytest.raises(HistoryError) as error:
            await client.statement(1, cursor=cursor)
        assert error.value.reason == "reset"


async def upgrade(bank):
    """As if an earlier release had written the folders of the first cluster."""
    await asyncio.sleep(0.1)
    members = bank.topology.clusters[0].members
    for node in members:
        (folder,) = bank.folder.glob(f"node-{node}/incarnation-*")
        shutil.rmtree(folder / "history")
        (folder / "history.marks").unlink()
    bank.sync()
    await restart(bank, *members)


@on_virtual_bank(ALONE)
async def test_a_folder_without_history_brings_its_balances_forward(bank):
    async with bank.client() as client:
        await pay(client, 25)
        await upgrade(bank)
        await pay(client, 25)
        await restart(bank, 1)
        statement = await client.statement(1)
    ((cause, amount, first, last),) = gaps_of(statement)
    assert (cause, amount, first, len(statement.results)) == ("upgrade", -last, 1, 50 - last)
    assert statement.opening_balance == 10**6 - last and not history_of(bank, 1)["filling"]


@on_virtual_bank(PAIR)
async def test_the_past_of_an_upgraded_bank_makes_nobody_wait_for_a_node_that_hangs(bank):
    async with bank.client() as client:
        await pay(client, 25)
        await upgrade(bank)
        await filled(bank)
        leader = bank.leader(1).me
        hanging, other = sorted({1, 2, 3} - {leader})
        for node in (hanging, 5):
            bank.processes[node].pause(30)
        began_s, statement = bank.loop.now, await client.statement(1)
        assert [gap.cause for gap in statement.gaps] == ["upgrade"] and bank.loop.now - began_s < 1.6
        bank.kill(other)
        bank.start(other)
        await asyncio.sleep(8)
        assert not history_of(bank, leader)["filling"]


# --- disks -----------------------------------------------------------------------------------------


def flip_a_bit(path):
    data = bytearray(path.read_bytes())
    data[-3] ^= 1
    path.write_bytes(data)


DAMAGES = {
    "flipped": flip_a_bit,
    "halved": lambda path: path.write_bytes(path.read_bytes()[:100]),
    "emptied": lambda path: path.write_bytes(b""),
    "removed": lambda path: path.unlink(),
    "swapped": lambda path: shutil.copy(min(path.parent.glob("*.blocks")), path),
}


@pytest.mark.parametrize("damage", DAMAGES)
@on_virtual_bank(PAIR)
async def test_a_damaged_file_is_reported_and_fetched_again(bank, damage):
    async with bank.client() as client:
        await pay(client, 50)
        await asyncio.sleep(0.1)
        DAMAGES[damage](files_of(bank, 2)[2])
        bank.sync()
        troubles = []
        report = bank.nodes[2].engine.history.files._report
        bank.nodes[2].engine.history.files._report = lambda *each: (report(*each), troubles.append(each))
        statement = await client.statement(1)
        assert statement.complete and len(statement.results) == 50 and len(troubles) == 1
        await filled(bank)
        assert history_of(bank, 2)["missing_slots"] == 0
        await check_replicas_agree(bank)


@on_virtual_bank(ALONE)
async def test_the_damage_of_the_only_copy_is_a_final_gap_with_its_amount(bank):
    async with bank.client() as client:
        await pay(client, 50)
        flip_a_bit(files_of(bank, 1)[2])
        (gap,) = (await client.statement(1)).gaps
        assert (gap.cause, gap.amount, gap.brought_forward) == (
            "lost",
            gap.first_version - gap.last_version - 1,
            False,
        )
        await filled(bank)
        assert "wrong checksum" in history_of(bank, 1)["trouble"]
        assert history_of(bank, 1)["missing_slots"] == -gap.amount


@on_virtual_bank(replace(ALONE, constants={"consensus.node.notes:BLOCK_ROWS": 1}))
async def test_the_intact_blocks_of_a_damaged_file_are_kept(bank):
    async with bank.client() as client:
        await pay(client, 50)
        flip_a_bit(files_of(bank, 1)[2])
        assert [gap.amount for gap in (await client.statement(1)).gaps] == [-1]


@on_virtual_bank(PAIR)
async def test_a_file_that_cannot_be_opened_for_a_while_is_kept(bank, monkeypatch):
    def refuse(path, *_, **__):
        raise PermissionError(errno.EACCES, "Permission denied")

    async with bank.client() as client:
        await pay(client, 50)
        with monkeypatch.context() as patch:
            patch.setattr(Path, "open", refuse)
            assert [gap.cause for gap in (await client.statement(1)).gaps] == ["unreachable"]
        assert "Permission denied" in history_of(bank, 2)["trouble"]
        assert (await client.statement(1)).complete


@on_virtual_bank(PAIR)
async def test_a_node_that_cannot_write_its_history_says_so_goes_on_and_fills_the_gap_later(bank):
    disk = bank.nodes[1].folder.files
    write, open_file, paths = disk.write, disk.open, {}

    def open_and_remember(path):
        paths[fd := open_file(path)] = path
        return fd

    def refuse(fd, data, offset):
        if fd in paths and paths[fd].parent.name == "history":
            raise OSError(errno.ENOSPC, "No space left on device")
        write(fd, data, offset)

    disk.open, disk.write = open_and_remember, refuse
    async with bank.client() as client:
        await pay(client, 50)
        status = history_of(bank, 1)
        assert status["filling"] and "No space" in status["trouble"] and bank.leader(1).me == 1
        assert bank.nodes[1].replica.checkpoint > 30 and not list(bank.folder.glob("node-1/*/history/*"))
        assert (await client.statement(1)).complete
        disk.write = write
        await filled(bank)
    assert history_of(bank, 1)["trouble"] == ""
    await check_replicas_agree(bank)


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=200, limits=OFTEN, timings={"twopc_ms": 2_500}))
async def test_a_bulk_that_is_prepared_across_a_checkpoint_and_a_restart_keeps_its_lines(bank):
    async with bank.client() as client:
        await client.transfer_many([5, 6], [105, 106], [1, 1])
        bank.network.cut([2], [1], 1)
        paying = asyncio.create_task(client.transfer_many([1, 1], [101, 102], [3, 4]))
        await until(lambda: bank.nodes[1].replica.machine.state.cross.bulks)
        await pay(client, 25, 3, 4)
        await restart(bank, 1)
        assert [run.is_bulk for run in (await paying).runs] == [True]
        statement = await client.statement(102)
    assert statement.complete and lines_of(statement) == [(4, 1)]


# --- peers -----------------------------------------------------------------------------------------


@on_virtual_bank(PAIR)
async def test_a_node_fills_until_all_peers_have_answered_and_votes_meanwhile(bank):
    async with bank.client() as client:
        await pay(client, 50)
        await asyncio.sleep(0.1)
        for node in (1, 3):
            files_of(bank, node)[1].unlink()
        bank.sync()
        bank.kill(2)
        bank.kill(3)
        bank.start(3)
        await pay(client, 1)
        await asyncio.sleep(5)
        assert history_of(bank, 3)["filling"]
        assert [gap.cause for gap in (await client.statement(1)).gaps] == ["unreachable"]
        bank.start(2)
        await bank.healthy()
        await filled(bank)
        await check_replicas_agree(bank)
        assert history_of(bank, 3)["missing_slots"] == 0


@on_virtual_bank(PAIR)
async def test_blocks_of_peers_that_have_cut_them_differently_are_stored_once(bank):
    follower = bank.nodes[2].engine.history
    async with bank.client() as client:
        await pay(client, 14)
        await asyncio.sleep(0.1)
        cut = bank.nodes[2].replica.applied
        await follower.chunk(cut, 0)  # this ends its block
        await pay(client, 20)
    chunk = follower.chunk
    follower.chunk = lambda slot, offset: chunk(slot if slot > cut else 0, offset)
    await restart(bank, 3, wipes=True)
    await filled(bank)
    await check_replicas_agree(bank)


@on_virtual_bank(PAIR)
async def test_a_node_that_hands_out_its_state_first_stores_what_the_peer_will_skip(bank):
    async with bank.client() as client:
        bank.kill(3)
        await pay(client, 34)
        bank.start(3)
        await until(lambda: bank.nodes.get(3) and bank.nodes[3].replica.applied)
        sources = (bank.nodes[node].engine.history.files.stored[-1].span.last for node in (1, 2))
        assert max(sources) == bank.nodes[3].replica.applied > bank.nodes[1].replica.checkpoint


@on_virtual_bank(ALONE)
async def test_a_node_gives_its_history_only_to_those_who_mean_it(bank):
    await until(lambda: bank.nodes[1].label.bank)
    own = {"bank": bank.nodes[1].label.bank, "incarnation": 1, "cluster": 1}
    async with bank.admin() as admin:
        assert (await admin.call(1, "history_holdings", **own))["leads"]
        for other in ({"bank": "another"}, {"bank": ""}, {"incarnation": 2}, {"cluster": 2}):
            with pytest.raises(OperatorError, match="another bank"):
                await admin.call(1, "history_block", slot=1, offset=0, **own | other)


@on_virtual_bank(
    Setup(clusters=1, nodes=1, accounts=200, constants={"consensus.node.history:QUERIES_MAX": 4})
)
async def test_queries_run_two_at_a_time_and_too_many_are_refused(bank, monkeypatch):
    starts_s = []

    async def slowly(query):
        starts_s.append(bank.loop.now)
        await asyncio.sleep(1)
        return query()

    async with bank.client() as client:
        await pay(client, 1)
        monkeypatch.setattr(history, "on_a_thread", slowly)
        results = await asyncio.gather(*(client.statement(1) for _ in range(6)), return_exceptions=True)
    assert sorted(getattr(each, "reason", "ok") for each in results) == ["busy"] * 2 + ["ok"] * 4
    assert [round(at - starts_s[0]) for at in starts_s] == [0, 0, 1, 1]
