"""Records which rows of which files the shell's ``load`` has paid, for a bank that has no site.

The record is a database in the data folder. A file is paid in *parts*, each with one ``transfer_many`` call,
whose progress is saved before anything is sent. From that, the bank can tell what became of each row, even
after a kill, a reset or a restore.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

import msgspec

from consensus.cli.shell.backend import RESTORED, BackendError
from consensus.client.bank import BankClient
from consensus.client.bulks import Progress, codes_of, encode_progress
from consensus.client.loaded_files import NOT_RUN, UNDONE, Columns, Comparison, Overlap, Part, statuses_of
from consensus.client.results import COMMITTED, BulkResult
from consensus.client.seen_versions import SeenVersions
from consensus.files.marks import MAY_BE_PAID
from consensus.protocol.messages import bulk

FILE_NAME: Final = "loads.sqlite3"
FORMAT: Final = 1
BUSY: Final = "another load is paying a file"
FILES_MAX: Final = 1_000
PARTS_MAX: Final = 100_000
"""The record holds at most ``FILES_MAX`` files, and this many parts of files.

Beyond either limit, it forgets whole files, starting with those that were loaded longest ago.
"""

_SCHEMA: Final = f"""
CREATE TABLE IF NOT EXISTS part (
    id INTEGER PRIMARY KEY, file TEXT, name TEXT, rows BLOB, transfers BLOB, progress BLOB
);
CREATE INDEX IF NOT EXISTS part_by_file ON part (file);
PRAGMA user_version = {FORMAT};
"""
_TRIM: Final = """
DELETE FROM part WHERE file != ? AND file IN (
    SELECT file FROM (
        SELECT file, row_number() OVER newer AS files, sum(count(*)) OVER newer AS parts
        FROM part GROUP BY file WINDOW newer AS (ORDER BY max(id) DESC)
    ) WHERE files >= ? OR parts > ?
)
"""


class FolderRecord:
    def __init__(
        self, database: sqlite3.Connection, client: BankClient, seen: SeenVersions, name: str
    ) -> None:
        self._database, self._client, self._seen = database, client, seen
        self._file, self._name = "", name.encode(errors="replace").decode()
        self._parts: dict[int, Part] = {}
        self._incarnation = client.incarnation

    async def open(self, file: str, size: int) -> list[str]:
        self._file = file
        self._database.execute(_TRIM, (file, FILES_MAX, PARTS_MAX))
        stored = self._database.execute("SELECT id, rows FROM part WHERE file = ? ORDER BY id", [file])
        self._parts = {
            part_id: Part(*msgspec.msgpack.decode(place)[:2])._replace(statuses=await self._statuses(part_id))
            for part_id, place in stored.fetchall()
        }
        return statuses_of(size, list(self._parts.values()))

    async def overlaps(self, columns: Columns, rows: list[int]) -> list[Overlap]:
        comparison = Comparison(columns)
        renewal = max((part_id for part_id, part in self._parts.items() if part.renews), default=0)
        is_renewed = renewal and set(self._parts[renewal].renews).issuperset(rows)
        others = self._database.execute(
            "SELECT id, name, transfers FROM part WHERE file != ? AND id > ? ORDER BY id DESC",
            [self._file, renewal if is_renewed else 0],
        )
        shared = [each for each in others if comparison.meets(msgspec.msgpack.decode(each[2]))]
        found = []
        for part_id, name, transfers in shared:
            statuses = await self._statuses(part_id)
            if paid := comparison.take(msgspec.msgpack.decode(transfers), statuses, MAY_BE_PAID):
                found.append(Overlap(name, paid))
        return found

    async def _statuses(self, part_id: int) -> list[str]:
        [progress] = self._database.execute("SELECT progress FROM part WHERE id = ?", [part_id]).fetchone()
        if not codes_of(progress):  # a renewal
            return []
        result = await self._client.resolve_many(progress)
        if result.progress != progress:  # the bank does not keep the outcomes of a killed load for ever
            self._save(part_id, result.progress)
        then_and_now = zip(BulkResult(codes_of(result.progress)).statuses, result.statuses, strict=True)
        return [UNDONE if (then, now) == (COMMITTED, NOT_RUN) else now for then, now in then_and_now]

    async def renew(self, rows: list[int]) -> None:
        with _writing():
            self._add(Part([], rows), ([], [], []), encode_progress(Progress(0, b"", [])))

    async def pay(self, columns: Columns, rows: list[int]) -> BulkResult:
        if self._client.incarnation != self._incarnation:  # what `open` told is out of date
            codes = bytes([bulk.NOT_RUN]) * len(rows)
            return BulkResult(codes, RESTORED, "the bank was reset or restored meanwhile")
        part_id: int | None = None

        def save(progress: bytes) -> None:
            nonlocal part_id
            if part_id is None:
                part_id = self._add(Part(rows), columns, progress)
            else:
                self._save(part_id, progress)

        with _writing():
            result = await self._client.transfer_many(*columns, save=save)
        self._seen.note_versions(result.versions.items())
        return result

    def _add(self, part: Part, columns: Columns, progress: bytes) -> int | None:
        stored = map(msgspec.msgpack.encode, ((part.rows, part.renews), columns))
        values = (self._file, self._name, *stored, progress)
        return self._database.execute("INSERT INTO part VALUES (NULL, ?, ?, ?, ?, ?)", values).lastrowid

    def _save(self, part_id: int, progress: bytes) -> None:
        self._database.execute("UPDATE part SET progress = ? WHERE id = ?", (progress, part_id))


@contextmanager
def _writing() -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as error:
        raise BackendError(f"{FILE_NAME} cannot be written: {error}") from error


@contextmanager
def locked(folder: Path) -> Iterator[sqlite3.Connection]:
    """Open the database of paid files under an exclusive lock. Raises BackendError if it is in use.

    Two loads must not run at once. The database does not show what a running load is still going to pay, so
    the other might pay the same rows.
    """
    path = folder / FILE_NAME
    try:
        with closing(sqlite3.connect(path, timeout=0, isolation_level=None)) as database:
            database.executescript("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT;")
            if (found := database.execute("PRAGMA user_version").fetchone()[0]) > FORMAT:
                raise BackendError(f"{path} has format {found}, which is newer than this release")
            database.executescript(f"PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; {_SCHEMA}")
            yield database
    except sqlite3.Error as error:
        is_locked = error.sqlite_errorcode == sqlite3.SQLITE_BUSY
        raise BackendError(BUSY if is_locked else f"{path}: {error}") from error
