"""A ``Recording`` reads back what a ``Recorder`` wrote, even from unfinished or damaged files.

The recorder writes a *ring*: a folder of segment files, of which it deletes the oldest to limit the size.
To *fold* events is to apply them, in order, to the state that the pages show.
A *keyframe* is a stored snapshot of that state.
``q`` is an event's order number.
"""

import gzip
import json
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from consensus.trace.events import TraceError, header
from consensus.trace.fold import begin, fold_all
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX, Recorder, lines_of

TRACES = Path(__file__).parent.parent / "data" / "traces"


def load_trace(name: str) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """The header and the events of a sample trace."""
    lines = [json.loads(line) for line in (TRACES / f"{name}.ndjson").read_text().splitlines()]
    return lines[0], lines[1:]


def assert_each_seek_gives_the_fold(recording, header, events):
    for at in {header["t0"], *(event["ts"] for event in events)}:
        so_far = takewhile(lambda event: event["ts"] <= at, events)  # noqa: B023
        assert recording.state_at_time(at) == fold_all(begin(header), so_far)


def test_events_are_read_back_as_written(tmp_path: Path) -> None:
    trace_header, events = load_trace("failover")
    recorder = Recorder(tmp_path / "r", trace_header, keyframe_events=7)
    recorder.write(events[:20])
    recorder.write(events[20:])
    recorder.close()
    recording = Recording(tmp_path / "r")
    assert recording.header == trace_header
    assert list(recording.events()) == events


def test_seek_returns_the_fold_of_the_events_so_far(tmp_path: Path) -> None:
    trace_header, events = load_trace("failover")
    recorder = Recorder(tmp_path / "r", trace_header, keyframe_events=7, segment_bytes=2_000)
    recorder.write(events)
    recorder.close()
    recording = Recording(tmp_path / "r")
    assert_each_seek_gives_the_fold(recording, trace_header, events)


@pytest.mark.parametrize("batch_size", [1, 5, 13])
def test_recorder_accepts_states_that_the_caller_has_already_folded(tmp_path: Path, batch_size: int) -> None:
    trace_header, events = load_trace("faults")
    recorder = Recorder(tmp_path / "r", trace_header, keyframe_events=7, segment_bytes=2_000)
    state = begin(trace_header)
    for start in range(0, len(events), batch_size):
        batch = events[start : start + batch_size]
        state = fold_all(state, batch)
        recorder.write_lines(lines_of(batch), len(batch), state)
    recorder.close()
    recording = Recording(tmp_path / "r")
    assert list(recording.events()) == events
    assert_each_seek_gives_the_fold(recording, trace_header, events)


def test_a_recording_is_readable_before_its_first_event(tmp_path: Path) -> None:
    trace_header, events = load_trace("faults")
    recorder = Recorder(tmp_path / "r", trace_header)
    assert Recording(tmp_path / "r").header == trace_header
    state = fold_all(begin(trace_header), events[:5])
    recorder.resync(state)
    assert Recording(tmp_path / "r").state_at_time(state["ts"]) == state
    recorder.close()


def test_events_are_readable_while_the_recorder_is_open(tmp_path: Path) -> None:
    trace_header, events = load_trace("faults")
    recorder = Recorder(tmp_path / "r", trace_header)
    recorder.write(events[:5])
    assert list(Recording(tmp_path / "r").events()) == events[:5]
    recorder.close()


@pytest.mark.long
def test_full_ring_drops_the_oldest_events_and_is_marked_truncated(tmp_path: Path) -> None:
    trace_header, events = load_trace("traffic")
    recorder = Recorder(tmp_path / "r", trace_header, segment_bytes=60_000, ring_bytes=30_000)
    recorder.write(events)
    recorder.close()
    recording = Recording(tmp_path / "r")
    surviving_events = list(recording.events())
    assert recording.header["truncated"] is True
    assert 0 < len(surviving_events) < len(events)
    assert surviving_events == events[-len(surviving_events) :]
    assert recording.state_at_time(recorder.state["ts"]) == recorder.state
    with pytest.raises(TraceError, match="before the start"):
        recording.state_at_time(events[0]["ts"])
    # The limit is applied when a segment is opened, so the newest segment may grow beyond it.
    *older_segments, _ = sorted((tmp_path / "r").glob(f"*{SEGMENT_SUFFIX}"))
    assert 0 < sum(path.stat().st_size for path in older_segments) <= 30_000


def test_cut_off_segment_is_read_up_to_the_cut(tmp_path: Path) -> None:
    trace_header, events = load_trace("failover")
    recorder = Recorder(tmp_path / "r", trace_header)
    recorder.write(events)
    recorder.close()
    (segment,) = (tmp_path / "r").iterdir()
    segment.write_bytes(segment.read_bytes()[:-200])
    surviving_events = list(Recording(tmp_path / "r").events())
    assert surviving_events == events[: len(surviving_events)]
    assert len(surviving_events) < len(events)


def test_single_uncompressed_file_is_a_recording_too() -> None:
    trace_header, events = load_trace("faults")
    recording = Recording(TRACES / "faults.ndjson")
    assert recording.header == trace_header
    assert list(recording.events()) == events


def test_invalid_recordings_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(TraceError, match="no recording"):
        Recording(tmp_path)
    (tmp_path / "a.ndjson.gz").write_bytes(gzip.compress(b'{"v":99}\n'))
    with pytest.raises(TraceError, match="newer release"):
        Recording(tmp_path / "a.ndjson.gz")
    (tmp_path / "b.ndjson").write_text("not json\n")
    with pytest.raises(TraceError, match="JSON"):
        Recording(tmp_path / "b.ndjson")


def test_recorder_does_not_overwrite_an_existing_recording(tmp_path: Path) -> None:
    trace_header = header(run="r", source="sim", t0=0, topology={"clusters": []})
    Recorder(tmp_path / "r", trace_header).close()
    with pytest.raises(FileExistsError, match="empty folder"):
        Recorder(tmp_path / "r", trace_header)
