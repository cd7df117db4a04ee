"""Lays out the faults of a run on a time line, with a lane for each node. Positions are in percent."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from consensus.protocol.faults import BY_NAME, CLOCK, DISK, LINK, NETWORK, NODE, PROCESS, SITE

VERIFIED_CLUSTERS: Final = ((1, 2, 3), (4, 5, 6), (7, 8, 9))
"""The nodes of the bank that ``verify`` starts."""
BAR_WIDTH_MIN: Final = 0.5
LETTER_WIDTH: Final = 0.9
LABEL_GAP: Final = 3
"""The least distance between a label and the next bar, so that it is clear which bar the label belongs to."""
STALL_WIDTH_MIN: Final = 30
TICKS_MAX: Final = 10
NAMED_MAX: Final = 60
"""The most faults on a time line whose bars still get full labels.

With more faults, a label names only the node's state, and is shown only if it fits inside its bar.
"""
STATES: Final = {"down": "down", "link": "bad links"}
NAMES: Final = {
    "kill": "killed", "pause": "paused", "fail": "offline", "partition": "bad links", "disk": "bad disk",
    "clock": "bad clock", "site": "website stopped", "database": "the website's database fails",
    "isolate": "cut off", "isolate_leader": "cut off", "cut": "link cut", "cut_one_way": "link cut one way",
}  # fmt: skip

NO_FAULTS: Final = ("backup", "restore")
"""The kinds of entry in the fault list of ``verify`` that are routine operations and not faults."""

type Commits = tuple[Sequence[int], float]
"""A run's commits over time: the count in each of some equal intervals, and the end of the last interval."""


class Family(NamedTuple):
    """A group of fault kinds that look alike on the time line. ``look`` is the group's name in the CSS."""

    about: str
    look: str
    hits: tuple[str, ...]


FAMILIES: Final = (
    Family("a node is down", "down", (PROCESS, NODE)),
    Family("messages are lost or late", "link", (LINK, NETWORK)),
    Family("disk, clock or website", "other", (DISK, CLOCK, SITE)),
)


class Bar(NamedTuple):
    kind: str
    lane: str
    begin: float
    end: float


def layout_of_schedule(
    faults: Iterable[dict[str, Any]],
    clusters: Sequence[Sequence[int]] = (),
    end_s: float = math.inf,
    commits: Commits = ((), 0.0),
) -> dict[str, Any]:
    """Lay out the faults of a simulation. Any fault that lasts beyond ``end_s`` is ended there.

    Without ``clusters``, the faults are only planned. A fault of "the leader" then gets a lane of its own,
    since it is not yet known which node it will hit.
    """
    bars = []
    for fault in faults:
        kind, node, begin_s = fault["kind"], fault.get("node", 0), fault["at_us"] / 1e6
        lanes = [f"n{node}"]
        if kind.endswith("_all"):
            lanes = [f"n{other}" for members in clusters if node in members for other in members] or ["all"]
        elif kind.endswith("_leader") and not clusters:
            lanes = ["leader"]
        bars += [
            Bar(kind, lane, begin_s, min(end_s, begin_s + fault.get("for_us", 0) / 1e6)) for lane in lanes
        ]
    return _layout(bars, clusters, commits)


def layout_of_verify_run(
    faults: Iterable[dict[str, Any]], now_s: float, commits: Commits = ((), 0.0)
) -> dict[str, Any]:
    """Lay out the faults of a verification. A fault that has not ended lasts to ``now_s``.

    ``faults`` has one entry for the beginning of each fault, and one for its end.
    """
    begun: dict[tuple[str, str], float] = {}
    bars = []
    besides: Counter[str] = Counter()
    for fault in faults:
        if fault["kind"] in NO_FAULTS:
            besides[fault["kind"]] += fault["phase"] == "begin"
            continue
        key = fault["kind"], _lane_of(fault)
        if fault["phase"] == "begin":
            begun[key] = fault["at_s"]
        elif key in begun:
            bars.append(Bar(*key, begun.pop(key), fault["at_s"]))
    bars += [Bar(*key, begin_s, now_s) for key, begin_s in begun.items()]
    return {**_layout(bars, VERIFIED_CLUSTERS, commits), "is_real": True, "besides": dict(besides)}


def _lane_of(fault: dict[str, Any]) -> str:
    if BY_NAME[fault["kind"]].target_kind == NETWORK:
        return "net"
    return f"n{fault['node']}" if fault["node"] else "site"


