"""Finds, saves and deletes the recordings of trace events on disk.

Recordings are stored in ``recordings/`` in the bank's data folder. There are three kinds:

* An automatic recording covers one run of the site (:mod:`~bankweb.observatory.always_on`). It is a subfolder
  of segment files, in which new segments replace the oldest (:mod:`consensus.trace.recorder`).
* A saved or uploaded recording is one file, ``<id>.ndjson.gz``. Only a person deletes it.
* The recording of a job (a simulation, a scenario or a test set) is such a file too, with an id that begins
  with :data:`JOB_PREFIX`. Newer recordings of the same kind of job displace it.

The functions here block on file I/O, so views call them in a thread.
"""

import contextlib
import logging
import re
import secrets
import shutil
import time
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import IO, Any, Final

import msgspec
from django.conf import settings

from bankweb.file_ages import newest_first, own_files, surplus
from bankweb.observatory import labels
from consensus.atomic import replacing
from consensus.trace import blocks, checking, index_file
from consensus.trace.events import TraceError
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX

_log = logging.getLogger(__name__)

RUNS_MAX: Final = 4
"""The number of automatic recordings that are kept from earlier runs of the site. Each has a size limit."""
SAVED_MAX: Final = 200
SAVED_BYTES_MAX: Final = 1 << 30
"""Limits on the number and the total size of the saved and uploaded recordings.

Releases before 0.7 stored the recordings of jobs, such as simulations, in the same way as uploads. Up to 100
of those may remain, and count towards the limits.
"""
JOB_PREFIX: Final = "job_"
JOB_BYTES_MAX: Final = 256 << 20
"""Limit on the total size of the recordings of one kind of job."""
ABANDONED_S: Final = 3_600.0
"""A temporary file that nobody has written to for this long was left by a site that was killed."""
UPLOAD_MEDIA_TYPES: Final = ("application/gzip", "application/x-ndjson")
_ID_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,79}", re.ASCII)
_TEMPORARY_NAME: Final = r".+-[0-9a-f]{6}(\.ndjson|\.ndjson\.gz\.\d+-\d+)?\.part"
"""Matches the name of a temporary file that is written for a saved recording, its index or its label."""
_encode: Final = msgspec.json.Encoder().encode


class FullError(Exception):
    """There is no room for another saved recording. The message says what to do."""


def folder() -> Path:
    return Path(settings.BANK_DATA) / "recordings"


def trim_runs() -> None:
    """Delete the automatic recordings beyond :data:`RUNS_MAX`, and abandoned temporary files."""
    run_folders = [path for path in own_files(folder(), "live-[0-9a-f]{16}") if path.is_dir()]
    for path in newest_first(run_folders, _last_write_time)[RUNS_MAX:]:
        shutil.rmtree(path, ignore_errors=True)  # two recordings may begin at once
        if path.exists():
            _log.warning("the old recording %s could not be deleted", path)
    for path in own_files(folder(), _TEMPORARY_NAME):
        with contextlib.suppress(FileNotFoundError):
            if time.time() - path.stat().st_mtime > ABANDONED_S:
                path.unlink()


def find(name: str) -> Path | None:
    if not _ID_PATTERN.fullmatch(name):
        return None
    saved_file = folder() / f"{name}{SEGMENT_SUFFIX}"
    if saved_file.is_file():
        return saved_file
    run_folder = folder() / name
    return run_folder if run_folder.is_dir() and any(run_folder.glob(f"*{SEGMENT_SUFFIX}")) else None


def id_of(path: Path) -> str:
    return path.name.removesuffix(SEGMENT_SUFFIX)


def paths() -> list[Path]:
    root = folder()
    if not root.is_dir():
        return []
    candidates = [path for path in root.iterdir() if path.is_dir() or path.name.endswith(SEGMENT_SUFFIX)]
    return newest_first(candidates, _last_write_time)


def _last_write_time(path: Path) -> float:
    """When the last event was written.

    A folder's mtime is not used, because it also changes when a user renames the recording.
    """
    newest = max(path.glob(f"*{SEGMENT_SUFFIX}"), default=path) if path.is_dir() else path
    return newest.stat().st_mtime


def json_lines(path: Path) -> Iterator[bytes]:
    recording = Recording(path)
    yield _encode(recording.header) + b"\n"
    yield from recording.raw()


