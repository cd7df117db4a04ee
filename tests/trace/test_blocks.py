"""A reader finds a moment of a long recording without reading what stands before it."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.trace import blocks
from consensus.trace.fold import begin, fold, fold_all
from consensus.trace.reader import Recording
from consensus.trace.recorder import Recorder, lines_of

TRACES = Path(__file__).parent.parent / "data" / "traces"
HEAD, *_EVENTS = [json.loads(line) for line in (TRACES / "failover.ndjson").read_text().splitlines()]
_SPAN_US = _EVENTS[-1]["ts"] - _EVENTS[0]["ts"] + 10
EVENTS = [
    {**event, "q": event["q"] + times * len(_EVENTS), "ts": event["ts"] + times * _SPAN_US}
    for times in range(30)
    for event in _EVENTS
]
Make = Callable[[Path], Path]


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a file of some hundred kilobytes does at these sizes, one of a gibibyte does at its own."""
    monkeypatch.setattr(blocks, "BLOCK_BYTES", 20_000)
    monkeypatch.setattr(blocks, "MEMBER_BYTES", 4_000)
    monkeypatch.setattr(blocks, "PIECE_BYTES", 3_000)
    monkeypatch.setattr(blocks, "COMPRESSED_PIECE_BYTES", 500)
    monkeypatch.setattr(blocks, "RARE_MAX", 5)


def ring(folder: Path, **options: int) -> Path:
    recorder = Recorder(folder / "ring", HEAD, **{"segment_bytes": 40_000, "keyframe_events": 100, **options})
    for first in range(0, len(EVENTS), 40):
        recorder.write(EVENTS[first : first + 40])
    recorder.close()
    return folder / "ring"


def dropping_ring(folder: Path) -> Path:
    return ring(folder, ring_bytes=20_000)


def saved(folder: Path) -> Path:
    """As the site saves a run: keyframes are in it."""
    recording = Recording(ring(folder))
    (folder / "saved.ndjson.gz").write_bytes(gzip.compress(b"".join([line(HEAD), *recording.raw()])))
    return folder / "saved.ndjson.gz"


def plain(folder: Path) -> Path:
    """As `simulate --trace` writes one: no keyframes."""
    (folder / "plain.ndjson").write_bytes(b"".join(map(line, [HEAD, *EVENTS])))
    return folder / "plain.ndjson"


def members(folder: Path) -> Path:
    """A gzip file of several members, some of which end within a line, and blank lines."""
    text = b"\n".join(map(line, [HEAD, *EVENTS]))
    cuts = [0, 10_000, 10_001, 90_000, len(text)]
    packed = [gzip.compress(text[a:b]) for a, b in pairwise(cuts)]
    (folder / "members.ndjson.gz").write_bytes(b"".join(packed))
    return folder / "members.ndjson.gz"


def packed(folder: Path) -> Path:
    """As the site saves a run now: a reader can begin at each member."""
    recording = Recording(ring(folder))
    with (folder / "packed.ndjson.gz").open("wb") as file:
        assert sum(1 for _ in blocks.write_gzip_members([line(HEAD), *recording.raw()], file)) > len(EVENTS)
    return folder / "packed.ndjson.gz"


def line(value: dict[str, Any]) -> bytes:
    return json.dumps(value).encode() + b"\n"


FORMS = [ring, dropping_ring, saved, plain, members, packed]


@pytest.fixture(scope="module")
def states() -> dict[int, Any]:
    """The state after each event, by the event's number."""
    state = begin(HEAD)
    states = {0: state}
    for event in EVENTS:
        states[event["q"]] = state = fold(state, event)
    return states


