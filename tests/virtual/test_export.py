"""The export of the history has every acknowledged transfer, or says what it lacks."""

import asyncio
import csv
from collections import defaultdict
from datetime import datetime

import pytest

from consensus.backups import backup, restoring
from consensus.cli import history as history_command
from consensus.cli.bench.replay import prepare_trace, refuse_own_history
from consensus.cli.common.command import UsageError
from consensus.client.errors import HistoryError, OperatorError
from consensus.client.exports.history_export import HEADER, LINES_MAX, Export
from consensus.node import history as node_history
from tests.virtual.bank import SECRET, Setup, on_virtual_bank

SMALL = {"consensus.node.notes:BLOCK_ROWS": 2, "consensus.client.exports.history_export:SILENCE_MAX_S": 4}
TWO = Setup(clusters=2, accounts=20, constants=SMALL)
PAYMENTS = [(1, 2, 1), (11, 12, 2), (1, 12, 3), (13, 3, 4)] * 4


async def pay(bank, payments=PAYMENTS):
    async with bank.client() as client:
        for payment in payments:
            assert (await client.transfer(*payment)).outcome == "committed"


async def export(bank, partial=False, midway=lambda: None):
    """The rows and the gaps. ``midway`` is called once, after the first block."""
    chunks, shares = [], []

    def on_progress(share):
        if not shares:
            midway()
        shares.append(share)

    async with bank.client() as client:
        await (exported := Export(client, on_progress, partial)).write(chunks.append)
    rows = list(csv.DictReader(b"".join(chunks).decode().splitlines()))
    assert chunks[0] == HEADER and exported.transfers == len(rows)
    assert shares == sorted(shares) and shares[-1] == 1
    return rows, exported.gaps


def payments_in(rows):
    return [(int(row["sender"]), int(row["receiver"]), int(row["amount"])) for row in rows]


def kill(bank, *nodes):
    for node in nodes:
        bank.kill(node)


@on_virtual_bank(TWO)
async def test_a_bulk_is_written_whole_but_in_pieces(bank):
    receivers, chunks = [2 + i % 9 for i in range(2 * LINES_MAX)], []
    payments = [each for receiver in receivers for each in ((1, receiver, 1), (receiver, 1, 1))][:-1]
    async with bank.client() as client:
        await client.transfer_many(*zip(*payments, strict=True))
        await Export(client, lambda share: None, False).write(chunks.append)
    assert payments_in(csv.DictReader(b"".join(chunks).decode().splitlines())) == payments
    assert max(chunk.count(b"\n") for chunk in chunks) == LINES_MAX


@on_virtual_bank(TWO)
async def test_clusters_are_merged_by_time_with_the_ids_and_times_of_statements(bank):
    assert await export(bank) == ([], [])
    await pay(bank)
    async with bank.client() as client:
        await client.submit((5, -7, 6, 3, 15, 4))
        await client.transfer_many([7, 7], [8, 9], [1, 2])
        lines = (await client.statement(1)).results[::-1]
    bank.kill(bank.leader(1).me)
    rows, gaps = await export(bank)
    assert (payments_in(rows), gaps) == ([*PAYMENTS, (5, 6, 3), (5, 15, 4), (7, 8, 1), (7, 9, 2)], [])
    own = [(row["id"], datetime.fromisoformat(row["time"])) for row in rows if row["sender"] == "1"]
    assert own == [(line.id, line.time) for line in lines]


@pytest.mark.parametrize(("down", "detail"), [((4, 5), "no leader"), ((4, 5, 6), "none of its nodes")])
@on_virtual_bank(TWO)
async def test_a_cluster_that_is_down_fails_the_export_unless_a_part_will_do(bank, down, detail):
    await pay(bank)
    await asyncio.sleep(1)
    kill(bank, *down)
    with pytest.raises(OperatorError, match=f"cluster 2: .*{detail}"):
        await export(bank)
    rows, [gap] = await export(bank, partial=True)
    has_node = len(down) == 2
    assert payments_in(rows) == [each for each in PAYMENTS if has_node or each[0] <= 10]
    assert (gap.cluster, gap.cause, gap.before) == (2, "unreachable", None)
    assert gap.after == (datetime.fromisoformat(rows[-1]["time"]) if has_node else None)


@pytest.mark.parametrize("returns_empty", [False, True])
@on_virtual_bank(TWO)
async def test_a_cluster_that_dies_during_the_export_fails_it(bank, returns_empty):
    def die():
        kill(bank, 4, 5, 6)
        for node in (4, 5, 6) if returns_empty else ():
            bank.wipe(node)
            bank.start(node)

    await pay(bank)
    with pytest.raises(OperatorError, match=r"cluster 2: .*cannot be reached"):
        await export(bank, midway=die)


