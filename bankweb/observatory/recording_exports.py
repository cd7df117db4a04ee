"""Streams a recording for a download, as it is or in another format. The functions block on file I/O."""

import io
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from bankweb.observatory.recording_summaries import span_of
from bankweb.observatory.recordings import json_lines
from consensus.trace import blocks
from consensus.trace import fold as folding
from consensus.trace.events import TraceError
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.reader import Recording

PIECE_BYTES: Final = 1 << 18
COMPRESSION_LEVEL: Final = 4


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
        for line in json_lines(path):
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
    start, end, _, _ = span_of(path, recording)
    first = start if first is None else max(start, first)
    state = state_before(recording, first)
    events = recording.between(first, end if last is None else last)
    piece = bytearray()
    for line in EXPORT_FORMATS[form].export(recording.whole_header(), state, events):
        piece += line.encode()
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)
