"""Recordings of trace events on disk: automatic ones, and saved or uploaded ones.

They are in the folder ``recordings`` of the bank's data folder. Each run of the site is recorded
automatically (:mod:`bankweb.observatory.always_on`) into a subfolder with a ring of segment files, where new
segments replace the oldest (:mod:`consensus.trace.recorder`). A saved or uploaded recording is one file,
``<id>.ndjson.gz``.

The functions here block on file I/O, so views call them in a thread.
"""

from __future__ import annotations

import logging
import re
import secrets
import shutil
import threading
import zlib
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import IO, Any, Final

import msgspec
from django.conf import settings

from bankweb.observatory import labels
from consensus.trace import blocks, checking, index_file, transactions
from consensus.trace import fold as folding
from consensus.trace.events import TraceError
from consensus.trace.export import FORMS
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX

_log = logging.getLogger(__name__)

RUNS_MAX: Final = 4
"""The number of earlier runs that are kept besides the current one. The ring limits the size of each."""
SAVED_MAX: Final = 100
SAVED_BYTES_MAX: Final = 1 << 30
SPAN_CACHE_MAX: Final = 256
"""Maximum number of entries in the cache of :func:`_span`."""
STEPS_MAX: Final = 500
"""Maximum number of events of one transaction, the same as in :mod:`bankweb.ledger.steps`."""
UNRELATED_EVENTS_MAX: Final = 50_000
"""The search for a transaction's events ends after this many unrelated events in a row."""
ROWS_CACHE_MAX: Final = 4
"""Maximum number of recordings whose transaction lists are cached."""
TX_KIND: Final = b'"k":"tx.'
"""Substring of every stored line that holds a transaction event, in uploaded recordings too."""
PIECE_BYTES: Final = 1 << 18
COMPRESSION_LEVEL: Final = 4
"""The compression level of downloads that are compressed while they are sent."""
UPLOAD_MEDIA_TYPES: Final = ("application/gzip", "application/x-ndjson")
"""Media types of an uploaded recording."""
_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,79}", re.ASCII)
_encode: Final = msgspec.json.Encoder().encode


class FullError(Exception):
    """No room for another saved recording; the text says what to do."""


def folder() -> Path:
    return Path(settings.BANK_DATA) / "recordings"


def trim_runs() -> None:
    """Delete earlier runs of the site beyond ``RUNS_MAX``, the oldest first."""
    runs = [path for path in folder().glob("live-*") if path.is_dir()]
    excess = max(0, len(runs) - RUNS_MAX)
    for path in sorted(runs, key=_last_write_time)[:excess]:
        shutil.rmtree(path)


def find(name: str) -> Path | None:
    """The path of the recording ``name``, or None."""
    if not _ID.fullmatch(name):
        return None
    saved = folder() / f"{name}{SEGMENT_SUFFIX}"
    if saved.is_file():
        return saved
    run = folder() / name
    return run if run.is_dir() and any(run.glob(f"*{SEGMENT_SUFFIX}")) else None


def paths() -> list[Path]:
    """The paths of all recordings, newest first."""
    root = folder()
    if not root.is_dir():
        return []
    candidates = [path for path in root.iterdir() if path.is_dir() or path.name.endswith(SEGMENT_SUFFIX)]
    return sorted(candidates, key=_last_write_time, reverse=True)


def _last_write_time(path: Path) -> float:
    """When the last event was written. A folder's mtime is not used, because renaming changes it too."""
    newest = max(path.glob(f"*{SEGMENT_SUFFIX}"), default=path) if path.is_dir() else path
    return newest.stat().st_mtime


def listed() -> list[dict[str, Any]]:
    """All recordings, newest first."""
    summaries = []
    for path in paths():
        try:
            summaries.append(described(path))
        except TraceError as error:
            _log.warning("not listed: %s", error)
    return summaries


_span_cache: dict[Path, tuple[tuple[str, str, int, int], tuple[int, int, int, int]]] = {}
"""Cached results of :func:`_span`. Each has the recording's stamp, which changes when it is written."""