@pytest.fixture
def skimmed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Bytes of lines that were looked at."""
    sizes: list[int] = []
    skim = blocks._decode_lines

    def counted(bunch: bytes) -> Any:
        sizes.append(len(bunch))
        return skim(bunch)

    monkeypatch.setattr(blocks, "_decode_lines", counted)
    return sizes


@pytest.mark.long
@pytest.mark.parametrize("make", FORMS)
def test_a_page_of_events_is_what_a_reader_of_everything_finds(tmp_path: Path, make: Make) -> None:
    recording = Recording(make(tmp_path))
    events = list(recording.events())
    timed, now = [], 0
    for event in events:
        now = max(now, event["ts"])
        timed.append((now, event))
    start, end = timed[0][0], timed[-1][0]
    moments = [0, start + (end - start) // 3, start + (end - start) // 2, end]
    for first in moments:
        for last in (moments[2], end):
            for after in (0, events[len(events) // 2]["q"], events[-1]["q"]):
                for kinds in (
                    None,
                    {"paxos.leader"},
                    {"tx.submit", "node.up"},
                    {event["k"] for event in events},
                ):
                    found = recording.raw_between(first, last, kinds, after)
                    assert msgspec.json.decode(b"[%b]" % b",".join(raw for _, raw in found)) == [
                        event
                        for at, event in timed
                        if first <= at <= last
                        and event["q"] > after
                        and (kinds is None or event["k"] in kinds)
                    ]


@pytest.mark.parametrize("make", FORMS)
def test_a_seek_gives_the_fold_wherever_it_goes(tmp_path: Path, make: Make, states: dict[int, Any]) -> None:
    recording = Recording(make(tmp_path))
    first = next(recording.events())["q"]
    last = EVENTS[-1]["q"]
    for q in (last, (first + last) // 2, first + 3, last - 60, (first + last) // 2 + 1):
        assert recording.state_at(q) == json.loads(json.dumps(states[q]))
        at = states[q]["ts"]
        latest = max(q for q, state in states.items() if state["ts"] <= at)
        assert recording.state_at_time(at) == json.loads(json.dumps(states[latest]))


@pytest.mark.parametrize("make", FORMS)
def test_a_seek_reads_the_blocks_around_it_only(tmp_path: Path, make: Make, skimmed: list[int]) -> None:
    recording = Recording(make(tmp_path))
    recording.state_at(EVENTS[-1]["q"])  # of a single file, the first seek makes the index
    near = EVENTS[-200]["q"]
    skimmed.clear()
    page = list(recording.raw_between(0, 2**62, None, near))[:50]
    recording.state_at(near)
    assert page[0][0] == near + 1
    assert 0 < sum(skimmed) < 160_000, "of 400,000 and more"


@pytest.mark.parametrize("make", [ring, saved, plain, members])
def test_the_end_is_the_latest_time_of_all(
    tmp_path: Path, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A clock that was ahead for a while makes an earlier event the latest."""
    ahead = EVENTS[100]["ts"] + 10**9
    monkeypatch.setitem(EVENTS[100], "ts", ahead)
    monkeypatch.setattr(blocks, "TAIL_CHUNKS", 15)
    assert Recording(make(tmp_path)).span()[1::2] == (ahead, EVENTS[-1]["q"])


@pytest.mark.parametrize("make", FORMS)
def test_rare_events_are_found_without_reading_it_all_again(
    tmp_path: Path, make: Make, skimmed: list[int]
) -> None:
    recording = Recording(make(tmp_path))
    kinds = {"node.fail", "timer.fire", "map.epoch"}
    first = list(recording.raw_between(0, 2**62, kinds))
    skimmed.clear()
    assert list(recording.raw_between(0, 2**62, kinds)) == first
    assert sum(skimmed) < 60_000


def test_what_is_written_while_it_is_read_is_found(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "r", HEAD, segment_bytes=40_000, keyframe_events=100)
    state = begin(HEAD)
    kinds = {"tx.submit", "paxos.leader"}
    for first in range(0, len(EVENTS), 100):
        some = EVENTS[first : first + 100]
        state = fold_all(state, some)
        recorder.write_lines(lines_of(some), len(some), state)
        recording = Recording(tmp_path / "r")
        assert [q for q, _ in recording.raw_between(0, 2**62, None, some[0]["q"])] == [
            e["q"] for e in some[1:]
        ]
        wanted = [event["q"] for event in EVENTS[: first + 100] if event["k"] in kinds]
        assert [q for q, _ in recording.raw_between(0, 2**62, kinds)] == wanted
        assert recording.state_at(some[-1]["q"]) == state
        assert recording.span()[3] == some[-1]["q"]
    recorder.close()


