"""Computes a picture of a small partition: a disc of dots for each part, lines for the nets."""

from __future__ import annotations

import math
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.hgr import Text

VERTICES_MAX: Final = 1_000
PINS_MAX: Final = 5_000
SIZE: Final = 1_000
HUES: Final = 6
"""The number of colours; further parts repeat them."""
GOLDEN: Final = math.pi * (3 - math.sqrt(5))
"""The golden angle in radians. Turning by it from dot to dot fills a disc evenly."""


def is_small(vertices: int, pins: int) -> bool:
    """Whether a picture with this many dots and lines is readable."""
    return vertices <= VERTICES_MAX and pins <= PINS_MAX


def picture(text: Text, parts: list[int]) -> dict[str, Any]:
    """SVG paths in a square of :data:`SIZE`.

    ``within`` and ``across`` draw the nets inside one part and across parts, as lines from a net's first
    vertex to its others. ``parts`` has a (hue, dots) pair per part, and ``labels`` a (number, x, y) tuple.
    """
    numbers = sorted(set(parts))
    places, labels = _places(parts, numbers)
    lines: dict[bool, list[str]] = {False: [], True: []}
    pins = text.pins.tolist()
    for first, last in pairwise(text.net_start.tolist()):
        net = pins[first:last]
        crosses = len({parts[pin] for pin in net}) > 1
        lines[crosses] += [f"M{places[net[0]]}L{places[pin]}" for pin in net[1:]]
    return {
        "size": SIZE,
        "within": "".join(lines[False]),
        "across": "".join(lines[True]),
        "parts": [(number % HUES + 1, _dots(places, parts, number)) for number in numbers],
        "labels": labels,
    }


def _dots(places: list[str], parts: list[int], number: int) -> str:
    """The vertices of one part, as lines of length 0. Round line caps turn them into dots."""
    return "".join(f"M{place}h0" for place, part in zip(places, parts, strict=True) if part == number)


def _places(parts: list[int], numbers: list[int]) -> tuple[list[str], list[tuple[int, int, int]]]:
    """Positions of the vertices (in a spiral around the centre of each part) and of the part labels."""
    count = max(len(numbers), 1)
    # The parts' discs lie on a ring around the centre. Both radii are fractions of SIZE.
    ring = 0.0 if count == 1 else 0.31
    disc = 0.4 if count == 1 else min(0.13, ring * math.sin(math.pi / count) * 0.85)
    centres = {}
    for index, number in enumerate(numbers):
        angle = 2 * math.pi * index / count - math.pi / 2
        centres[number] = (0.5 + ring * math.cos(angle), 0.5 + ring * math.sin(angle), angle)
    largest = max(Counter(parts).values(), default=1)
    placed: Counter[int] = Counter()
    places = []
    for part in parts:
        radius, turn = disc * math.sqrt((placed[part] + 0.5) / largest), placed[part] * GOLDEN
        placed[part] += 1
        x, y, _ = centres[part]
        places.append(
            f"{SIZE * (x + radius * math.cos(turn)):.0f} {SIZE * (y + radius * math.sin(turn)):.0f}"
        )
    offset = disc + 0.03
    labels = [
        (number, round(SIZE * (x + offset * math.cos(angle))), round(SIZE * (y + offset * math.sin(angle))))
        for number, (x, y, angle) in centres.items()
    ]
    return places, labels
