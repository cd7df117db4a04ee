"""Writing and loading checkpoints, also with concurrent readers, locks, damaged files and a full disk."""

import asyncio
import sqlite3
from pathlib import Path

import pytest

from consensus.protocol.messages.rows import TABLES, Row
from consensus.storage import checkpoint
from consensus.storage.checkpoint import CheckpointDamaged, CheckpointWriter, load, set_aside, slot_in
from consensus.storage.errors import NewerData, StorageError
from tests.waiting import until


class FakeCapture:
    """A fake capture (a snapshot of the state at ``slot``) that hands out a fixed list of rows in pieces."""

    def __init__(self, slot: int, rows: list[Row], replace: bool = False) -> None:
        self.slot = slot
        self.state_hash = b"h" * 16
        self.replace = replace
        self.take_calls = 0
        self._rows = [*meta_rows(slot), *rows]

    def take(self, limit: int) -> list[Row]:
        self.take_calls += 1
        piece, self._rows = self._rows[:limit], self._rows[limit:]
        return piece


def meta_rows(slot: int) -> list[Row]:
    return [Row("meta", "slot", (slot,)), Row("meta", "hash", (b"h" * 16,))]


def account(account_id: int, balance: int) -> Row:
    return Row("accounts", account_id, (balance, 1, 0))


