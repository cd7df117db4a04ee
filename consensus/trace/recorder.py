"""Records a run's trace events in a folder.

The folder is a *ring* of *segments*: gzipped files with one JSON value per line. When the ring reaches its
size limit, the oldest segments are deleted.

Every segment starts with the recording's header and a keyframe. A segment can therefore be read without the
ones before it. Computing the state from events is called *folding* (:mod:`consensus.trace.fold`).

The methods block on disk I/O. The Django site calls them from a thread, one call at a time.
"""

import os
from collections.abc import Iterable
from contextlib import ExitStack
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.trace import blocks, index_file
from consensus.trace import fold as folding
from consensus.trace.copy_on_write import State
from consensus.trace.events import Numbering, TraceEvent

SEGMENT_SUFFIX: Final = ".ndjson.gz"
SEGMENT_BYTES: Final = 4 << 20
RING_BYTES: Final = 160 << 20
"""The default limit on the compressed size of a recording. Beyond it, the oldest events are deleted.

It is enough for a lecture: with a page open, the default bank records up to 1.4 MiB a minute.
"""
KEYFRAME_EVENTS: Final = 5_000
"""Number of events between two keyframes. A reader replays at most this many events after a seek."""

_encode_lines: Final = msgspec.json.Encoder().encode_lines


def lines_of(events: list[TraceEvent]) -> bytes:
    """The events as they are written to a recording: one line of JSON each."""
    return _encode_lines(events)


def write_recording(path: Path, header: dict[str, Any], events: list[TraceEvent], left_out: int = 0) -> None:
    """Number the events of a finished run, and write them to a file.

    If the caller has dropped ``left_out`` further events, a caption at the end says so.
    """
    if left_out:
        text = f"{left_out:,} further events are left out"
        events = [*events, {"k": "mark", "ts": events[-1]["ts"], "text": text}]
    with path.open("wb") as file, blocks.LineWriter(file) as writer:
        for line in chain([header], map(Numbering().number, events)):
            writer.write(lines_of([line]))


def _segment_name(number: int) -> str:
    return f"{number:06d}{SEGMENT_SUFFIX}"


class Recorder:
    """Records one live, replayed or simulated run.

    Args:
        folder: created if it does not exist; must not contain another recording.
        header: the result of :func:`consensus.trace.events.header`.
        segment_bytes: uncompressed size after which a new segment starts.
        ring_bytes: maximum compressed size of all segments. The newest segment is never dropped.

    Raises:
        FileExistsError: the folder contains a recording already.
        OSError: the folder cannot be written.
    """

    def __init__(
        self,
        folder: Path,
        header: dict[str, Any],
        *,
        segment_bytes: int = SEGMENT_BYTES,
        ring_bytes: int = RING_BYTES,
        keyframe_events: int = KEYFRAME_EVENTS,
    ) -> None:
        assert segment_bytes > 0 and ring_bytes > 0 and keyframe_events > 0
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.glob(f"*{SEGMENT_SUFFIX}")):
            raise FileExistsError(f"{folder} contains a recording already; choose an empty folder")
        self.folder = folder
        self._state = folding.begin(header)
        self._unfolded_events: list[TraceEvent] = []
        self._header = dict(header)
        self._segment_bytes = segment_bytes
        self._ring_bytes = ring_bytes
        self._keyframe_events = keyframe_events
        self._segment_number = 0
        self._events_since_keyframe = 0
        self._bytes_in_segment = 0
        self._open_files = ExitStack()
        self._file: blocks.LineWriter | None = None
        self._open_segment()

    def write(self, events: Iterable[TraceEvent]) -> None:
        """Append events in order, and flush them for readers. Each event must have its order number ``q``."""
        for event in events:
            assert "q" in event, "events are numbered before they are recorded"
            self._write_line(event)
            self._events_since_keyframe += 1
            self._unfolded_events.append(event)
            self._start_segment_or_keyframe_if_due()
        self._flush()

    def write_lines(self, lines: bytes, count: int, state: State) -> None:
        """Append ``count`` events that the caller has already encoded with :func:`lines_of`.

        ``state`` is the state after these events.
        """
        self._append(lines)
        self._events_since_keyframe += count
        self._state, self._unfolded_events = state, []
        self._start_segment_or_keyframe_if_due()
        self._flush()

    def _start_segment_or_keyframe_if_due(self) -> None:
        """Start a new segment if this one is full. Otherwise, write a keyframe if one is due."""
        if self._bytes_in_segment >= self._segment_bytes:
            self.close()
            # Compute the finished segment's digest (a stored summary) now. With the digest, a reader can find
            # events of rare kinds without reading the segment.
            blocks.digest_of(blocks.Block(self.folder / _segment_name(self._segment_number)))
            self._open_segment()
        elif self._events_since_keyframe >= self._keyframe_events:
            self._write_keyframe()

    @property
    def state(self) -> State:
        """The state after all written events.

        It is computed only on demand, because folding many events together needs fewer copies of the state.
        """
        if self._unfolded_events:
            self._state = folding.fold_all(self._state, self._unfolded_events)
            self._unfolded_events = []
        return self._state

    def resync(self, state: State) -> None:
        """Write ``state`` as a keyframe.

        Call this when events were skipped, to correct the recorded state.
        """
        self._unfolded_events = []
        self._state = state
        self._write_keyframe()

    def close(self) -> None:
        """Finish the last segment. Further writes are an error; a second call does nothing."""
        self._open_files.close()
        self._file = None

    def _write_line(self, value: Any) -> None:
        self._append(lines_of([value]))

    def _flush(self) -> None:
        if self._file is not None:
            self._file.flush()

    def _append(self, data: bytes) -> None:
        assert self._file is not None, "the recorder is closed"
        self._file.write(data)
        self._bytes_in_segment += len(data)

    def _write_keyframe(self) -> None:
        state = self.state
        self._write_line({"q": state["q"], "ts": state["ts"], "state": state})
        self._flush()
        self._events_since_keyframe = 0

    def _open_segment(self) -> None:
        self._segment_number += 1
        path = self.folder / _segment_name(self._segment_number)
        raw_file = self._open_files.enter_context(path.open("xb"))
        self._file = self._open_files.enter_context(
            blocks.LineWriter(raw_file, level=3, member_bytes=self._segment_bytes)
        )
        self._bytes_in_segment = 0
        self._header["truncated"] = self._drop_oldest_segments()
        described = ("id", "nodes", "first", "last", "names", "inherited")  # the clusters come and go
        clusters = [{key: c[key] for key in described if key in c} for c in self.state["clusters"].values()]
        self._write_line(self._header | {"topology": {"clusters": clusters}})
        self._write_keyframe()

    def _drop_oldest_segments(self) -> bool:
        """Drop the oldest segments until the rest fit the limit.

        Returns whether the recording has lost its first segment, now or earlier.
        """
        segments = self._segments()
        sizes = [os.path.getsize(path) for path in segments]
        total_bytes = sum(sizes)
        for path, size in zip(segments[:-1], sizes[:-1], strict=True):
            if total_bytes <= self._ring_bytes:
                break
            path.unlink()
            index_file.forget(path)
            total_bytes -= size
        return self._segments()[0].name != _segment_name(1)

    def _segments(self) -> list[Path]:
        return sorted(self.folder.glob("[0-9]" * 6 + SEGMENT_SUFFIX))
