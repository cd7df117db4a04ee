"""Checkpoints beside programs that read them: the WAL stays small, and the newest checkpoint is found."""

from __future__ import annotations

import sqlite3
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol.messages.rows import Row
from consensus.storage import checkpoint, database
from consensus.storage.checkpoint import CheckpointDamaged, load, set_aside, slot_in
from tests.storage.test_checkpoint import Desk, Rows, account

ACCOUNTS = range(1, 3_000)


def rows(balance: int) -> list[Row]:
    return [account(id, balance) for id in ACCOUNTS]


def size(path: Path, suffix: str = "") -> int:
    file = Path(f"{path}{suffix}")
    return file.stat().st_size if file.exists() else 0


@pytest.fixture
async def desk(tmp_path: Path) -> Desk:
    desk = Desk(tmp_path / "checkpoint.sqlite3")
    await desk.write(Rows(1, rows(0), replace=True))
    return desk


def reading(path: Path) -> sqlite3.Connection:
    """A program that stays in a transaction."""
    reader = sqlite3.connect(path, isolation_level=None)
    reader.execute("BEGIN")
    assert total(reader) == 0
    return reader


def total(reader: sqlite3.Connection) -> int:
    found: int = reader.execute("SELECT sum(balance) FROM accounts").fetchone()[0]
    return found


@pytest.mark.long
async def test_the_wal_stays_small_beside_a_reader_that_stays(desk: Desk) -> None:
    reader = reading(desk.path)
    for slot in range(2, 30):
        await desk.write(Rows(slot, rows(slot)))
        loaded = load(desk.path)
        assert slot_in(loaded) == slot
        assert [row for row in loaded if row.table == "accounts"] == rows(slot)
        assert size(desk.path, "-wal") <= 2 * size(desk.path)
        assert size(database.standby(desk.path), "-wal") == 0
    assert desk.failures == []
    assert total(reader) == 0, "it still sees what it saw"
    reader.close()


async def test_the_newest_checkpoint_returns_when_the_reader_has_gone(desk: Desk) -> None:
    reader = reading(desk.path)
    slot = 1
    while not database.standby(desk.path).exists():
        slot += 1
        await desk.write(Rows(slot, rows(slot)))
    reader.execute("COMMIT")
    await desk.write(Rows(slot + 1, [account(1, 7)]))
    expected = (len(ACCOUNTS) - 1) * slot + 7
    assert total(reader) == expected, "also for a connection that was open all the time"
    reader.close()
    assert [path.name for path in desk.path.parent.iterdir()] == ["checkpoint.sqlite3"]
    await desk.write(Rows(slot + 2, [account(1, 8)]))
    assert slot_in(load(desk.path)) == slot + 2


async def test_a_connection_that_reads_nothing_leaves_no_wal(desk: Desk) -> None:
    idle = sqlite3.connect(desk.path)
    total(idle)
    await desk.write(Rows(2, rows(2)))
    assert size(desk.path, "-wal") == 0
    idle.close()


async def test_a_node_that_stops_while_a_checkpoint_moves_keeps_it(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A full disk, a crash, the end of the node: what was committed counts, and half a copy does not."""

    def broken(source: sqlite3.Connection, target: sqlite3.Connection, stopping: Any) -> None:
        target.execute("CREATE TABLE half (id)")
        raise sqlite3.OperationalError("database or disk is full")

    monkeypatch.setattr(database, "_copy", broken)
    reader = reading(desk.path)
    for slot in range(2, 8):
        await desk.write(Rows(slot, rows(slot)))
    assert "disk is full" in caplog.text
    assert (desk.done[-1], desk.failures, slot_in(load(desk.path))) == (7, [], 7)
    monkeypatch.undo()
    await desk.write(Rows(8, rows(8)))
    assert database.standby(desk.path).exists()
    assert slot_in(load(desk.path)) == 8
    reader.close()


async def test_damage_sets_both_files_aside(desk: Desk) -> None:
    reader = reading(desk.path)
    while not database.standby(desk.path).exists():
        await desk.write(Rows(2, rows(2)))
    reader.close()
    database.standby(desk.path).write_bytes(b"this is no database" * 100)
    with pytest.raises(CheckpointDamaged, match=r"checkpoint\.standby\.sqlite3"):
        load(desk.path)
    set_aside(desk.path)
    assert load(desk.path) == []


async def test_a_file_system_that_maps_no_files_is_enough(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Unmapped(sqlite3.Connection):
        """Has no memory to share with other connections."""

        alone = False

        def execute(self, statement: str, *args: Any) -> sqlite3.Cursor:
            self.alone = self.alone or statement == "PRAGMA locking_mode=EXCLUSIVE"
            if not self.alone and not statement.startswith("PRAGMA"):
                error = sqlite3.OperationalError("disk I/O error")
                error.sqlite_errorcode = sqlite3.SQLITE_IOERR_SHMMAP
                raise error
            return super().execute(statement, *args)

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Unmapped))
    await desk.write(Rows(2, rows(2)))
    assert (desk.done, desk.failures) == ([1, 2], [])
    assert slot_in(checkpoint.load(desk.path)) == 2
