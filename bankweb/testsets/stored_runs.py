"""Stores each run of test sets in a file in the data folder, so that it survives a restart of the site.

A file is a sequence of length-prefixed records: the run, its sets, and the result of each finished set.
Records are small, so that encoding one does not delay the site. If a crash leaves a set's result incomplete,
that result is dropped, and the set has to be run again.
"""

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
from consensus.atomic import replacing
from consensus.course.testset.frames import Frame, append_frame, split_into_frames
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult, SetReport

_log = logging.getLogger(__name__)

SUFFIX: Final = ".run"
LENGTH_BYTES: Final = 4
ROWS_PER_RECORD: Final = 500


class StoredRun(msgspec.Struct, frozen=True, tag="run"):
    """The first record: the run without its sets.

    ``on_show`` is true if the run uses the site's live bank instead of a temporary one.
    """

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
    """The last record of a set that was run or skipped. ``sizes`` describes the bank that it ran on.

    A skipped set has no ``report``. ``guess`` is the visitor's prediction of the results. ``deviations`` says
    where the results broke the course's rules, and is None if that was not checked. ``added`` has the nodes
    of each cluster that began without accounts; releases up to 0.8 did not store them.
    """

    sizes: Sizes
    report: SetReport | None = None
    guess: Guess | None = None
    deviations: list[str] | None = None
    added: dict[int, tuple[int, ...]] = {}


Record = StoredRun | StoredSets | StoredRows | StoredResult
"""Any record in the file of a run.

To keep old files readable, later releases may only add fields with defaults and new kinds of record.
"""
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Record).decode


def _folder() -> Path:
    return Path(settings.BANK_DATA) / "testsets"


def _path(number: int) -> Path:
    return _folder() / f"{number}{SUFFIX}"


def store_new_run(run: StoredRun, sets: list[TestSet]) -> None:
    path = _path(run.number)
    path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(path, path.with_suffix(".new")) as draft:
        draft.unlink(missing_ok=True)  # a crash may have left one
        _append(draft, [run, *map(StoredSets, split_into_frames(sets))])


def store_result(number: int, ended: StoredResult) -> None:
    if _path(number).exists():
        _append(_path(number), _split_into_records(ended))


def _split_into_records(result: StoredResult) -> Iterator[Record]:
    if result.report is not None:
        rows = result.report.commands
        for start in range(0, len(rows), ROWS_PER_RECORD):
            yield StoredRows(rows[start : start + ROWS_PER_RECORD])
        report_without_rows = msgspec.structs.replace(result.report, commands=[])
        result = msgspec.structs.replace(result, report=report_without_rows)
    yield result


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
    _path(number).unlink(missing_ok=True)


def read_all() -> list[tuple[StoredRun, list[TestSet], list[StoredResult]]]:
    """Read all stored runs, oldest first. Unreadable files are logged and skipped."""
    runs = []
    for path in _folder().glob(f"*{SUFFIX}"):
        try:
            runs.append(_read(path))
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            _log.warning("%s cannot be read: %s", path, error)
    return sorted(runs, key=lambda run_with_sets: run_with_sets[0].number)


def _read(path: Path) -> tuple[StoredRun, list[TestSet], list[StoredResult]]:
    """Read a file, and truncate it after the last complete result."""
    run: StoredRun | None = None
    sets: list[TestSet] = []
    pending_rows: list[CommandResult] = []
    results: list[StoredResult] = []
    data = memoryview(path.read_bytes())
    offset = valid_length = 0
    while (body_start := offset + LENGTH_BYTES) < len(data):
        body_length = int.from_bytes(data[offset:body_start])
        offset = body_start + body_length
        if offset > len(data):  # the record is incomplete
            break
        record = _decode(data[body_start:offset])
        if isinstance(record, StoredRows):
            pending_rows += record.commands
            continue  # the rows only count as valid once their StoredResult has been read
        if isinstance(record, StoredRun):
            run = record
        elif isinstance(record, StoredSets):
            append_frame(sets, record.frame)
        else:  # a StoredResult
            if record.report is not None:
                record.report.commands.extend(pending_rows)
            pending_rows = []
            results.append(record)
        valid_length = offset
    if run is None:
        raise ValueError("it does not begin with a run")
    if valid_length < len(data):
        os.truncate(path, valid_length)
    return run, sets, results