def _layout(
    bars: list[Bar], clusters: Sequence[Sequence[int]], commits: Commits = ((), 0.0)
) -> dict[str, Any]:
    """The template context of a time line with the faults ``bars``.

    Its key ``groups`` has each cluster's number and lanes. Lanes outside the clusters have the number 0.
    """
    bars = sorted(bars, key=lambda bar: bar.begin)
    counts, counted_s = commits
    end_s = max([counted_s, *(bar.end for bar in bars)]) or 1.0
    span = 100 * counted_s / end_s / max(1, len(counts))
    is_crowded = len(bars) > NAMED_MAX
    groups = [(number, [f"n{node}" for node in members]) for number, members in enumerate(clusters, 1)]
    if others := {bar.lane for bar in bars}.difference(*(lanes for _, lanes in groups)):
        groups.append((0, sorted(others)))
    looks = Counter(map(_look_of, bars))
    return {
        "groups": [
            (
                number,
                [
                    (lane, _lane([bar for bar in bars if bar.lane == lane], end_s, is_crowded))
                    for lane in lanes
                ],
            )
            for number, lanes in groups
        ],
        "bars": bars,
        "strikes": [
            (_look_of(bar), round(100 * bar.begin / end_s, 2), f"{bar.lane}: {_name_of(bar)}") for bar in bars
        ],
        "commits": [
            (round(index * span, 2), 100 - height, round(0.85 * span, 2), height, count)
            for index, count in enumerate(counts)
            if count and (height := math.ceil(100 * count / max(counts)))
        ],
        "commit_count": sum(counts),
        "stall": _middle_of_stall(counts, span),
        "faults_end": round(100 * max((bar.end for bar in bars), default=0.0) / end_s, 2),
        "ticks": [(round(100 * at_s / end_s, 2), f"{at_s:g}") for at_s in _tick_times_s(end_s) if bars],
        "is_crowded": is_crowded,
        "legend": [(family, looks[family.look]) for family in FAMILIES if family.look in looks],
    }


def _name_of(bar: Bar) -> str:
    return NAMES.get(bar.kind, bar.kind.replace("_", " "))


def _middle_of_stall(counts: Sequence[int], span: float) -> float | None:
    """The position for a label in the longest pause between commits; None if the pause is too narrow."""
    busy = [index for index, count in enumerate(counts) if count]
    before, after = max(pairwise(busy), key=lambda pair: pair[1] - pair[0], default=(0, 0))
    return (
        round(span * (before + 1 + after) / 2, 2) if span * (after - before - 1) >= STALL_WIDTH_MIN else None
    )


def _look_of(bar: Bar) -> str:
    return look_of_target(SITE if bar.lane == "site" else BY_NAME[bar.kind].target_kind)


def look_of_target(target: str) -> str:
    return next(family.look for family in FAMILIES if target in family.hits)


def _disjoint(bars: list[Bar]) -> list[Bar]:
    """Cut the ``bars`` of one lane so that none overlap.

    Where faults overlap, only the most serious kind is drawn. Adjoining faults of one kind become one bar.
    """
    looks = [family.look for family in FAMILIES]
    times = sorted({time for bar in bars for time in (bar.begin, bar.end)})
    pieces: list[Bar] = []
    for begin, end in pairwise(times):
        active = [bar for bar in bars if bar.begin <= begin < bar.end]
        if not active:
            continue
        shown = min(active, key=lambda bar: looks.index(_look_of(bar)))
        if pieces and pieces[-1].end == begin and _look_of(pieces[-1]) == _look_of(shown):
            pieces[-1] = pieces[-1]._replace(end=end)
        else:
            pieces.append(shown._replace(begin=begin, end=end))
    instants = [
        bar for bar in bars if bar.begin == bar.end and not any(p.begin <= bar.begin <= p.end for p in pieces)
    ]
    return sorted(pieces + instants, key=lambda bar: bar.begin)


def _lane(overlapping: list[Bar], end_s: float, is_crowded: bool) -> list[dict[str, Any]]:
    """The positions and labels of the bars in one lane.

    A label stands in its bar, or else after it. It is left out where the next bar leaves no room.
    """
    bars = _disjoint(overlapping)
    starts = [round(min(100 - BAR_WIDTH_MIN, 100 * bar.begin / end_s), 2) for bar in bars]
    drawn = []
    for bar, x, next_x in zip(bars, starts, [*starts[1:], 100], strict=False):
        width = round(max(BAR_WIDTH_MIN, 100 * (bar.end - bar.begin) / end_s), 2)
        covered = [other for other in overlapping if other.begin <= bar.end and bar.begin <= other.end]
        alike = sum(_look_of(other) == _look_of(bar) for other in covered)
        name = _name_of(bar) if alike == 1 else f"{alike} faults"
        name = STATES.get(_look_of(bar), "") if is_crowded else name
        room = LETTER_WIDTH * (len(name) + 1 + is_crowded)
        label_x = x if width >= room else round(x + width, 2)
        label = (
            name
            if (width >= room if is_crowded else label_x + room + LABEL_GAP * (width < room) <= next_x)
            else ""
        )
        drawn.append(
            {
                "kind": ", ".join(dict.fromkeys(other.kind for other in covered)),
                "x": x,
                "width": width,
                "look": _look_of(bar),
                "label": label,
                "label_x": label_x,
            }
        )
    return drawn


def _tick_times_s(end_s: float) -> list[float]:
    """The times of the axis's ticks, from 0 to ``end_s``. Their spacing is 1, 2 or 5 times a power of ten."""
    min_step = end_s / TICKS_MAX
    power_of_ten = 10.0 ** math.floor(math.log10(min_step))
    step = next(factor * power_of_ten for factor in (1, 2, 5, 10) if factor * power_of_ten >= min_step)
    step_count = int(end_s / step + 1e-9)  # the 1e-9 keeps a rounding error from dropping the last tick
    return [round(index * step, 6) for index in range(step_count + 1)]
