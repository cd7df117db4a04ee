"""A reader seeks in a long recording without reading everything before the target.

:mod:`consensus.trace.blocks` divides a recording into blocks that can be read independently, and indexes
them. Most tests here run on several storage formats, each written by one of the functions in ``WRITERS``.
A gzip *member* is an independently compressed part of a gzip file.

To *fold* events is to apply them, in order, to the state that the pages show.
A *keyframe* is a stored snapshot of that state.
In an event, ``k`` is the kind, ``ts`` the time and ``q`` the order number.
"""

import gzip
import json
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.trace import blocks, index_file
from consensus.trace.fold import begin, fold, fold_all
from consensus.trace.reader import Recording
from consensus.trace.recorder import Recorder, lines_of

TRACES = Path(__file__).parent.parent / "data" / "traces"
HEADER, *_SAMPLE_EVENTS = [json.loads(line) for line in (TRACES / "failover.ndjson").read_text().splitlines()]
_SAMPLE_DURATION_US = _SAMPLE_EVENTS[-1]["ts"] - _SAMPLE_EVENTS[0]["ts"] + 10
# The sample trace, repeated 30 times with rising order numbers and times.
EVENTS = [
    {
        **event,
        "q": event["q"] + repetition * len(_SAMPLE_EVENTS),
        "ts": event["ts"] + repetition * _SAMPLE_DURATION_US,
    }
    for repetition in range(30)
    for event in _SAMPLE_EVENTS
]
END_OF_TIME = 2**62
SPAN_LAST_Q = 3
"""The index of the last order number in the result of ``Recording.span()``."""
type Writer = Callable[[Path], Path]
"""Writes ``EVENTS`` as a recording in the given folder, and returns the path of the recording."""


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shrink the blocks, so that a few hundred kilobytes behave as a gibibyte does in production."""
    monkeypatch.setattr(blocks, "BLOCK_BYTES", 20_000)
    monkeypatch.setattr(blocks, "MEMBER_BYTES", 4_000)
    monkeypatch.setattr(blocks, "PIECE_BYTES", 3_000)
    monkeypatch.setattr(blocks, "COMPRESSED_PIECE_BYTES", 500)
    monkeypatch.setattr(blocks, "RARE_MAX", 5)


def ring(folder: Path, **options: int) -> Path:
    """A folder of segment files, as a ``Recorder`` writes it."""
    recorder = Recorder(
        folder / "ring", HEADER, **{"segment_bytes": 40_000, "keyframe_events": 100, **options}
    )
    for start in range(0, len(EVENTS), 40):
        recorder.write(EVENTS[start : start + 40])
    recorder.close()
    return folder / "ring"


def dropping_ring(folder: Path) -> Path:
    """A ring with such a low size limit that its oldest segments have been deleted."""
    return ring(folder, ring_bytes=20_000)


def saved(folder: Path) -> Path:
    """A gzip file with keyframes and a single gzip member, as earlier versions of the site saved a run."""
    recording = Recording(ring(folder))
    text = b"".join([json_line(HEADER), *recording.raw()])
    (folder / "saved.ndjson.gz").write_bytes(gzip.compress(text, 9))  # Python's default level varies
    return folder / "saved.ndjson.gz"


def plain(folder: Path) -> Path:
    """An uncompressed file without keyframes, as ``simulate --trace`` writes it."""
    (folder / "plain.ndjson").write_bytes(b"".join(map(json_line, [HEADER, *EVENTS])))
    return folder / "plain.ndjson"


def members(folder: Path) -> Path:
    """A gzip file with blank lines and several gzip members, some of which end in the middle of a line."""
    text = b"\n".join(map(json_line, [HEADER, *EVENTS]))
    cut_offsets = [0, 10_000, 10_001, 90_000, len(text)]
    gzip_members = [gzip.compress(text[start:end]) for start, end in pairwise(cut_offsets)]
    (folder / "members.ndjson.gz").write_bytes(b"".join(gzip_members))
    return folder / "members.ndjson.gz"


def packed(folder: Path) -> Path:
    """A gzip file as the site saves a run: a reader can start at any of its gzip members."""
    recording = Recording(ring(folder))
    with (folder / "packed.ndjson.gz").open("wb") as file:
        lines = [json_line(HEADER), *recording.raw()]
        lines_written = sum(1 for _ in blocks.write_gzip_members(lines, file))
        assert lines_written > len(EVENTS)
    return folder / "packed.ndjson.gz"


def json_line(value: dict[str, Any]) -> bytes:
    return json.dumps(value).encode() + b"\n"


WRITERS = [ring, dropping_ring, saved, plain, members, packed]


@pytest.fixture(scope="module")
def states() -> dict[int, Any]:
    """The state after each event, by the event's number."""
    state = begin(HEADER)
    states = {0: state}
    for event in EVENTS:
        states[event["q"]] = state = fold(state, event)
    return states