def _span(path: Path, recording: Recording) -> tuple[int, int, int, int]:
    """The start time, end time, and first and last sequence number of a recording; cached."""
    stamp = recording.stamp()
    cached_stamp, cached_span = _span_cache.get(path, (None, None))
    if cached_span is not None and cached_stamp == stamp:
        return cached_span
    span = recording.span()
    _span_cache[path] = (stamp, span)
    if len(_span_cache) > SPAN_CACHE_MAX:
        del _span_cache[next(iter(_span_cache))]
    return span


def described(path: Path) -> dict[str, Any]:
    """The summary of a recording, as shown in lists.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    start, end, first, last = _span(path, recording)
    files = list(path.glob(f"*{SEGMENT_SUFFIX}")) if path.is_dir() else [path]
    header = recording.header
    label = labels.read(path)
    return {
        "id": path.name.removesuffix(SEGMENT_SUFFIX),
        "name": labels.name_of(label, header),
        "opens": start if label.contents is None else max(start, label.contents.opens),
        "run": header["run"],
        "src": header["src"],
        "saved": not path.is_dir(),
        "seed": header["seed"],
        "start": start,
        "end": end,
        "first": first,
        "last": last,
        "truncated": header["truncated"],
        "bytes": sum(file.stat().st_size for file in files),
    }


_rows_cache: dict[Path, tuple[tuple[str, str, int, int], transactions.Rows]] = {}
"""Cached transaction lists. Each has the recording's stamp, which changes when it is written."""
_rows_lock: Final = threading.Lock()


def transaction_rows(path: Path) -> tuple[list[transactions.Row], int]:
    """The transactions of a recording, oldest first, and how many older ones were left out.

    Later calls only read events that were added since.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    rows = _read_rows(path, recording)
    oldest_line = next(recording.lines(), None)
    return rows.since(0 if oldest_line is None else oldest_line["q"]), rows.left_out


def _read_rows(path: Path, recording: Recording) -> transactions.Rows:
    with _rows_lock:
        stamp = recording.stamp()
        cached_stamp, rows = _rows_cache.pop(path, (None, None))
        # A run's folder only gains newer events, so its rows are extended. A changed file is read again.
        if rows is None or (cached_stamp != stamp and not path.is_dir()):
            rows = transactions.Rows(transactions.clusters_of(recording.header))
        if cached_stamp != stamp:
            events = recording.having(TX_KIND, rows.last)
            rows.take(event for event in events if event["k"] in transactions.KINDS)
        _rows_cache[path] = (stamp, rows)
        if len(_rows_cache) > ROWS_CACHE_MAX:
            del _rows_cache[next(iter(_rows_cache))]
        return rows


def has_transaction(path: Path, tx: str) -> bool:
    """Whether a recording has an event of a transaction.

    Raises:
        TraceError: it cannot be read.
    """
    return _read_rows(path, Recording(path)).get(tx) is not None


def transaction_steps(path: Path, tx: str) -> dict[str, Any] | None:
    """The steps of a transaction for its waterfall chart; None if the recording has no event of it.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    transaction = _read_rows(path, recording).get(tx)
    if transaction is None:
        return None
    # Messages between nodes may be reported a little before the first event of the transaction itself.
    search_start = max(0, transaction.first_event - UNRELATED_EVENTS_MAX)
    events = recording.having(tx.encode(), search_start, UNRELATED_EVENTS_MAX)
    steps = list(islice((event for event in events if event.get("tx") == tx), STEPS_MAX))
    nodes = {cluster["id"]: cluster["nodes"] for cluster in recording.header["topology"]["clusters"]}
    row = transaction.to_json()
    clusters = [{"id": cluster, "nodes": nodes[cluster]} for cluster in row["clusters"]]
    return {**row, "clusters": clusters, "steps": steps}


