"""Computes a picture of a small partition: a disc of dots for each part, lines for the nets."""

from __future__ import annotations

import math
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.hgr import ParsedHypergraph

VERTICES_MAX: Final = 1_000
PINS_MAX: Final = 5_000
SIZE: Final = 1_000
HUES: Final = 6
"""The number of colours; further parts repeat them."""
GOLDEN_ANGLE: Final = math.pi * (3 - math.sqrt(5))
"""The golden angle in radians. Turning by it from dot to dot fills a disc evenly."""


def is_small(vertices: int, pins: int) -> bool:
    """Whether a picture with this many dots and lines is readable."""
    return vertices <= VERTICES_MAX and pins <= PINS_MAX


def picture(graph: ParsedHypergraph, parts: list[int]) -> dict[str, Any]:
    """SVG paths in a square of :data:`SIZE`.

    ``graph`` is the parsed hMETIS file, and the argument ``parts`` has the part of each vertex.

    In the result, ``within`` and ``across`` draw the nets inside one part and across parts, as lines from a
    net's first vertex to its others. ``parts`` has a (hue, dots) pair per part, and ``labels`` has a
    (number, x, y) tuple per part.
    """
    part_numbers = sorted(set(parts))
    positions, labels = _layout(parts, part_numbers)
    lines: dict[bool, list[str]] = {False: [], True: []}
    pins = graph.pins.tolist()
    for first, last in pairwise(graph.net_start.tolist()):
        net = pins[first:last]
        crosses = len({parts[pin] for pin in net}) > 1
        lines[crosses] += [f"M{positions[net[0]]}L{positions[pin]}" for pin in net[1:]]
    return {
        "size": SIZE,
        "within": "".join(lines[False]),
        "across": "".join(lines[True]),
        "parts": [(number % HUES + 1, _dots(positions, parts, number)) for number in part_numbers],
        "labels": labels,
    }


def _dots(positions: list[str], parts: list[int], number: int) -> str:
    """The vertices of one part, as lines of length 0. Round line caps turn them into dots."""
    return "".join(
        f"M{position}h0" for position, part in zip(positions, parts, strict=True) if part == number
    )


def _layout(parts: list[int], part_numbers: list[int]) -> tuple[list[str], list[tuple[int, int, int]]]:
    """Positions of the vertices (in a spiral around the centre of each part) and of the part labels."""
    count = max(len(part_numbers), 1)
    # The parts' discs lie on a ring around the centre. Both radii are fractions of SIZE.
    ring_radius = 0.0 if count == 1 else 0.31
    disc_radius = 0.4 if count == 1 else min(0.13, ring_radius * math.sin(math.pi / count) * 0.85)
    centres = {}
    for index, number in enumerate(part_numbers):
        angle = 2 * math.pi * index / count - math.pi / 2
        centres[number] = (0.5 + ring_radius * math.cos(angle), 0.5 + ring_radius * math.sin(angle), angle)
    largest_part_size = max(Counter(parts).values(), default=1)
    placed: Counter[int] = Counter()
    positions = []
    for part in parts:
        radius = disc_radius * math.sqrt((placed[part] + 0.5) / largest_part_size)
        dot_angle = placed[part] * GOLDEN_ANGLE
        placed[part] += 1
        x, y, _ = centres[part]
        positions.append(
            f"{SIZE * (x + radius * math.cos(dot_angle)):.0f} {SIZE * (y + radius * math.sin(dot_angle)):.0f}"
        )
    label_distance = disc_radius + 0.03
    labels = [
        (
            number,
            round(SIZE * (x + label_distance * math.cos(angle))),
            round(SIZE * (y + label_distance * math.sin(angle))),
        )
        for number, (x, y, angle) in centres.items()
    ]
    return positions, labels
