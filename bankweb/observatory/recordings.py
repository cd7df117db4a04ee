"""Lists, reads, exports, saves and deletes the recordings of trace events on disk.

Recordings are stored in ``recordings/`` in the bank's data folder. There are three kinds:

* An automatic recording covers one run of the site (:class:`AlwaysOn`). It is a subfolder
  of segment files, in which new segments replace the oldest (:mod:`consensus.trace.recorder`).
* A saved or uploaded recording is one file, ``<id>.ndjson.gz``. Only a person deletes it.
* The recording of a job (a simulation, a scenario or a test set) is such a file too, with an id that begins
  with :data:`JOB_PREFIX`. Newer recordings of the same kind of job displace it.

The functions here block on file I/O, so views call them in a thread.
"""

import contextlib
import io
import logging
import queue
import re
import secrets
import shutil
import threading
import time
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from typing import IO, Any, Final

import msgspec
from django.conf import settings
from msgspec.structs import asdict

from bankweb.file_ages import newest_first, own_files, surplus
from bankweb.observatory import labels, schemas
from consensus.atomic import replacing
from consensus.trace import blocks, checking, index_file, transactions
from consensus.trace import fold as folding
from consensus.trace.events import TraceError
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX, Recorder

_log = logging.getLogger(__name__)

RUNS_MAX: Final = 4
"""The number of automatic recordings that are kept from earlier runs of the site. Each has a size limit."""
SAVED_MAX: Final = 200
SAVED_BYTES_MAX: Final = 1 << 30
"""Limits on the number and the total size of the saved and uploaded recordings.

Up to 100 of them may be recordings of jobs from before release 0.7, which look like uploads.
"""
JOB_PREFIX: Final = "job_"
JOB_BYTES_MAX: Final = 256 << 20
"""Limit on the total size of the recordings of one kind of job."""
ABANDONED_S: Final = 3_600.0
"""A temporary file that nobody has written to for this long was left by a site that was killed."""
SPAN_CACHE_MAX: Final = 256
STEPS_MAX: Final = 500
"""Maximum number of events of one transaction, the same as in :mod:`bankweb.ledger.steps`."""
UNRELATED_EVENTS_MAX: Final = 50_000
"""The search for a transaction's events ends after this many unrelated events in a row."""
ROWS_CACHE_MAX: Final = 4
"""Maximum number of recordings whose transaction lists are cached."""
TX_EVENT_MARKER: Final = b'"k":"tx.'
"""Substring of every stored line that holds a transaction event, in uploaded recordings too."""
PIECE_BYTES: Final = 1 << 18
COMPRESSION_LEVEL: Final = 4
UPLOAD_MEDIA_TYPES: Final = ("application/gzip", "application/x-ndjson")
_ID_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,79}", re.ASCII)
_TEMPORARY_NAME: Final = r".+-[0-9a-f]{6}(\.ndjson|\.ndjson\.gz\.\d+-\d+)?\.part"
"""Of a saved recording, its index or its label."""
_encode: Final = msgspec.json.Encoder().encode

type _Stamp = tuple[str, str, int, int]
type _Span = tuple[int, int, int, int]
"""The start time, end time, first sequence number and last sequence number of a recording."""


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


def list_summaries() -> list[schemas.Recording]:
    summaries = []
    for path in paths():
        try:
            summaries.append(read_summary(path))
        except TraceError as error:
            _log.warning("not listed: %s", error)
    return summaries


_span_cache: dict[Path, tuple[_Stamp, _Span]] = {}


def _cached_span(path: Path, recording: Recording) -> _Span:
    """The span of a recording. It is cached until the recording is written to."""
    stamp = recording.stamp()
    cached_stamp, cached_span = _span_cache.get(path, (None, None))
    if cached_span is not None and cached_stamp == stamp:
        return cached_span
    span = recording.span()
    _span_cache[path] = (stamp, span)
    if len(_span_cache) > SPAN_CACHE_MAX:
        del _span_cache[next(iter(_span_cache))]
    return span


def read_summary(path: Path) -> schemas.Recording:
    """The summary of a recording, as shown in lists."""
    recording = Recording(path)
    start, end, first_sequence, last_sequence = _cached_span(path, recording)
    files = list(path.glob(f"*{SEGMENT_SUFFIX}")) if path.is_dir() else [path]
    header = recording.header
    label = labels.read(path)
    playback_start = start if label.contents is None else max(start, label.contents.opens)
    return schemas.Recording(
        id=id_of(path),
        name=labels.name_of(label, header),
        opens=playback_start,
        run=header["run"],
        src=header["src"],
        saved=not path.is_dir(),
        seed=header["seed"],
        start=start,
        end=end,
        first=first_sequence,
        last=last_sequence,
        truncated=header["truncated"],
        bytes=sum(file.stat().st_size for file in files),
    )


