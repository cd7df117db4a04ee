"""SQLite's WAL-reset bug needs a checkpoint beside another connection's commit. The site never allows one."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from asgiref.sync import sync_to_async
from django.db import connection
from django.utils import timezone

from bankweb import store, wal
from tests.waiting import until


@pytest.fixture
def path(transactional_db: None) -> Iterator[Path]:
    store.close()
    yield Path(connection.settings_dict["NAME"])
    store.close()


def insert(texts: list[str]) -> list[str]:
    from bankweb.identity.models import Action

    Action.objects.bulk_create(Action(at=timezone.now(), arguments=[text]) for text in texts)
    return texts


def size_of(path: Path) -> int:
    return path.stat().st_size


def header_of_wal(path: Path) -> bytes:
    with Path(f"{path}-wal").open("rb") as file:
        return file.read(32)


def is_write_locked(path: Path) -> bool:
    with closing(sqlite3.connect(path, timeout=0)) as other:
        try:
            other.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError:
            return True
    return False


async def test_every_checkpoint_holds_the_write_lock_and_lets_the_wal_begin_anew(path: Path) -> None:
    were_locked: list[bool] = []

    def note(statement: str) -> None:
        if "wal_checkpoint" in statement:
            were_locked.append(is_write_locked(path))

    await store.writer().write(lambda _: [connection.connection.set_trace_callback(note)], None)
    starts = set()
    for _ in range(5 * wal.COMMITS_MAX):
        await store.writer().write(insert, "x")
        starts.add(header_of_wal(path))  # a reset changes the header
    assert 4 <= len(were_locked) <= 10 and all(were_locked)
    assert len(starts) >= 4


def test_one_commit_of_many_rows_is_checkpointed(tmp_path: Path) -> None:
    path = tmp_path / "site.sqlite3"
    with closing(sqlite3.connect(path)) as database:
        database.executescript("PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=0; CREATE TABLE t(x)")
        database.executemany("INSERT INTO t VALUES (zeroblob(?))", [(100,)] * wal.ROWS_MAX)
        database.commit()
        wal.Checkpoints().make_if_due(database, path)
        assert size_of(path) > 100 * wal.ROWS_MAX


async def test_other_connections_leave_their_checkpoints_to_the_writer(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    size = size_of(path)
    text = "x" * (size + 5_000_000)  # more than the file has room for, and than SQLite lets a WAL hold
    await sync_to_async(insert)([text])
    assert size_of(path) == size

    monkeypatch.setattr(wal, "PAUSE_MAX_S", 0.01)
    await store.writer().write(insert, "opens the writer's connection")
    await sync_to_async(insert)([text])
    await until(lambda: size_of(path) > 2 * len(text))


def test_no_checkpoint_begins_while_another_connection_writes(tmp_path: Path) -> None:
    path = tmp_path / "odd name?.sqlite3"
    with closing(sqlite3.connect(path)) as database, closing(sqlite3.connect(path)) as other:
        database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT zeroblob(100000)")
        other.execute("BEGIN IMMEDIATE")
        wal.checkpoint(database, path)
        assert size_of(path) < 100_000
        other.rollback()
        wal.checkpoint(database, path)
        assert size_of(path) > 100_000


def test_short_pauses_between_long_reads_keep_the_wal_short(tmp_path: Path) -> None:
    path, checkpoints = tmp_path / "site.sqlite3", wal.Checkpoints()
    with (
        closing(sqlite3.connect(path, isolation_level=None)) as database,
        closing(sqlite3.connect(path, isolation_level=None)) as reader,
    ):
        database.executescript(
            "PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=0; PRAGMA synchronous=OFF; CREATE TABLE t(x)"
        )
        for row in range(800):
            if row % 20 == 10:
                reader.execute("BEGIN").execute("SELECT count(*) FROM t").fetchall()
            elif row % 20 == 7:
                reader.rollback()
            database.execute("INSERT INTO t VALUES (zeroblob(20000))")
            checkpoints.make_if_due(database, path)
        assert size_of(Path(f"{path}-wal")) < 2 * wal.PAGES_MAX * 4_096  # of 23 MB that were written
