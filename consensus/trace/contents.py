"""Summarizes a trace recording, and chooses the time at which its playback starts."""

from collections import Counter
from collections.abc import Mapping
from itertools import islice
from typing import Any, Final

import msgspec

from consensus.trace.events import FAULT_STATES, JUDGED, TraceEvent
from consensus.trace.reader import Recording
from consensus.trace.transactions import clusters_of
from consensus.wording import counted

FAULT_KINDS: Final = frozenset((*FAULT_STATES, "link.cut"))
NOTABLE_KINDS: Final = FAULT_KINDS | {"paxos.leader", "experiment", "bench.phase", "mig.done"}
"""The kinds of events that the summary examines.

They are rare, so the recording's index finds them without a full scan.
"""
NOTABLE_EVENTS_MAX: Final = 20_000
STARTUP_EVENTS_MAX: Final = 5_000
LEAD_IN_US: Final = 1_000_000
"""Playback starts this long before the first notable event, so that the viewer sees the earlier state."""
TITLES_MAX: Final = 2
END_OF_TIME_US: Final = 2**63 - 1


class Contents(msgspec.Struct, frozen=True):
    """A summary of a recording.

    Attributes:
        opens: where playback should start, in UTC microseconds. That is just before the first notable event,
            but not before all nodes have reported their status. If the beginning of the recording was
            deleted, this time may precede the first remaining event. If the recording shows the autograder
            running a test case, playback starts where the student's program first lost a point.
        titles: the titles of the first :data:`TITLES_MAX` experiments, or the name of the judged test case.
        faults, elections: the numbers of faults and elections.
        seed: the seed of a simulated run; None for other runs.
    """

    opens: int
    titles: list[str] = []
    faults: int = 0
    elections: int = 0
    seed: int | None = None

    @property
    def name(self) -> str:
        """A descriptive name for the recording. Pages show it together with the recording's time."""
        parts = [*self.titles]
        if self.seed is not None:
            parts.append(f"Simulated run, seed {self.seed}")
        elif self.faults:  # most faults of a simulation leave no event, so their number would be too low
            parts.append(counted(self.faults, "fault"))
        if self.elections and not self.titles:
            parts.append(counted(self.elections, "election"))
        text = ", ".join(parts) or "A run without faults"
        return text[0].upper() + text[1:]


def contents_of(recording: Recording) -> Contents:
    start_ts = recording.header["t0"]
    all_reported_ts = _all_reported_at(recording, start_ts)
    titles: dict[str, None] = {}  # an ordered set
    counts: Counter[str] = Counter()
    first_notable_ts = None
    for event in islice(recording.between(start_ts, END_OF_TIME_US, NOTABLE_KINDS), NOTABLE_EVENTS_MAX):
        category = _category(event)
        if not category:
            continue
        if event["k"] == "experiment":
            titles[event["title"]] = None
        if event["ts"] > all_reported_ts:
            counts[category] += 1
            if first_notable_ts is None:
                first_notable_ts = event["ts"]
    playback_start_ts = (
        all_reported_ts if first_notable_ts is None else max(all_reported_ts, first_notable_ts - LEAD_IN_US)
    )
    if recording.header["src"] == JUDGED:  # recorded by the autograder
        titles = {recording.header["run"]: None}
        first_grading_note = next(recording.between(start_ts, END_OF_TIME_US, frozenset(("mark",))), None)
        if first_grading_note is not None:
            playback_start_ts = first_grading_note["ts"]
    is_simulated = recording.header["src"] == "sim"
    seed = recording.header["seed"] if is_simulated else None
    return Contents(playback_start_ts, list(titles)[:TITLES_MAX], counts["fault"], counts["election"], seed)


def _category(event: Mapping[str, Any]) -> str:
    """The category in which an event is counted, or "" if the event must not be counted.

    Each election and each experiment has several events. Only the new leader's own report and the beginning
    of the experiment are counted.
    """
    kind = event["k"]
    if kind in FAULT_KINDS:
        return "" if event.get("planned") else "fault"
    if kind == "paxos.leader":
        return "election" if event["leader"] == event["n"] else ""
    if kind == "experiment":
        return "experiment" if event["phase"] == "begin" else ""
    return "other"


def _all_reported_at(recording: Recording, start_ts: int) -> int:
    unreported_nodes = set(clusters_of(recording.header))
    if recording.header["truncated"]:
        return start_ts  # the recording's beginning was deleted, so it starts with a snapshot of the state
    for event in islice(recording.events(), STARTUP_EVENTS_MAX):
        unreported_nodes -= _nodes_reported_by(event)
        if not unreported_nodes:
            return max(start_ts, int(event["ts"]))
    return start_ts


def _nodes_reported_by(event: TraceEvent) -> set[int]:
    if event["k"] == "node.up":
        return {event["n"]}
    if event["k"] == "agg":  # a periodic report, which may include the status of nodes
        return {int(node) for node in event.get("nodes", ())}
    return set()
