"""Computes the layout of a timeline of faults, with a row for each kind of fault. A template draws it."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from consensus.protocol.faults import BY_NAME, CLOCK, DISK, FAULTS, LINK, NETWORK, NODE, PROCESS, SITE

# Sizes in SVG units: the width of the picture, the height of a row, and the width of the labels on the left.
WIDTH: Final = 1_000
ROW_HEIGHT: Final = 24
LEFT_MARGIN: Final = 150
RIGHT_MARGIN: Final = 12
"""The right margin, which holds half of the last number on the axis."""
BAR_WIDTH_MIN: Final = 12.0
"""The minimum width of a bar, which leaves room for its icon."""
LETTER_WIDTH: Final = 7.5
TEXT_BASELINE: Final = 16
"""The distance from the top of a row to the baseline of its text."""
TICKS_MAX: Final = 10
_BAR_TOP_MARGIN: Final = 3
_LABEL_PADDING: Final = 2
"""The space on each side of a bar's label."""


class Family(NamedTuple):
    """A group of faults that affect the same kind of target, with its legend entry."""

    about: str
    hue: int
    shape: str
    hits: tuple[str, ...]


FAMILIES: Final = (
    Family("a process exits or is paused", 2, "M-4-4h8v8h-8z", (PROCESS,)),
    Family("a node is cut off", 5, "M-5-3l2-2L0-2l3-3 2 2L2 0l3 3-2 2L0 2l-3 3-2-2L-2 0z", (NODE,)),
    Family("messages are lost, delayed or blocked", 1, "M0-5L5 0 0 5-5 0z", (LINK, NETWORK)),
    Family("a disk is slow, full or damaged", 3, "M0-5L5 4H-5z", (DISK,)),
    Family("a clock is wrong", 4, "M-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0z", (CLOCK,)),
    Family("the site or its database fails", 6, "M-4-4h3v8h-3zM1-4h3v8h-3z", (SITE,)),
)


def _family(kind: str) -> Family:
    target_kind = BY_NAME[kind].target_kind
    return next(family for family in FAMILIES if target_kind in family.hits)


class Bar(NamedTuple):
    kind: str
    target: str
    begin: float
    end: float