@pytest.fixture
def decoded_sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """A list that collects the size, in bytes, of every chunk that the reader decodes."""
    sizes: list[int] = []
    decode_lines = blocks._decode_lines

    def counting_decode_lines(chunk: bytes) -> Any:
        sizes.append(len(chunk))
        return decode_lines(chunk)

    monkeypatch.setattr(blocks, "_decode_lines", counting_decode_lines)
    return sizes


@pytest.mark.long
@pytest.mark.parametrize("write_recording", WRITERS)
def test_range_query_matches_filtering_all_events(tmp_path: Path, write_recording: Writer) -> None:
    recording = Recording(write_recording(tmp_path))
    events = list(recording.events())
    # Timestamps can go backwards, so the reader filters by the highest timestamp so far.
    timed_events, highest_ts = [], 0
    for event in events:
        highest_ts = max(highest_ts, event["ts"])
        timed_events.append((highest_ts, event))
    start_ts, end_ts = timed_events[0][0], timed_events[-1][0]
    middle_ts = start_ts + (end_ts - start_ts) // 2
    for from_ts in (0, start_ts + (end_ts - start_ts) // 3, middle_ts, end_ts):
        for to_ts in (middle_ts, end_ts):
            for after_q in (0, events[len(events) // 2]["q"], events[-1]["q"]):
                for kinds in (
                    None,
                    {"paxos.leader"},
                    {"tx.submit", "node.up"},
                    {event["k"] for event in events},
                ):
                    numbered_lines = recording.raw_between(from_ts, to_ts, kinds, after_q)
                    assert msgspec.json.decode(b"[%b]" % b",".join(raw for _, raw in numbered_lines)) == [
                        event
                        for ts, event in timed_events
                        if from_ts <= ts <= to_ts
                        and event["q"] > after_q
                        and (kinds is None or event["k"] in kinds)
                    ]


@pytest.mark.parametrize("write_recording", WRITERS)
def test_seek_in_any_direction_returns_the_folded_state(
    tmp_path: Path, write_recording: Writer, states: dict[int, Any]
) -> None:
    recording = Recording(write_recording(tmp_path))
    first_q = next(recording.events())["q"]
    last_q = EVENTS[-1]["q"]
    for q in (last_q, (first_q + last_q) // 2, first_q + 3, last_q - 60, (first_q + last_q) // 2 + 1):
        ts = states[q]["ts"]
        last_q_at_ts = max(q for q, state in states.items() if state["ts"] <= ts)
        assert recording.state_at_time(ts) == json.loads(json.dumps(states[last_q_at_ts]))


@pytest.mark.parametrize("write_recording", WRITERS)
def test_seek_reads_only_nearby_blocks(
    tmp_path: Path, write_recording: Writer, decoded_sizes: list[int]
) -> None:
    recording = Recording(write_recording(tmp_path))
    recording.state_at_time(END_OF_TIME)  # in a single file, the first seek builds the index
    late_q = EVENTS[-200]["q"]
    decoded_sizes.clear()
    page = list(recording.raw_between(0, END_OF_TIME, None, late_q))[:50]
    recording.state_at_time(EVENTS[-200]["ts"])
    assert page[0][0] == late_q + 1
    assert 0 < sum(decoded_sizes) < 160_000, "the whole recording has over 400,000 bytes"


@pytest.mark.parametrize("write_recording", [ring, saved, plain, members])
def test_recording_ends_at_its_highest_timestamp(
    tmp_path: Path, write_recording: Writer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If a clock was briefly ahead, the highest timestamp is not that of the last event."""
    future_ts = EVENTS[100]["ts"] + 10**9
    monkeypatch.setitem(EVENTS[100], "ts", future_ts)
    monkeypatch.setattr(blocks, "TAIL_CHUNKS", 15)
    _, end_ts, _, last_q = Recording(write_recording(tmp_path)).span()
    assert (end_ts, last_q) == (future_ts, EVENTS[-1]["q"])


@pytest.mark.parametrize("write_recording", WRITERS)
def test_second_query_for_rare_events_reads_little(
    tmp_path: Path, write_recording: Writer, decoded_sizes: list[int]
) -> None:
    recording = Recording(write_recording(tmp_path))
    kinds = {"node.fail", "timer.fire", "map.epoch"}
    first_result = list(recording.raw_between(0, END_OF_TIME, kinds))
    decoded_sizes.clear()
    assert list(recording.raw_between(0, END_OF_TIME, kinds)) == first_result
    assert sum(decoded_sizes) < 60_000


def test_events_are_found_while_the_recording_grows(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "r", HEADER, segment_bytes=40_000, keyframe_events=100)
    state = begin(HEADER)
    kinds = {"tx.submit", "paxos.leader"}
    for start in range(0, len(EVENTS), 100):
        batch = EVENTS[start : start + 100]
        state = fold_all(state, batch)
        recorder.write_lines(lines_of(batch), len(batch), state)
        recording = Recording(tmp_path / "r")
        assert [q for q, _ in recording.raw_between(0, END_OF_TIME, None, batch[0]["q"])] == [
            event["q"] for event in batch[1:]
        ]
        expected_qs = [event["q"] for event in EVENTS[: start + 100] if event["k"] in kinds]
        assert [q for q, _ in recording.raw_between(0, END_OF_TIME, kinds)] == expected_qs
        assert recording.state_at_time(state["ts"]) == state
        assert recording.span()[SPAN_LAST_Q] == batch[-1]["q"]
    recorder.close()


def test_segment_deleted_after_opening_is_skipped(tmp_path: Path) -> None:
    recording = Recording(ring(tmp_path))
    oldest_segment = min((tmp_path / "ring").iterdir())
    all_events = list(Recording(tmp_path / "ring").events())
    oldest_segment.unlink()
    remaining_events = list(recording.events())
    assert remaining_events == all_events[-len(remaining_events) :]
    assert 0 < len(remaining_events) < len(all_events)


def test_overwritten_recording_gets_a_new_index(tmp_path: Path) -> None:
    path = plain(tmp_path)
    assert Recording(path).span()[SPAN_LAST_Q] == EVENTS[-1]["q"]
    path.write_bytes(b"".join(map(json_line, [HEADER, *EVENTS[:10]])))
    assert Recording(path).span()[SPAN_LAST_Q] == EVENTS[9]["q"]
    assert len(list(Recording(path).between(0, END_OF_TIME))) == 10


def clear_caches() -> None:
    """Empty the in-memory caches, as if a new process had started."""
    for cache in (blocks._first_keyframe, blocks._segment_digest, blocks._load_or_build_blocks):
        cache.cache_clear()


def query_rare_events_and_middle_state(path: Path) -> tuple[list[Any], Any]:
    """Return the rare events of the whole recording, and the state at its middle."""
    recording = Recording(path)
    kinds = {"node.fail", "timer.fire", "map.epoch"}
    middle_ts = EVENTS[len(EVENTS) // 2]["ts"]
    return list(recording.raw_between(0, END_OF_TIME, kinds)), recording.state_at_time(middle_ts)


@pytest.mark.parametrize("write_recording", [ring, packed])
def test_new_process_uses_the_stored_index(
    tmp_path: Path, write_recording: Writer, decoded_sizes: list[int]
) -> None:
    path = write_recording(tmp_path)
    first_result = query_rare_events_and_middle_state(path)
    clear_caches()
    decoded_sizes.clear()
    assert query_rare_events_and_middle_state(path) == first_result
    assert 0 < sum(decoded_sizes) < 130_000, f"{sum(decoded_sizes)} bytes of over 400,000"


@pytest.mark.parametrize("write_recording", [ring, packed])
def test_damaged_index_is_rebuilt(tmp_path: Path, write_recording: Writer) -> None:
    path = write_recording(tmp_path)
    first_result = query_rare_events_and_middle_state(path)
    index_files = sorted(path.glob("*.index") if path.is_dir() else [path.with_name(path.name + ".index")])
    intact_indexes = [file.read_bytes() for file in index_files]
    for damaged_index in (
        b"",
        b"\x00",
        intact_indexes[0][:-9],
        intact_indexes[0].replace(b"ts", b"tz"),
    ):
        for file in index_files:
            file.write_bytes(damaged_index)
        clear_caches()
        assert query_rare_events_and_middle_state(path) == first_result
    clear_caches()
    assert [file.read_bytes() for file in index_files] == intact_indexes


def test_index_of_another_version_is_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, stamp = tmp_path / "recording", (0, 1)
    file.touch()
    index_file.save(file, stamp, "index")
    assert index_file.load(file, stamp, str) == "index"
    monkeypatch.setattr(index_file, "VERSION", index_file.VERSION + 1)
    assert index_file.load(file, stamp, str) is None


@pytest.mark.parametrize("write_recording", WRITERS)
def test_recording_is_readable_when_the_disk_is_full(
    tmp_path: Path, write_recording: Writer, monkeypatch: pytest.MonkeyPatch
) -> None:
    def raise_disk_full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    path = write_recording(tmp_path)
    for file in tmp_path.rglob("*.index"):
        file.unlink()
    # The dropping ring is not queried: it may have deleted the events in the middle.
    first_result = query_rare_events_and_middle_state(path) if write_recording is not dropping_ring else None
    for file in tmp_path.rglob("*.index"):
        file.unlink()
    clear_caches()
    monkeypatch.setattr(Path, "write_bytes", raise_disk_full)
    if first_result is not None:
        assert query_rare_events_and_middle_state(path) == first_result
    assert not list(tmp_path.rglob("*.index"))
    assert not list(tmp_path.rglob("*.part"))


def test_ring_deletes_the_index_along_with_its_segment(tmp_path: Path) -> None:
    folder = dropping_ring(tmp_path)
    segments = {file.name for file in folder.glob("*.ndjson.gz")}
    assert {file.name.removesuffix(".index") for file in folder.glob("*.index")} <= segments