_rows_cache: dict[Path, tuple[_Stamp, transactions.Rows]] = {}
"""The transaction lists of the recordings that were read most recently."""
_rows_lock: Final = threading.Lock()


def transaction_rows(path: Path) -> tuple[list[transactions.Row], int]:
    """The transactions of a recording, oldest first, and how many older ones were left out.

    The result is cached, so a later call reads only the events that were added in the meantime.
    """
    recording = Recording(path)
    rows = _read_rows(path, recording)
    oldest_line = next(recording.lines(), None)
    oldest_sequence = 0 if oldest_line is None else oldest_line["q"]
    return rows.since(oldest_sequence), rows.left_out


def _read_rows(path: Path, recording: Recording) -> transactions.Rows:
    with _rows_lock:
        stamp = recording.stamp()
        cached_stamp, rows = _rows_cache.pop(path, (None, None))
        # An automatic recording (a folder) changes by gaining newer events, so its cached rows are extended.
        # A saved recording (a file) that has changed is read again from the start.
        if rows is None or (cached_stamp != stamp and not path.is_dir()):
            rows = transactions.Rows(transactions.clusters_of(recording.header))
        if cached_stamp != stamp:
            events = recording.events_containing(TX_EVENT_MARKER, after=rows.last)
            rows.add_events(event for event in events if event["k"] in transactions.KINDS)
        _rows_cache[path] = (stamp, rows)
        if len(_rows_cache) > ROWS_CACHE_MAX:
            del _rows_cache[next(iter(_rows_cache))]
        return rows


def has_transaction(path: Path, tx: str) -> bool:
    return _read_rows(path, Recording(path)).get(tx) is not None


def transaction_summary(row: transactions.Row) -> schemas.RecordedTransaction:
    fields = row.json_fields
    return schemas.RecordedTransaction(
        id=fields["id"],
        ts=fields["ts"],
        q=fields["q"],
        outcome=fields["outcome"],
        why=fields["why"],
        sender=fields["from"],
        receiver=fields["to"],
        amt=fields["amt"],
        parties=len(row.accounts),
        bulk=fields["bulk"],
        ms=fields["ms"],
        kept=fields["kept"],
        ambient=fields["ambient"],
        clusters=row.clusters,
    )


def transaction_steps(path: Path, tx: str) -> schemas.RecordedSteps | None:
    """The steps of a transaction for its waterfall chart; None if the recording has no event of it."""
    recording = Recording(path)
    transaction = _read_rows(path, recording).get(tx)
    if transaction is None:
        return None
    # Messages between nodes may be reported a little before the first event of the transaction itself.
    search_start = max(0, transaction.first_event - UNRELATED_EVENTS_MAX)

    def steps_of(id: str) -> list[dict[str, Any]]:
        events = recording.events_containing(id.encode(), after=search_start, quiet=UNRELATED_EVENTS_MAX)
        return list(islice((event for event in events if event.get("tx") == id), STEPS_MAX))

    reported = sorted(transactions.with_convoy(steps_of(tx), steps_of), key=lambda event: event["q"])
    steps = transactions.without_replays(reported)
    nodes_by_cluster = {
        cluster["id"]: cluster["nodes"] for cluster in recording.header["topology"]["clusters"]
    }
    clusters = [schemas.RecordedCluster(id, nodes_by_cluster[id]) for id in transaction.clusters]
    shared: dict[str, Any] = asdict(transaction_summary(transaction)) | {"clusters": clusters}
    return schemas.RecordedSteps(**shared, steps=steps)


def gzip_pieces(path: Path) -> Iterator[bytes]:
    """Yield a recording as pieces of one gzip file.

    The file has one JSON line for the header, for each event, and for each keyframe (a snapshot of the
    state from which playback can start).

    Raises:
        TraceError: it cannot be read. This is raised only before the first piece is yielded.
    """
    if path.is_file():
        with path.open("rb") as file:
            while piece := file.read(PIECE_BYTES):
                yield piece
        return
    compressed = io.BytesIO()
    with blocks.LineWriter(compressed, level=COMPRESSION_LEVEL) as writer:
        for line in _json_lines(path):
            writer.write(line)
            if compressed.tell() >= PIECE_BYTES:
                yield compressed.getvalue()
                compressed.seek(0)
                compressed.truncate()
    yield compressed.getvalue()


