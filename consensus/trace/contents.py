"""A short summary of a recording, and the time of its first notable event."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from itertools import islice
from typing import Any, Final

import msgspec

from consensus.trace.events import JUDGED, TraceEvent
from consensus.trace.reader import Recording

FAULTS: Final = frozenset(("node.down", "node.fail", "node.pause", "link.cut"))
NOTABLE: Final = FAULTS | {"paxos.leader", "experiment", "bench.phase", "mig.done"}
"""The kinds that the summary examines. They are rare, so the index finds them without a full scan."""
NOTABLE_MAX: Final = 20_000
FIRST_EVENTS: Final = 5_000
"""The number of initial events in which to look for each node's first status report."""
LEAD_IN_US: Final = 1_000_000
"""Playback starts this long before the first notable event, so that the viewer sees the earlier state."""
TITLES_MAX: Final = 2
LATEST_US: Final = 2**63 - 1


class Contents(msgspec.Struct, frozen=True):
    """A summary of a recording.

    Attributes:
        opens: where playback should start, in UTC microseconds. That is after all nodes have reported, just
            before the first notable event. In a truncated recording, it may precede the first event.
            For a graded test set, playback starts where the student's program first lost a point.
        titles: the titles of the first :data:`TITLES_MAX` experiments, or the name of a graded test set.
        faults, elections: the numbers of faults and elections.
        seed: the seed of a simulated run; None for others.
    """

    opens: int
    titles: list[str] = []
    faults: int = 0
    elections: int = 0
    seed: int | None = None

    @property
    def name(self) -> str:
        """A descriptive name; pages show it with the time."""
        parts = [*self.titles]
        if self.seed is not None:
            parts.append(f"Simulated run, seed {self.seed}")
        if self.faults:
            parts.append(_count_text(self.faults, "fault"))
        if self.elections and not self.titles:
            parts.append(_count_text(self.elections, "election"))
        text = ", ".join(parts) or "Transfers without a fault"
        return text[0].upper() + text[1:]


def _count_text(count: int, word: str) -> str:
    return f"{count:,} {word}{'' if count == 1 else 's'}"


def contents_of(recording: Recording) -> Contents:
    """Summarize a recording.

    Raises:
        TraceError: the recording cannot be read.
    """
    start = recording.header["t0"]
    all_reported_ts = _all_reported_at(recording, start)
    titles: dict[str, None] = {}  # an ordered set
    counts: Counter[str] = Counter()
    first_notable_ts = None
    for event in islice(recording.between(start, LATEST_US, NOTABLE), NOTABLE_MAX):
        category = _category(event)
        if not category:
            continue
        if event["k"] == "experiment":
            titles[event["title"]] = None
        if event["ts"] > all_reported_ts:
            counts[category] += 1
            if first_notable_ts is None:
                first_notable_ts = event["ts"]
    opens = (
        all_reported_ts if first_notable_ts is None else max(all_reported_ts, first_notable_ts - LEAD_IN_US)
    )
    if recording.header["src"] == JUDGED:
        titles = {recording.header["run"]: None}
        first_mark = next(recording.between(start, LATEST_US, frozenset(("mark",))), None)
        if first_mark is not None:
            opens = first_mark["ts"]
    is_simulated = recording.header["src"] == "sim"
    seed = recording.header["seed"] if is_simulated else None
    return Contents(opens, list(titles)[:TITLES_MAX], counts["fault"], counts["election"], seed)


def _category(event: Mapping[str, Any]) -> str:
    """The category in which an event is counted; "" if another event reports the same occurrence."""
    kind = event["k"]
    if kind in FAULTS:
        return "fault"
    if kind == "paxos.leader":
        return "election" if event["leader"] == event["n"] else ""
    if kind == "experiment":
        return "experiment" if event["phase"] == "begin" else ""
    return "other"


def _all_reported_at(recording: Recording, start: int) -> int:
    """The time by which every node has reported its state; ``start`` if some node never reports."""
    missing = {node for cluster in recording.header["topology"]["clusters"] for node in cluster["nodes"]}
    if recording.header["truncated"]:
        return start  # a truncated recording starts with a keyframe
    for event in islice(recording.events(), FIRST_EVENTS):
        missing -= _nodes_in(event)
        if not missing:
            return max(start, int(event["ts"]))
    return start


def _nodes_in(event: TraceEvent) -> set[int]:
    if event["k"] == "node.up":
        return {event["n"]}
    return {int(node) for node in event.get("nodes", ())} if event["k"] == "agg" else set()