def packed(path: Path) -> Iterator[bytes]:
    """Yield a recording as pieces of one gzip file, with one JSON line per header, event and keyframe.

    Raises:
        TraceError: it cannot be read. This can only happen at the first piece.
    """
    if path.is_file():
        with path.open("rb") as file:
            while piece := file.read(PIECE_BYTES):
                yield piece
        return
    compressor = zlib.compressobj(COMPRESSION_LEVEL, zlib.DEFLATED, 16 + zlib.MAX_WBITS)  # 16 selects gzip
    uncompressed = bytearray()
    for line in _lines(path):
        uncompressed += line
        if len(uncompressed) >= PIECE_BYTES:
            yield compressor.compress(uncompressed)
            uncompressed.clear()
    yield compressor.compress(uncompressed) + compressor.flush()


def exported(path: Path, form: str, first: int | None, last: int | None) -> Iterator[bytes]:
    """Yield the section from ``first`` to ``last`` in the export format ``form``.

    The times are UTC microseconds. None means the start or the end of the recording.

    Raises:
        TraceError: it cannot be read, or the section has nothing to export; raised at the first piece.
    """
    recording = Recording(path)
    start, end, _, _ = _span(path, recording)
    first = start if first is None else max(start, first)
    try:
        state = recording.state_at_time(first - 1)
    except TraceError:
        # The section begins with the recording.
        state = folding.begin(recording.header)
    events = recording.between(first, end if last is None else last)
    text = bytearray()
    for line in FORMS[form].export(recording.header, state, events):
        text += line.encode()
        if len(text) >= PIECE_BYTES:
            yield bytes(text)
            text.clear()
    yield bytes(text)


def _lines(path: Path) -> Iterator[bytes]:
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
        raise TraceError(f"there is no recording {name}")
    return _store(Recording(path).header, _lines(path))


def upload(file: IO[bytes]) -> Path:
    """Check every line of an uploaded recording, then store it.

    Raises:
        FullError: there is no room for another saved recording.
        TraceError: the file does not follow trace schema v1; the message names the line and the field.
    """
    values = checking.checked(file)
    header = next(values)
    return _store(header, (_encode(value) + b"\n" for value in chain((header,), values)))


def _store(header: dict[str, Any], lines: Iterable[bytes]) -> Path:
    """Write a saved recording to a temporary file, and rename it once it is complete."""
    folder().mkdir(parents=True, exist_ok=True)
    saved = list(folder().glob(f"*{SEGMENT_SUFFIX}"))
    free_bytes = SAVED_BYTES_MAX - sum(path.stat().st_size for path in saved)
    if len(saved) >= SAVED_MAX or free_bytes <= 0:
        raise _no_room_error(saved)
    name = re.sub(r"[^A-Za-z0-9._-]", "-", header["run"]).strip("-._")[:60] or "run"
    path = folder() / f"{name}-{secrets.token_hex(3)}{SEGMENT_SUFFIX}"
    temporary = path.with_suffix(".part")
    try:
        with temporary.open("xb") as file:
            for _ in blocks.members(lines, file):  # writes one line per iteration
                if file.tell() > free_bytes:
                    raise _no_room_error(saved)
        if temporary.stat().st_size > free_bytes:
            raise _no_room_error(saved)
        temporary.rename(path)
    finally:
        temporary.unlink(missing_ok=True)
    return path


def trim_saved(prefix: str, keep: int) -> None:
    """Delete the oldest saved recordings whose id starts with ``prefix``, to make room for a new one.

    Including the new one, there will be at most ``keep``.
    """
    saved = [path for path in folder().glob(f"{prefix}*{SEGMENT_SUFFIX}") if path.is_file()]
    excess = max(0, len(saved) + 1 - keep)
    for path in sorted(saved, key=lambda path: path.stat().st_mtime)[:excess]:
        _unlink(path)


def _no_room_error(saved: list[Path]) -> FullError:
    return FullError(
        f"{len(saved)} recordings are saved, and there is no room for this one; delete some first"
    )


def remove(name: str) -> bool:
    """Delete a saved recording; False if there is none of that name."""
    path = find(name)
    if path is None or path.is_dir():
        return False
    _unlink(path)
    return True


def _unlink(path: Path) -> None:
    path.unlink()
    # Deleted after the recording, so that a thread that still reads it cannot recreate these files.
    labels.forget(path)
    index_file.forget(path)
