"""Copies the shell's record of paid files (:mod:`.folder_record`) into a backup, and merges it back."""

import asyncio
import sqlite3
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.folder_record import BUSY, locked
from consensus.client.bulks import decode_progress
from consensus.protocol.types import TxId
from consensus.supervisor.backup_archive import Archive, Draft

MEMBER: Final = "loads/parts.jsonl"
PATIENCE_S: Final = 60.0
"""How long copying the record of paid files waits for a running ``load`` command to release it."""
POLL_S: Final = 0.25


class _Line(msgspec.Struct):
    """One line of the backup: a stored bulk (*part*) of a paid file.

    Every later release must be able to read it, so a new field needs a default.
    """

    file: str
    name: str
    rows: bytes
    transfers: bytes
    progress: bytes


_COLUMNS: Final = ", ".join(_Line.__struct_fields__)
_INSERT: Final = f"INSERT INTO part ({_COLUMNS}) VALUES ({', '.join('?' * len(_Line.__struct_fields__))})"


async def save(folder: Path, draft: Draft, report: Callable[[str], None]) -> None:
    """Copy the record in ``folder`` into the backup ``draft``. Raises BackendError if it cannot be read."""

    def copy() -> None:
        with locked(folder) as database, draft.member(MEMBER) as append:
            for row in database.execute(f"SELECT {_COLUMNS} FROM part ORDER BY id"):
                append(msgspec.json.encode(_Line(*row)) + b"\n")

    await _between_loads(copy, report, PATIENCE_S)


async def restore(folder: Path, archive: Archive, report: Callable[[str], None], wait_s: float) -> None:
    """Merge the backup's record of paid files into the record in ``folder``, in one transaction.

    Raises BackendError if the record cannot be written.
    """

    def add_all() -> None:
        with locked(folder) as database:
            database.execute("BEGIN")
            files: dict[str, _File] = {}
            for text in archive.lines(MEMBER):
                with archive.reporting_damage():
                    line = msgspec.json.decode(text, type=_Line)
                    if line.file not in files:
                        files[line.file] = _File(database, line.file)
                    if lacking := files[line.file].lacking(line):
                        database.execute(_INSERT, msgspec.structs.astuple(lacking))
            database.execute("COMMIT")

    await _between_loads(add_all, report, wait_s)


class _File:
    """The bulks of one paid file that the data folder had recorded before the restore."""

    def __init__(self, database: sqlite3.Connection, file: str) -> None:
        stored = database.execute("SELECT progress FROM part WHERE file = ?", [file])
        sent = [_transactions_of(progress) for (progress,) in stored]
        self._sent = set[TxId]().union(*sent)
        self._empty_parts = sent.count(set())
        """How many of the file's recorded bulks (*parts*) contain no transactions.

        Each ``load --again`` begins by recording such an empty part. Empty parts all look alike, so a restore
        matches those of the backup with the recorded ones by counting them.
        """

    def lacking(self, line: _Line) -> _Line | None:
        """Return the row that adds ``line``, a bulk from the backup, to the record of paid files.

        Returns None if the record has that bulk already.
        """
        sent = _transactions_of(line.progress)
        if not sent:
            self._empty_parts -= 1
            return line if self._empty_parts < 0 else None
        if sent.isdisjoint(self._sent):
            return line
        if sent <= self._sent:
            return None
        # The record has this part at another stage, and so has its renewal at the right place.
        rows, *_ = msgspec.msgpack.decode(line.rows)
        return msgspec.structs.replace(line, rows=msgspec.msgpack.encode((rows, ())))


def _transactions_of(progress: bytes) -> set[TxId]:
    decoded = decode_progress(progress)
    return {flight.id for flight in decoded.flights} | {decision.id for decision in decoded.decisions}


async def _between_loads(work: Callable[[], None], report: Callable[[str], None], wait_s: float) -> None:
    deadline_s, has_reported = time.monotonic() + wait_s, False
    while True:
        try:
            return await asyncio.to_thread(work)
        except BackendError as error:
            if str(error) != BUSY or time.monotonic() >= deadline_s:
                raise
        if not has_reported:
            report("A shell is loading a file; waiting for its end.")
            has_reported = True
        await asyncio.sleep(POLL_S)