def test_a_segment_that_the_ring_drops_while_it_is_read_is_passed_over(tmp_path: Path) -> None:
    recording = Recording(ring(tmp_path))
    oldest = min((tmp_path / "ring").iterdir())
    rest = list(Recording(tmp_path / "ring").events())
    oldest.unlink()
    found = list(recording.events())
    assert found == rest[-len(found) :]
    assert 0 < len(found) < len(rest)


def test_another_recording_under_the_same_name_has_its_own_index(tmp_path: Path) -> None:
    path = plain(tmp_path)
    assert Recording(path).span()[3] == EVENTS[-1]["q"]
    path.write_bytes(b"".join(map(line, [HEAD, *EVENTS[:10]])))
    assert Recording(path).span()[3] == EVENTS[9]["q"]
    assert len(list(Recording(path).between(0, 2**62))) == 10


def forget() -> None:
    """As a new process begins."""
    for cache in (blocks._first_keyframe, blocks._segment_digest, blocks._load_or_build_blocks):
        cache.cache_clear()


def _asked(path: Path) -> tuple[list[Any], Any]:
    """Marks of all of it, and a seek into its middle."""
    recording = Recording(path)
    kinds = {"node.fail", "timer.fire", "map.epoch"}
    return list(recording.raw_between(0, 2**62, kinds)), recording.state_at(EVENTS[len(EVENTS) // 2]["q"])


@pytest.mark.parametrize("make", [ring, packed])
def test_the_next_process_finds_marks_and_moments_without_reading_it_all(
    tmp_path: Path, make: Make, skimmed: list[int]
) -> None:
    path = make(tmp_path)
    first = _asked(path)
    forget()
    skimmed.clear()
    assert _asked(path) == first
    assert 0 < sum(skimmed) < 130_000, f"{sum(skimmed)} of 400,000 and more"


@pytest.mark.parametrize("make", [ring, packed])
def test_an_index_that_is_damaged_or_of_another_file_is_made_anew(tmp_path: Path, make: Make) -> None:
    path = make(tmp_path)
    first = _asked(path)
    kept = sorted(path.glob("*.index") if path.is_dir() else [path.with_name(path.name + ".index")])
    whole = [file.read_bytes() for file in kept]
    for damage in (
        b"",
        b"\x00",
        whole[0][:-9],
        whole[0].replace(b"ts", b"tz"),
        bytes([0x94, 9]) + whole[0][2:],
    ):
        for file in kept:
            file.write_bytes(damage)
        forget()
        assert _asked(path) == first
    forget()
    assert [file.read_bytes() for file in kept] == whole


@pytest.mark.parametrize("make", FORMS)
def test_a_full_disk_keeps_nobody_from_reading(
    tmp_path: Path, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: Any) -> None:
        raise OSError(28, "No space left on device")

    path = make(tmp_path)
    for file in tmp_path.rglob("*.index"):
        file.unlink()
    first = _asked(path) if make is not dropping_ring else None
    for file in tmp_path.rglob("*.index"):
        file.unlink()
    forget()
    monkeypatch.setattr(Path, "write_bytes", full)
    if first is not None:
        assert _asked(path) == first
    assert not list(tmp_path.rglob("*.index"))
    assert not list(tmp_path.rglob("*.part"))


def test_a_ring_drops_the_index_with_its_segment(tmp_path: Path) -> None:
    folder = dropping_ring(tmp_path)
    segments = {file.name for file in folder.glob("*.ndjson.gz")}
    assert {file.name.removesuffix(".index") for file in folder.glob("*.index")} <= segments