def save(name: str) -> Path:
    """Save a permanent copy of the recording ``name``.

    Raises:
        FullError: there is no room for another saved recording.
        TraceError: there is no such recording.
    """
    path = find(name)
    if path is None:
        raise TraceError("this recording has been deleted")
    copy = _store(Recording(path).header, json_lines(path))
    return _named(copy, labels.read(path).name) if is_of_job(name) else copy


def upload(file: IO[bytes]) -> Path:
    """Check every line of an uploaded recording, then store it.

    Raises:
        FullError: there is no room for another saved recording.
        TraceError: the file does not follow trace schema v1; the message names the line and the field.
    """
    return _store(*_checked(file))


def _checked(file: IO[bytes]) -> tuple[dict[str, Any], Iterator[bytes]]:
    """Return the header of the recording in ``file``, and an iterator that checks and yields each line."""
    decoded_lines = checking.validate_recording(file)
    header = next(decoded_lines)
    return header, (_encode(line) + b"\n" for line in chain((header,), decoded_lines))


def add(file: IO[bytes], name: str = "") -> str:
    """:func:`upload` a recording that a person has asked for, close ``file``, and return its id."""
    with file:
        return id_of(_named(upload(file), name))


def add_of_job(source: Path, prefix: str, kept_max: int, name: str = "") -> str:
    """Store the recording of a job, and return its id.

    ``prefix`` stands for the kind of job, of which only the newest ``kept_max`` recordings stay.

    Raises:
        FullError: it is larger than any recording may be.
        TraceError: as for :func:`upload`.
    """
    too_large = FullError(f"it takes more than {SAVED_BYTES_MAX >> 20} MiB")
    with source.open("rb") as file:
        header, lines = _checked(file)
        stem = JOB_PREFIX + prefix + _stem_of(header).removeprefix(prefix)
        path = _named(_write(stem, lines, SAVED_BYTES_MAX, too_large), name)
    name_pattern = f"{re.escape(JOB_PREFIX + prefix)}.*-[0-9a-f]{{6}}{re.escape(SEGMENT_SUFFIX)}"
    for old_path in surplus(own_files(folder(), name_pattern), kept_max, JOB_BYTES_MAX):
        _delete_files(old_path)
    return id_of(path)


def is_of_job(recording_id: str) -> bool:
    return recording_id.startswith(JOB_PREFIX)


def _named(path: Path, name: str) -> Path:
    if name:
        labels.rename(path, name)
    return path


def _stem_of(header: dict[str, Any]) -> str:
    """The first part of a new recording's id, made from the name of the run in its ``header``.

    Underscores are replaced, because the ids of jobs' recordings are recognised by one. Otherwise an upload
    could be mistaken for a job's recording, and be deleted automatically.
    """
    return re.sub(r"[^A-Za-z0-9.-]", "-", header["run"]).strip("-.")[:60] or "run"


def _store(header: dict[str, Any], lines: Iterable[bytes]) -> Path:
    saved_files = [path for path in folder().glob(f"*{SEGMENT_SUFFIX}") if not is_of_job(path.name)]
    free_bytes = SAVED_BYTES_MAX - sum(path.stat().st_size for path in saved_files)
    no_room = FullError(
        f"{len(saved_files)} recordings are saved, and there is no room for this one; delete some first"
    )
    if len(saved_files) >= SAVED_MAX or free_bytes <= 0:
        raise no_room
    return _write(_stem_of(header), lines, free_bytes, no_room)


def _write(stem: str, lines: Iterable[bytes], free_bytes: int, no_room: FullError) -> Path:
    """Write a recording to a temporary file, and rename it once it is complete."""
    folder().mkdir(parents=True, exist_ok=True)
    path = folder() / f"{stem[:70]}-{secrets.token_hex(3)}{SEGMENT_SUFFIX}"
    with replacing(path, path.with_suffix(".part")) as draft:
        with draft.open("xb") as file:
            for _ in blocks.write_gzip_members(lines, file):  # writes one line per iteration
                if file.tell() > free_bytes:
                    raise no_room
        if draft.stat().st_size > free_bytes:
            raise no_room
    return path


def remove(name: str) -> bool:
    path = find(name)
    if path is None or path.is_dir():
        return False
    _delete_files(path)
    return True


def _delete_files(path: Path) -> None:
    path.unlink(missing_ok=True)
    # The label and the index are deleted last. Otherwise, a thread that is still reading the recording could
    # create them again.
    labels.forget(path)
    index_file.forget(path)
