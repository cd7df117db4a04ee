"""Stores the runs of test sets in the data folder, a file each, so that they outlive a restart of the site.

A file is a sequence of length-prefixed records: the run, its sets, and the result of each set that has
ended. Records are small, so that encoding one does not delay the site. A record that a crash cut short is
dropped, and its set is the next one again.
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


class KeptRun(msgspec.Struct, frozen=True, tag="run"):
    """The first record: the run without its sets."""

    number: int
    name: str
    created: datetime.datetime
    sizes: Sizes
    on_show: bool


class KeptSets(msgspec.Struct, frozen=True, tag="sets"):
    """Some of the run's sets."""

    frame: Frame


class KeptRows(msgspec.Struct, frozen=True, tag="rows"):
    """Some results of the set that the next :class:`KeptEnd` ends."""

    commands: list[CommandResult]


class KeptEnd(msgspec.Struct, frozen=True, tag="end"):
    """A set that was run or skipped, on a bank of these sizes."""

    sizes: Sizes
    report: SetReport | None = None
    guess: Guess | None = None


Record = KeptRun | KeptSets | KeptRows | KeptEnd
"""Later releases add fields with defaults, and further kinds."""
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Record).decode


def _path(number: int) -> Path:
    return Path(settings.BANK_DATA) / "testsets" / f"{number}{SUFFIX}"


def begin(run: KeptRun, sets: list[TestSet]) -> None:
    """Store a new run.

    Raises:
        OSError: it cannot be written.
    """
    path = _path(run.number)
    path.parent.mkdir(parents=True, exist_ok=True)
    fresh = path.with_suffix(".new")
    fresh.unlink(missing_ok=True)  # a crash may have left one
    try:
        _append(fresh, [run, *map(KeptSets, frames_of(sets))])
        os.replace(fresh, path)
    finally:
        fresh.unlink(missing_ok=True)


def end(number: int, ended: KeptEnd) -> None:
    """Store the result of the next set of a run.

    Raises:
        OSError: it cannot be written.
    """
    if _path(number).exists():
        _append(_path(number), _records(ended))


def _records(ended: KeptEnd) -> Iterator[Record]:
    if ended.report is not None:
        rows = ended.report.commands
        for first in range(0, len(rows), ROWS_PER_RECORD):
            yield KeptRows(rows[first : first + ROWS_PER_RECORD])
        ended = msgspec.structs.replace(ended, report=msgspec.structs.replace(ended.report, commands=[]))
    yield ended


def _append(path: Path, records: Iterable[Record]) -> None:
    """Append all of the records, or none if a write fails."""
    before = path.stat().st_size if path.exists() else 0
    try:
        with path.open("ab") as file:
            for record in records:
                body = _encode(record)
                file.write(len(body).to_bytes(LENGTH_BYTES) + body)
    except OSError:
        os.truncate(path, before)
        raise


def forget(number: int) -> None:
    """Delete the file of a run.

    Raises:
        OSError: the folder cannot be written.
    """
    _path(number).unlink(missing_ok=True)


def read_all() -> list[tuple[KeptRun, list[TestSet], list[KeptEnd]]]:
    """The runs that can be read, oldest first; the log names the others."""
    found = []
    for path in _path(0).parent.glob(f"*{SUFFIX}"):
        try:
            found.append(_read(path))
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            _log.warning("%s cannot be read: %s", path, error)
    return sorted(found, key=lambda each: each[0].number)


def _read(path: Path) -> tuple[KeptRun, list[TestSet], list[KeptEnd]]:
    """Read a file, and truncate it after the last complete result."""
    run: KeptRun | None = None
    sets: list[TestSet] = []
    rows: list[CommandResult] = []
    ended: list[KeptEnd] = []
    data = memoryview(path.read_bytes())
    at = whole = 0
    while (start := at + LENGTH_BYTES) < len(data):
        at = start + int.from_bytes(data[at:start])
        if at > len(data):
            break
        record = _decode(data[start:at])
        if isinstance(record, KeptRows):
            rows += record.commands
            continue
        if isinstance(record, KeptRun):
            run = record
        elif isinstance(record, KeptSets):
            join(sets, record.frame)
        else:
            if record.report is not None:
                record.report.commands.extend(rows)
            rows = []
            ended.append(record)
        whole = at
    if run is None:
        raise ValueError("it does not begin with a run")
    if whole < len(data):
        os.truncate(path, whole)
    return run, sets, ended
