"""Recordings on disk: the site's own (:mod:`bankweb.observatory.always_on`), and saved or uploaded ones.

They are in the folder ``recordings`` of the bank's data: a folder per run of the site (segments in a ring,
see :mod:`consensus.trace.recorder`) and a file ``<id>.ndjson.gz`` per saved one. Functions that read or write
files block; views call them in a thread.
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
"""Earlier runs of the site that are kept besides the present one; the recorder's ring bounds each."""
SAVED_MAX: Final = 100
SAVED_BYTES_MAX: Final = 1 << 30
SPANS_MAX: Final = 256
STEPS_MAX: Final = 500
"""Maximum number of events of one transaction, the same as in :mod:`bankweb.ledger.steps`."""
QUIET_LINES: Final = 50_000
"""The search for a transaction's events ends after this many unrelated events in a row."""
LISTS_MAX: Final = 4
TX_KIND: Final = b'"k":"tx.'
"""Substring of every stored line that holds a transaction event, in uploaded recordings too."""
PIECE_BYTES: Final = 1 << 18
PACK_LEVEL: Final = 4
"""The compression level of downloads that are compressed while they are sent."""
PACKED: Final = ("application/gzip", "application/x-ndjson")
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
    for path in sorted(runs, key=_written)[: max(0, len(runs) - RUNS_MAX)]:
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
    found = [path for path in root.iterdir() if path.is_dir() or path.name.endswith(SEGMENT_SUFFIX)]
    return sorted(found, key=_written, reverse=True)


def _written(path: Path) -> float:
    """When the last event was written. A folder's mtime is no use: writing the label changes it too."""
    newest = max(path.glob(f"*{SEGMENT_SUFFIX}"), default=path) if path.is_dir() else path
    return newest.stat().st_mtime


def listed() -> list[dict[str, Any]]:
    """All recordings, newest first."""
    found = []
    for path in paths():
        try:
            found.append(described(path))
        except TraceError as error:
            _log.warning("not listed: %s", error)
    return found


_spans: dict[Path, tuple[tuple[str, str, int, int], tuple[int, int, int, int]]] = {}
"""Known spans, each with the stamp of its recording."""


def _span(path: Path, recording: Recording) -> tuple[int, int, int, int]:
    """The span of a recording, read again only if the recording has changed."""
    stamp = recording.stamp()
    known = _spans.get(path)
    if known is not None and known[0] == stamp:
        return known[1]
    span = recording.span()
    _spans[path] = (stamp, span)
    if len(_spans) > SPANS_MAX:
        del _spans[next(iter(_spans))]
    return span


def described(path: Path) -> dict[str, Any]:
    """The summary of a recording, as shown in lists.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    start, end, first, last = _span(path, recording)
    files = list(path.glob(f"*{SEGMENT_SUFFIX}")) if path.is_dir() else [path]
    head = recording.header
    label = labels.read(path)
    return {
        "id": path.name.removesuffix(SEGMENT_SUFFIX),
        "name": labels.name_of(label, head),
        "opens": start if label.contents is None else max(start, label.contents.opens),
        "run": head["run"],
        "src": head["src"],
        "saved": not path.is_dir(),
        "seed": head["seed"],
        "start": start,
        "end": end,
        "first": first,
        "last": last,
        "truncated": head["truncated"],
        "bytes": sum(file.stat().st_size for file in files),
    }


_rows: dict[Path, tuple[tuple[str, str, int, int], transactions.Rows]] = {}
"""Known transactions, each with the stamp of their recording."""
_reading: Final = threading.Lock()


def transaction_rows(path: Path) -> tuple[list[transactions.Row], int]:
    """The transactions of a recording, oldest first, and how many older ones were left out.

    Later calls only read events that were added since.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    rows = _read_rows(path, recording)
    first = next(recording.lines(), None)
    return rows.since(0 if first is None else first["q"]), rows.left_out


def _read_rows(path: Path, recording: Recording) -> transactions.Rows:
    with _reading:
        stamp = recording.stamp()
        known, rows = _rows.pop(path, (None, None))
        if rows is None or (known != stamp and not path.is_dir()):
            rows = transactions.Rows(transactions.clusters_of(recording.header))
        if known != stamp:
            events = recording.having(TX_KIND, rows.last)
            rows.take(event for event in events if event["k"] in transactions.KINDS)
        _rows[path] = (stamp, rows)
        if len(_rows) > LISTS_MAX:
            del _rows[next(iter(_rows))]
        return rows