@on_virtual_bank(TWO)
async def test_nodes_that_restart_during_the_export_are_waited_for(bank):
    def restart():
        kill(bank, *bank.topology.nodes)
        for node in bank.topology.nodes:
            bank.loop.call_later(1, bank.start, node)

    await pay(bank)
    rows, gaps = await export(bank, midway=restart)
    assert (payments_in(rows), gaps) == (PAYMENTS, [])


@on_virtual_bank(TWO)
async def test_busy_nodes_are_waited_for_however_long(bank, monkeypatch):
    await pay(bank)
    monkeypatch.setattr(node_history, "QUERIES_MAX", 0)
    bank.loop.call_later(6, monkeypatch.undo)
    rows, gaps = await export(bank)
    assert (payments_in(rows), gaps) == (PAYMENTS, [])


@on_virtual_bank(TWO)
async def test_a_reset_fails_even_a_partial_export(bank):
    await pay(bank, PAYMENTS * 5)
    async with bank.admin() as admin, asyncio.TaskGroup() as group:
        with pytest.raises(HistoryError) as raised:
            await export(bank, partial=True, midway=lambda: group.create_task(admin.reset()))
    assert raised.value.reason == "reset"


@on_virtual_bank(TWO)
async def test_a_restore_without_history_is_named_with_the_time_of_the_next_transfer(bank):
    await pay(bank)
    async with bank.admin() as admin:
        await backup.save(admin, bank.folder / "backup", lambda _: None, history=False)
        await restoring.restore(admin, bank.folder / "backup", lambda _: None)
    await pay(bank, [(1, 2, 9)])
    [row], gaps = await export(bank)
    assert [(gap.cluster, gap.cause, gap.after, gap.before) for gap in gaps] == [
        (1, "restore", None, datetime.fromisoformat(row["time"])),
        (2, "restore", None, None),
    ]
    assert row["time"] in str(gaps[0])


@on_virtual_bank(Setup(clusters=2, accounts=20, limits={"checkpoint_slots": 10, "retain_slots": 2}))
async def test_the_status_fails_while_a_node_fills_and_names_a_nodes_trouble(bank, monkeypatch, capsys):
    async def status():
        await asyncio.sleep(5)
        return await history_command._status({"json": False}), capsys.readouterr().out.splitlines()

    monkeypatch.setattr(history_command.target_bank, "locate", lambda _: ())
    monkeypatch.setattr(history_command, "AdminClient", bank.admin)
    await pay(bank)
    with monkeypatch.context() as busy:
        busy.setattr(node_history, "QUERIES_MAX", 0)
        bank.kill(3)
        bank.wipe(3)
        bank.start(3)
        code, lines = await status()
        assert code == 1 and lines[2].startswith("node 3: filling") and "lacks" in lines[2]
    bank.leader(2).engine.history.files.trouble = "reading failed"
    code, lines = await status()
    assert code == 0 and all(": filled" in line and "lacks" not in line for line in lines)
    assert lines[bank.leader(2).me - 1].endswith(", reading failed")


@on_virtual_bank(Setup(clusters=1, nodes=1, accounts=20, limits={"checkpoint_slots": 10}))
async def test_the_status_notices_a_deleted_file(bank, monkeypatch, capsys):
    monkeypatch.setattr(history_command.target_bank, "locate", lambda _: ())
    monkeypatch.setattr(history_command, "AdminClient", bank.admin)
    await pay(bank)
    await asyncio.sleep(1)
    next(bank.folder.glob("node-1/*/history/*.blocks")).unlink()
    await history_command._status({"json": False})
    assert "lacks" in capsys.readouterr().out


@on_virtual_bank(TWO)
async def test_a_bank_refuses_to_replay_its_own_export_but_not_anothers(bank, tmp_path):
    async def replay(row):
        (file := tmp_path / "history.csv").write_text(f"{HEADER.decode()}{','.join(row.values())}\n")
        with prepare_trace(defaultdict(lambda: None, replay=str(file)), 20) as trace:
            await refuse_own_history(trace, bank.topology, SECRET)

    await pay(bank, PAYMENTS[:3])
    rows, _ = await export(bank)
    await replay(rows[0] | {"id": f"{'ab' * 16}-1"})
    with pytest.raises(UsageError, match="is the bank's own history"):
        await replay(rows[0])