def state_before(recording: Recording, time_us: int) -> dict[str, Any]:
    try:
        return recording.state_at_time(time_us - 1)
    except TraceError:  # nothing is known before the recording begins
        return folding.begin(recording.header)


def export_pieces(path: Path, form: str, first: int | None, last: int | None) -> Iterator[bytes]:
    """Yield the section from ``first`` to ``last`` in the export format ``form``.

    The times are UTC microseconds. None means the start or the end of the recording.

    Raises:
        TraceError: it cannot be read, or the section has nothing to export. This is raised only before the
            first piece is yielded.
    """
    recording = Recording(path)
    start, end, _, _ = _cached_span(path, recording)
    first = start if first is None else max(start, first)
    state = state_before(recording, first)
    events = recording.between(first, end if last is None else last)
    piece = bytearray()
    for line in EXPORT_FORMATS[form].export(recording.header, state, events):
        piece += line.encode()
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def _json_lines(path: Path) -> Iterator[bytes]:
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
    copy = _store(Recording(path).header, _json_lines(path))
    return _named(copy, labels.read(path).name) if is_of_job(name) else copy


def upload(file: IO[bytes]) -> Path:
    """Check every line of an uploaded recording, then store it.

    Raises:
        FullError: there is no room for another saved recording.
        TraceError: the file does not follow trace schema v1; the message names the line and the field.
    """
    return _store(*_checked(file))


def _checked(file: IO[bytes]) -> tuple[dict[str, Any], Iterator[bytes]]:
    """The header, and all lines. Each line is checked as it is read."""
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
    """The start of an id. It has no underscore, so no upload can pass for the recording of a job."""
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


# --- the automatic recording ----------------------------------------------------------------------


QUEUE_BATCHES_MAX: Final = 400
"""Maximum number of batches that wait for the disk. The feed offers 20 a second; any excess is dropped."""

type Batch = tuple[bytes, int, dict[str, Any]] | dict[str, Any]
"""Either (encoded events, their count, the state after them), or a ``gap`` event in place of lost events."""


class AlwaysOn:
    """Records the events of the live feed. A separate thread writes them, so :meth:`offer` never waits."""

    def __init__(self, header: dict[str, Any]) -> None:
        self.run = str(header["run"])
        """The id of the recording, which is also the name of its folder."""
        self._header = header
        self._queue: queue.Queue[Batch | None] = queue.Queue(QUEUE_BATCHES_MAX)
        self._lost_range: tuple[int, int] | None = None
        """The first and last sequence number of the events that did not fit in the queue."""
        self._first_keyframe: dict[str, Any] | None = None
        self._thread = threading.Thread(target=self._write_loop, name="recording", daemon=True)

    @property
    def is_writing(self) -> bool:
        """Whether the recording is still being written. It stops after a disk error."""
        return self._thread.is_alive()

    def begin(self, state: dict[str, Any]) -> None:
        self._first_keyframe = state
        self._thread.start()

    def offer(self, events: list[dict[str, Any]], lines: bytes, state: dict[str, Any]) -> None:
        """Queue ``events`` for writing.

        ``lines`` holds the same events as JSON lines, and ``state`` is the displayed state after them.
        Events that do not fit in the queue are recorded as a gap once there is room again.
        """
        if not events:
            return
        try:
            if self._lost_range is not None:
                first, last = self._lost_range
                self._queue.put_nowait({"k": "gap", "ts": state["ts"], "from": first, "to": last, "q": last})
            self._queue.put_nowait((lines, len(events), state))
        except queue.Full:
            first_lost = events[0]["q"] if self._lost_range is None else self._lost_range[0]
            self._lost_range = (first_lost, events[-1]["q"])
        else:
            self._lost_range = None

    def _write_loop(self) -> None:
        try:
            trim_runs()
            recorder = Recorder(folder() / self.run, self._header)
            if self._first_keyframe is not None:
                recorder.resync(self._first_keyframe)  # writes a keyframe
                self._first_keyframe = None
            is_after_gap = False
            with contextlib.closing(recorder):
                while (batch := self._queue.get()) is not None:
                    if isinstance(batch, dict):  # a gap event
                        recorder.write([batch])
                        is_after_gap = True
                        continue
                    lines, event_count, state = batch
                    recorder.write_lines(lines, event_count, state)
                    if is_after_gap:
                        recorder.resync(state)
                        is_after_gap = False
        except OSError as error:
            _log.error("recording stopped, the site keeps running: %s", error)

    def close(self) -> None:
        if self._thread.is_alive():
            self._queue.put(None)
            self._thread.join()