class RecordingWriter:
    """Wraps a checkpoint writer, and records the slots that it completed and the failures it reported."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.completed_slots: list[int] = []
        self.failures: list[StorageError] = []
        self.writer = CheckpointWriter(
            path, asyncio.get_running_loop().call_soon_threadsafe, self._on_done, self._on_failure
        )

    def _on_done(self, slot: int) -> None:
        self.completed_slots.append(slot)

    def _on_failure(self, error: StorageError) -> None:
        self.failures.append(error)

    async def write(self, capture: FakeCapture) -> None:
        """Start a checkpoint, and wait until it has succeeded or failed."""
        earlier_reports = len(self.completed_slots) + len(self.failures)
        self.writer.begin(capture)
        await until(lambda: len(self.completed_slots) + len(self.failures) > earlier_reports)


@pytest.fixture
async def recorder(tmp_path: Path) -> RecordingWriter:
    return RecordingWriter(tmp_path / "checkpoint.sqlite3")


def sorted_rows(rows: list[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: (row.table, str(row.key)))


async def test_full_checkpoint_is_loaded_unchanged(recorder: RecordingWriter) -> None:
    rows = [account(account_id, account_id * 10) for account_id in range(1, 5_000)]
    rows += [
        Row("sessions", b"\0\xff" * 8, (3, 9, b"\0packed\xff")),
        Row("views", 0, (7, b"body")),
    ]
    capture = FakeCapture(12, rows, replace=True)
    await recorder.write(capture)
    assert (recorder.completed_slots, recorder.failures) == ([12], [])
    loaded = load(recorder.path)
    assert sorted_rows(loaded) == sorted_rows([*rows, *meta_rows(12)])
    assert slot_in(loaded) == 12
    assert capture.take_calls == 5, "three pieces of up to 2,000 rows, then two empty pieces"


async def test_incremental_checkpoint_changes_only_its_own_rows(recorder: RecordingWriter) -> None:
    await recorder.write(FakeCapture(10, [account(1, 5), account(2, 5), account(3, 5)], replace=True))
    await recorder.write(FakeCapture(20, [account(2, 9), Row("accounts", 3, None), account(4, 1)]))
    assert sorted_rows(load(recorder.path)) == sorted_rows(
        [account(1, 5), account(2, 9), account(4, 1), *meta_rows(20)]
    )


async def test_replacing_checkpoint_removes_all_earlier_rows(recorder: RecordingWriter) -> None:
    await recorder.write(FakeCapture(10, [account(1, 5), Row("views", 1, (2, b""))], replace=True))
    await recorder.write(FakeCapture(30, [account(7, 7)], replace=True))
    assert sorted_rows(load(recorder.path)) == sorted_rows([account(7, 7), *meta_rows(30)])


async def test_reader_sees_the_old_state_until_its_transaction_ends(recorder: RecordingWriter) -> None:
    await recorder.write(FakeCapture(10, [account(1, 5)], replace=True))
    reader = sqlite3.connect(recorder.path)
    reader.execute("BEGIN")
    assert reader.execute("SELECT balance FROM accounts").fetchall() == [(5,)]
    await recorder.write(FakeCapture(20, [account(1, 6)]))
    assert reader.execute("SELECT balance FROM accounts").fetchall() == [(5,)]
    reader.execute("COMMIT")
    assert reader.execute("SELECT balance FROM accounts").fetchall() == [(6,)]
    reader.close()


@pytest.mark.parametrize(
    "lock_statements",
    [
        ["BEGIN IMMEDIATE"],
        ["BEGIN EXCLUSIVE"],
        ["PRAGMA locking_mode=EXCLUSIVE", "SELECT count(*) FROM accounts"],
        ["PRAGMA locking_mode=EXCLUSIVE", "BEGIN EXCLUSIVE"],
    ],
)
async def test_writer_waits_for_a_lock_held_by_another_program(
    recorder: RecordingWriter,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    lock_statements: list[str],
) -> None:
    monkeypatch.setattr(checkpoint, "_LOCK_WAIT_S", 0.02)
    await recorder.write(FakeCapture(10, [account(1, 5)], replace=True))
    lock_holder = sqlite3.connect(recorder.path, isolation_level=None)
    for statement in lock_statements:
        lock_holder.execute(statement).fetchall()
    capture = FakeCapture(20, [account(1, 6)])
    recorder.writer.begin(capture)
    await until(lambda: "keeps" in caplog.text)  # "another program keeps ... locked"
    assert (capture.take_calls, recorder.completed_slots, recorder.writer.busy) == (0, [10], True)
    lock_holder.close()
    await until(lambda: recorder.completed_slots == [10, 20])
    assert not recorder.writer.busy


async def test_stopping_during_a_write_keeps_the_previous_checkpoint(recorder: RecordingWriter) -> None:
    await recorder.write(FakeCapture(10, [account(1, 5)], replace=True))
    recorder.writer.begin(FakeCapture(20, [account(account_id, 1) for account_id in range(1, 100_000)]))
    await asyncio.sleep(0)
    assert recorder.writer.stop(10) and not recorder.writer.busy
    assert load(recorder.path) == [*sorted(meta_rows(10), key=lambda row: row.key), account(1, 5)]
    assert recorder.completed_slots == [10]


async def test_file_that_cannot_be_created_gives_a_clear_error(tmp_path: Path) -> None:
    recorder = RecordingWriter(tmp_path / "missing" / "checkpoint.sqlite3")
    await recorder.write(FakeCapture(1, []))
    assert recorder.completed_slots == []
    assert "the file cannot be opened" in str(recorder.failures[0])


async def test_a_full_disk_is_said_plainly_and_changes_nothing(
    recorder: RecordingWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await recorder.write(FakeCapture(10, [account(1, 5)], replace=True))
    real_connect = checkpoint._connect

    def connect_with_size_limit(path: Path) -> sqlite3.Connection:
        database = real_connect(path)
        database.execute("PRAGMA max_page_count = 8")
        return database

    monkeypatch.setattr(checkpoint, "_connect", connect_with_size_limit)
    await recorder.write(FakeCapture(20, [account(account_id, 1) for account_id in range(1, 20_000)]))
    assert "the disk is full" in str(recorder.failures[0])
    assert slot_in(load(recorder.path)) == 10


def test_missing_or_unfinished_file_loads_as_empty(tmp_path: Path) -> None:
    path = tmp_path / "checkpoint.sqlite3"
    assert load(path) == []
    sqlite3.connect(path).execute("PRAGMA journal_mode=WAL").connection.close()
    assert load(path) == []


async def test_damaged_checkpoint_is_detected_and_set_aside(recorder: RecordingWriter) -> None:
    await recorder.write(
        FakeCapture(10, [account(account_id, 5) for account_id in range(1, 3_000)], replace=True)
    )
    data = bytearray(recorder.path.read_bytes())
    data[8_192:12_288] = b"\x5a" * 4_096  # the third page of the database
    recorder.path.write_bytes(bytes(data))
    with pytest.raises(CheckpointDamaged, match=str(recorder.path)):
        load(recorder.path)
    set_aside(recorder.path)
    assert load(recorder.path) == []
    assert recorder.path.with_name("checkpoint.damaged.sqlite3").exists()


@pytest.mark.parametrize(
    ("content", "expected_error"), [(b"this is no database" * 100, "not a database"), (b"", None)]
)
def test_non_database_file_is_damage_unless_empty(
    tmp_path: Path, content: bytes, expected_error: str | None
) -> None:
    path = tmp_path / "checkpoint.sqlite3"
    path.write_bytes(content)
    if expected_error is None:
        assert load(path) == []
    else:
        with pytest.raises(CheckpointDamaged, match=expected_error):
            load(path)


def test_newer_format_version_is_no_damage(tmp_path: Path) -> None:
    path = tmp_path / "checkpoint.sqlite3"
    database = sqlite3.connect(path)
    database.execute("PRAGMA user_version=2")
    database.close()
    with pytest.raises(NewerData, match="format is 2"):
        load(path)


def test_unreadable_file_is_not_reported_as_damage(tmp_path: Path) -> None:
    path = tmp_path / "checkpoint.sqlite3"
    path.mkdir()
    with pytest.raises(StorageError, match="cannot be opened"):
        load(path)


def test_statements_stay_within_the_sqlite_parameter_limit() -> None:
    assert max(map(len, TABLES.values())) * checkpoint._STATEMENT_ROWS <= 32_766
