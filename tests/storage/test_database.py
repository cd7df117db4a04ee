"""Checkpoints that are written while another program reads the SQLite file.

A long read transaction keeps SQLite from truncating its write-ahead log (WAL). The node then writes its
checkpoints to a second file, the *standby*. The WAL must stay small, and ``load`` must find the newest
checkpoint.
"""

import sqlite3
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol.messages.rows import Row
from consensus.storage import checkpoint, database
from consensus.storage.checkpoint import CheckpointDamaged, load, set_aside, slot_in
from tests.storage.test_checkpoint import FakeCapture, RecordingWriter, account

ACCOUNTS = range(1, 3_000)


def account_rows(balance: int) -> list[Row]:
    return [account(account_id, balance) for account_id in ACCOUNTS]


def file_size(path: Path, suffix: str = "") -> int:
    file = Path(f"{path}{suffix}")
    return file.stat().st_size if file.exists() else 0


@pytest.fixture
async def recorder(tmp_path: Path) -> RecordingWriter:
    recorder = RecordingWriter(tmp_path / "checkpoint.sqlite3")
    await recorder.write(FakeCapture(1, account_rows(0), replace=True))
    return recorder


def begin_read_transaction(path: Path) -> sqlite3.Connection:
    """Open a connection that stays in a read transaction, as another program might."""
    reader = sqlite3.connect(path, isolation_level=None)
    reader.execute("BEGIN")
    assert total_balance(reader) == 0
    return reader


def total_balance(reader: sqlite3.Connection) -> int:
    balance_sum: int = reader.execute("SELECT sum(balance) FROM accounts").fetchone()[0]
    return balance_sum


@pytest.mark.long
async def test_wal_stays_small_during_a_long_read_transaction(recorder: RecordingWriter) -> None:
    reader = begin_read_transaction(recorder.path)
    for slot in range(2, 30):
        await recorder.write(FakeCapture(slot, account_rows(slot)))
        loaded = load(recorder.path)
        assert slot_in(loaded) == slot
        assert [row for row in loaded if row.table == "accounts"] == account_rows(slot)
        assert file_size(recorder.path, "-wal") <= 2 * file_size(recorder.path)
        assert file_size(database.standby(recorder.path), "-wal") == 0
    assert recorder.failures == []
    assert total_balance(reader) == 0, "the reader still sees its snapshot"
    reader.close()


async def test_checkpoint_moves_back_from_the_standby_after_the_read(recorder: RecordingWriter) -> None:
    reader = begin_read_transaction(recorder.path)
    slot = 1
    while not database.standby(recorder.path).exists():
        slot += 1
        await recorder.write(FakeCapture(slot, account_rows(slot)))
    reader.execute("COMMIT")
    await recorder.write(FakeCapture(slot + 1, [account(1, 7)]))
    expected_total = (len(ACCOUNTS) - 1) * slot + 7
    assert total_balance(reader) == expected_total, "a connection that stayed open sees the newest checkpoint"
    reader.close()
    assert [path.name for path in recorder.path.parent.iterdir()] == ["checkpoint.sqlite3"]
    await recorder.write(FakeCapture(slot + 2, [account(1, 8)]))
    assert slot_in(load(recorder.path)) == slot + 2


async def test_idle_connection_leaves_the_wal_empty(recorder: RecordingWriter) -> None:
    idle_connection = sqlite3.connect(recorder.path)
    total_balance(idle_connection)
    await recorder.write(FakeCapture(2, account_rows(2)))
    assert file_size(recorder.path, "-wal") == 0
    idle_connection.close()


async def test_failed_copy_to_the_standby_loses_no_checkpoint(
    recorder: RecordingWriter, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A full disk interrupts the copy. Committed checkpoints survive, and the partial copy is ignored."""

    def failing_copy(source: sqlite3.Connection, target: sqlite3.Connection, stopping: Any) -> None:
        target.execute("CREATE TABLE half (id)")
        raise sqlite3.OperationalError("database or disk is full")

    monkeypatch.setattr(database, "_copy", failing_copy)
    reader = begin_read_transaction(recorder.path)
    for slot in range(2, 8):
        await recorder.write(FakeCapture(slot, account_rows(slot)))
    assert "disk is full" in caplog.text
    assert (recorder.completed_slots[-1], recorder.failures, slot_in(load(recorder.path))) == (7, [], 7)
    monkeypatch.undo()
    await recorder.write(FakeCapture(8, account_rows(8)))
    assert database.standby(recorder.path).exists()
    assert slot_in(load(recorder.path)) == 8
    reader.close()


async def test_damaged_standby_sets_both_files_aside(recorder: RecordingWriter) -> None:
    reader = begin_read_transaction(recorder.path)
    while not database.standby(recorder.path).exists():
        await recorder.write(FakeCapture(2, account_rows(2)))
    reader.close()
    database.standby(recorder.path).write_bytes(b"this is no database" * 100)
    with pytest.raises(CheckpointDamaged, match=r"checkpoint\.standby\.sqlite3"):
        load(recorder.path)
    set_aside(recorder.path)
    assert load(recorder.path) == []


async def test_checkpoints_work_on_a_file_system_without_mmap(
    recorder: RecordingWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    class ConnectionWithoutMmap(sqlite3.Connection):
        """Cannot map shared memory, so it works only in exclusive locking mode."""

        is_exclusive = False

        def execute(self, statement: str, *args: Any) -> sqlite3.Cursor:
            self.is_exclusive = self.is_exclusive or statement == "PRAGMA locking_mode=EXCLUSIVE"
            if not self.is_exclusive and not statement.startswith("PRAGMA"):
                error = sqlite3.OperationalError("disk I/O error")
                error.sqlite_errorcode = sqlite3.SQLITE_IOERR_SHMMAP
                raise error
            return super().execute(statement, *args)

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=ConnectionWithoutMmap))
    await recorder.write(FakeCapture(2, account_rows(2)))
    assert (recorder.completed_slots, recorder.failures) == ([1, 2], [])
    assert slot_in(checkpoint.load(recorder.path)) == 2