def layout_of_schedule(faults: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Lay out the fault schedule of a simulation.

    A fault that hits the current leader or all nodes is labelled that way, rather than with a node id.
    """
    bars = []
    for fault in faults:
        begin_s, duration_s = fault["at_us"] / 1e6, fault.get("for_us", 0) / 1e6
        target = f"n{fault.get('node', 0)}"
        if fault["kind"].endswith("_leader"):
            target = "leader"
        elif fault["kind"].endswith("_all"):
            target = "all"
        bars.append(Bar(fault["kind"], target, begin_s, begin_s + duration_s))
    return _layout(bars)


def layout_of_verify_run(faults: Iterable[dict[str, Any]], now_s: float) -> dict[str, Any]:
    """Lay out the faults of a run of ``manage.py verify``.

    ``faults`` has one entry for the beginning of each fault and one for its end. A fault that has not ended
    is drawn up to ``now_s``.
    """
    ongoing_by_target: dict[str, dict[str, Any]] = {}
    bars = []
    for fault in faults:
        target = _target_label(fault)
        if fault["phase"] == "begin":
            ongoing_by_target[target] = fault
        elif (begin_entry := ongoing_by_target.pop(target, None)) is not None:
            bars.append(Bar(begin_entry["kind"], target, begin_entry["at_s"], fault["at_s"]))
    bars += [
        Bar(begin_entry["kind"], target, begin_entry["at_s"], now_s)
        for target, begin_entry in ongoing_by_target.items()
    ]
    return _layout(bars)


def _target_label(fault: dict[str, Any]) -> str:
    if BY_NAME[fault["kind"]].target_kind == NETWORK:
        return "net"
    return f"n{fault['node']}" if fault["node"] else "site"


def _layout(bars: list[Bar]) -> dict[str, Any]:
    bars = sorted(bars, key=lambda bar: bar.begin)
    end_s = max((bar.end for bar in bars), default=0.0) or 1.0
    units_per_s = (WIDTH - LEFT_MARGIN - RIGHT_MARGIN) / end_s
    rows, bar_layouts, y = [], [], 0
    kind_order = [fault.name for family in FAMILIES for fault in FAULTS if fault.target_kind in family.hits]
    for kind in sorted({bar.kind for bar in bars}, key=kind_order.index):
        bars_of_kind = [bar for bar in bars if bar.kind == kind]
        lanes = _assign_lanes(bars_of_kind, BAR_WIDTH_MIN / units_per_s)
        rows.append({"name": kind.replace("_", " "), "y": y, "text_y": y + TEXT_BASELINE})
        bar_layouts += [
            _bar_layout(bar, y + ROW_HEIGHT * lane, units_per_s)
            for bar, lane in zip(bars_of_kind, lanes, strict=True)
        ]
        y += ROW_HEIGHT * (1 + max(lanes))
    used_families = {_family(bar.kind) for bar in bars}
    return {
        "width": WIDTH,
        "height": y + ROW_HEIGHT,
        "left": LEFT_MARGIN,
        "foot": y,  # the position of the time axis
        "foot_text": y + TEXT_BASELINE,
        "end_s": end_s,
        "rows": rows,
        "ticks": [
            {"x": round(LEFT_MARGIN + tick_s * units_per_s, 1), "text": f"{tick_s:g}"}
            for tick_s in _tick_times_s(end_s)
        ],
        "bars": sorted(bar_layouts, key=lambda bar: bar["begin_s"]),
        "legend": [family for family in FAMILIES if family in used_families],
    }


def _bar_layout(bar: Bar, y: int, units_per_s: float) -> dict[str, Any]:
    family = _family(bar.kind)
    width = max(BAR_WIDTH_MIN, (bar.end - bar.begin) * units_per_s)
    x = LEFT_MARGIN + bar.begin * units_per_s
    has_room_for_label = width > BAR_WIDTH_MIN + LETTER_WIDTH * len(bar.target) + 2 * _LABEL_PADDING
    return {
        "x": round(x, 1),
        "y": y + _BAR_TOP_MARGIN,
        "width": round(width, 1),
        "kind": bar.kind.replace("_", " "),
        "hue": family.hue,
        "shape": family.shape,
        "shape_x": round(x + BAR_WIDTH_MIN / 2, 1),
        "shape_y": y + ROW_HEIGHT // 2,
        "label": bar.target if has_room_for_label else "",
        "label_x": round(x + BAR_WIDTH_MIN + _LABEL_PADDING, 1),
        "label_y": y + TEXT_BASELINE,
        "row": bar.target,  # the target, for the tooltip and the table of faults
        "begin_s": bar.begin,
        "span_s": bar.end - bar.begin,
    }


def _assign_lanes(bars: list[Bar], min_width_s: float) -> list[int]:
    """Spread overlapping bars over lanes (sub-rows), giving each bar the first lane that is free.

    ``min_width_s`` is the width of the narrowest bar, in seconds.
    """
    busy_until_s: list[float] = []
    lanes = []
    for bar in bars:
        free_lanes = (lane for lane, until_s in enumerate(busy_until_s) if until_s <= bar.begin)
        lane = next(free_lanes, len(busy_until_s))
        # Assigning to a slice replaces the entry of an existing lane, or appends one for a new lane.
        busy_until_s[lane : lane + 1] = [max(bar.end, bar.begin + min_width_s)]
        lanes.append(lane)
    return lanes


def _tick_times_s(end_s: float) -> list[float]:
    """The times of the axis's ticks, from 0 to ``end_s``. Their spacing is 1, 2 or 5 times a power of ten."""
    min_step = end_s / TICKS_MAX
    power_of_ten = 10.0 ** math.floor(math.log10(min_step))
    step = next(factor * power_of_ten for factor in (1, 2, 5, 10) if factor * power_of_ten >= min_step)
    step_count = int(end_s / step + 1e-9)  # the 1e-9 keeps a rounding error from dropping the last tick
    return [round(index * step, 6) for index in range(step_count + 1)]