def has_transaction(path: Path, tx: str) -> bool:
    """Whether a recording has an event of a transaction.

    Raises:
        TraceError: it cannot be read.
    """
    return _read_rows(path, Recording(path)).get(tx) is not None


def transaction_steps(path: Path, tx: str) -> dict[str, Any] | None:
    """The steps of a transaction as a waterfall needs them; None if the recording has no event of it.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    known = _read_rows(path, recording).get(tx)
    if known is None:
        return None
    # Messages between nodes may be reported a little before the first event of the transaction itself.
    events = recording.having(tx.encode(), max(0, known.first_event - QUIET_LINES), QUIET_LINES)
    steps = list(islice((event for event in events if event.get("tx") == tx), STEPS_MAX))
    nodes = {cluster["id"]: cluster["nodes"] for cluster in recording.header["topology"]["clusters"]}
    row = known.to_json()
    clusters = [{"id": cluster, "nodes": nodes[cluster]} for cluster in row["clusters"]]
    return {**row, "clusters": clusters, "steps": steps}


def packed(path: Path) -> Iterator[bytes]:
    """Header, events and keyframes, one JSON line each, as one gzip file, in pieces.

    Raises:
        TraceError: it cannot be read; raised at the first piece, if at all.
    """
    if path.is_file():
        with path.open("rb") as file:
            while piece := file.read(PIECE_BYTES):
                yield piece
        return
    packer = zlib.compressobj(PACK_LEVEL, zlib.DEFLATED, 16 + zlib.MAX_WBITS)
    plain = bytearray()
    for line in _lines(path):
        plain += line
        if len(plain) >= PIECE_BYTES:
            yield packer.compress(plain)
            plain.clear()
    yield packer.compress(plain) + packer.flush()


def exported(path: Path, form: str, first: int | None, last: int | None) -> Iterator[bytes]:
    """Export a section (UTC microseconds; None: from its start, to its end) in a format of :mod:`export`.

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
    """Save a copy of the recording ``name``, which the ring does not drop.

    Raises:
        FullError: there are too many.
        TraceError: there is no such recording.
    """
    path = find(name)
    if path is None:
        raise TraceError(f"there is no recording {name}")
    return _store(Recording(path).header, _lines(path))


def upload(file: IO[bytes]) -> Path:
    """Check every line of an uploaded recording, then store it.

    Raises:
        FullError: there are too many.
        TraceError: it is not of schema v1; the text names line and field.
    """
    values = checking.checked(file)
    head = next(values)
    return _store(head, (_encode(value) + b"\n" for value in chain((head,), values)))


def _store(head: dict[str, Any], lines: Iterable[bytes]) -> Path:
    """Write a saved recording. It gets its name once it is complete."""
    folder().mkdir(parents=True, exist_ok=True)
    saved = list(folder().glob(f"*{SEGMENT_SUFFIX}"))
    room = SAVED_BYTES_MAX - sum(path.stat().st_size for path in saved)
    if len(saved) >= SAVED_MAX or room <= 0:
        raise _full(saved)
    name = re.sub(r"[^A-Za-z0-9._-]", "-", head["run"]).strip("-._")[:60] or "run"
    path = folder() / f"{name}-{secrets.token_hex(3)}{SEGMENT_SUFFIX}"
    part = path.with_suffix(".part")
    try:
        with part.open("xb") as raw:
            for _ in blocks.members(lines, raw):
                if raw.tell() > room:
                    raise _full(saved)
        if part.stat().st_size > room:
            raise _full(saved)
        part.rename(path)
    finally:
        part.unlink(missing_ok=True)
    return path


def trim_saved(prefix: str, keep: int) -> None:
    """Delete the oldest saved recordings with ``prefix``, leaving room for one more within ``keep``."""
    saved = [path for path in folder().glob(f"{prefix}*{SEGMENT_SUFFIX}") if path.is_file()]
    for path in sorted(saved, key=lambda path: path.stat().st_mtime)[: max(0, len(saved) - keep + 1)]:
        _unlink(path)


def _full(saved: list[Path]) -> FullError:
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
    # Deleted after the recording, so that a thread still reading it cannot recreate label or index.
    labels.forget(path)
    index_file.forget(path)
