"""Stores each run of test sets in a file in the data folder, so that it survives a restart of the site.

A file is a sequence of length-prefixed records: the run, its sets, and the result of each finished set.
Records are small, so that encoding one does not delay the site. A record that a crash left incomplete is
dropped, and its set has to be run again.
"""

from __future__ import annotations

import datetime
import logging
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec
from django.conf import settings

from bankweb.testsets.files import Sizes
from bankweb.testsets.predictions import Guess
from consensus.course.testset.parser import TestSet
from consensus.course.testset.parser_process import Frame, frames_of, join
from consensus.course.testset.report import CommandResult, SetReport

_log = logging.getLogger(__name__)

SUFFIX: Final = ".run"
LENGTH_BYTES: Final = 4
ROWS_PER_RECORD: Final = 500


class StoredRun(msgspec.Struct, frozen=True, tag="run"):
    """The first record: the run without its sets."""

    number: int
    name: str
    created: datetime.datetime
    sizes: Sizes
    on_show: bool


class StoredSets(msgspec.Struct, frozen=True, tag="sets"):
    """A chunk of the run's sets. Large files take several of these records."""

    frame: Frame


class StoredRows(msgspec.Struct, frozen=True, tag="rows"):
    """A chunk of one set's command results. The set's :class:`StoredResult` follows its last chunk."""

    commands: list[CommandResult]


class StoredResult(msgspec.Struct, frozen=True, tag="end"):
    """The last record of a set that was run or skipped. ``sizes`` describes the bank that it ran on."""

    sizes: Sizes
    report: SetReport | None = None
    guess: Guess | None = None


Record = StoredRun | StoredSets | StoredRows | StoredResult
"""To keep old files readable, later releases may only add fields with defaults and new kinds of record."""
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Record).decode


def _folder() -> Path:
    return Path(settings.BANK_DATA) / "testsets"


def _path(number: int) -> Path:
    return _folder() / f"{number}{SUFFIX}"


def begin(run: StoredRun, sets: list[TestSet]) -> None:
    """Store a new run.

    Raises:
        OSError: it cannot be written.
    """
    path = _path(run.number)
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_suffix(".new")
    temporary.unlink(missing_ok=True)  # a crash may have left one
    try:
        _append(temporary, [run, *map(StoredSets, frames_of(sets))])
        os.replace(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)


def end(number: int, ended: StoredResult) -> None:
    """Store the result of the next set of a run.

    Raises:
        OSError: it cannot be written.
    """
    if _path(number).exists():
        _append(_path(number), _records(ended))


def _records(ended: StoredResult) -> Iterator[Record]:
    if ended.report is not None:
        rows = ended.report.commands
        for first in range(0, len(rows), ROWS_PER_RECORD):
            yield StoredRows(rows[first : first + ROWS_PER_RECORD])
        ended = msgspec.structs.replace(ended, report=msgspec.structs.replace(ended.report, commands=[]))
    yield ended


def _append(path: Path, records: Iterable[Record]) -> None:
    """Append all of the records, or none if a write fails."""
    size_before = path.stat().st_size if path.exists() else 0
    try:
        with path.open("ab") as file:
            for record in records:
                body = _encode(record)
                file.write(len(body).to_bytes(LENGTH_BYTES) + body)
    except OSError:
        os.truncate(path, size_before)
        raise


def forget(number: int) -> None:
    """Delete the file of a run.

    Raises:
        OSError: the folder cannot be written.
    """
    _path(number).unlink(missing_ok=True)


def read_all() -> list[tuple[StoredRun, list[TestSet], list[StoredResult]]]:
    """Read all stored runs, oldest first. Unreadable files are logged and skipped."""
    runs = []
    for path in _folder().glob(f"*{SUFFIX}"):
        try:
            runs.append(_read(path))
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            _log.warning("%s cannot be read: %s", path, error)
    return sorted(runs, key=lambda run: run[0].number)


def _read(path: Path) -> tuple[StoredRun, list[TestSet], list[StoredResult]]:
    """Read a file, and truncate it after the last complete result."""
    run: StoredRun | None = None
    sets: list[TestSet] = []
    rows: list[CommandResult] = []
    results: list[StoredResult] = []
    data = memoryview(path.read_bytes())
    offset = complete_up_to = 0
    while (body_start := offset + LENGTH_BYTES) < len(data):
        offset = body_start + int.from_bytes(data[offset:body_start])
        if offset > len(data):
            break
        record = _decode(data[body_start:offset])
        if isinstance(record, StoredRows):
            rows += record.commands
            continue
        if isinstance(record, StoredRun):
            run = record
        elif isinstance(record, StoredSets):
            join(sets, record.frame)
        else:
            if record.report is not None:
                record.report.commands.extend(rows)
            rows = []
            results.append(record)
        complete_up_to = offset
    if run is None:
        raise ValueError("it does not begin with a run")
    if complete_up_to < len(data):
        os.truncate(path, complete_up_to)
    return run, sets, results
