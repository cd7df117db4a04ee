"""Draws the parts of a hypergraph: a small one whole, a large one by a sample."""

import math
import random
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.hgr import ParsedHypergraph

VERTICES_MAX: Final = 1_000
PINS_MAX: Final = 5_000
SAMPLE_PINS: Final = 700
"""A hypergraph that is too large to draw whole is drawn by random nets with this many pins at most.

A pin is one vertex of one net.
"""
SIZE: Final = 1_000
"""The width and height of the picture, in SVG units."""
LABEL_ROOM: Final = 40
DOT_MAX: Final = 40
NUMBERED_MAX: Final = 8
"""Vertices are drawn on rings, with their numbers, if there are at most four parts of at most this size."""
TWISTS: Final = tuple(step / 50 for step in range(3, 50))
"""The rotations, as fractions of a full turn, to try when each part's vertices are drawn on a ring.

The rotation that best keeps the lines clear of other vertices is used. In a tie, the earliest wins.
"""
HUES: Final = 12
"""The number of colours; further parts repeat them."""
GOLDEN_ANGLE: Final = math.pi * (3 - math.sqrt(5))
"""The golden angle in radians. Turning by it from dot to dot fills a disc evenly."""


def is_small(vertices: int, pins: int) -> bool:
    return vertices <= VERTICES_MAX and pins <= PINS_MAX


def picture(graph: ParsedHypergraph, parts: list[int]) -> dict[str, Any]:
    """SVG paths in a square of :data:`SIZE`.

    ``graph`` is the parsed hMETIS file, and the argument ``parts`` has the part of each vertex.

    The result has:

    * ``box``: the part of the square that is in use.
    * ``grounds``: for each part, the number of its colour and the centre of its disc of ``radius``.
    * ``within``: the path of the nets that lie inside one part.
    * ``across``: the path of the nets that span several parts.
    * ``shaded``: with numbered vertices, each net of three or more, and whether it spans several parts.
    * ``numbers``: each vertex's number, colour, x and y, if there are few.
    * ``sampled``: how many nets are drawn, if the graph is too large for all; otherwise None.
    * ``red``: how many of the drawn nets span several parts.
    * ``cut``, ``cut_at_random``: how many of all nets span several parts, and its mean for random parts.
    * ``parts``: for each part, the number of its colour and the path of its dots.
    * ``labels``: for each part, its number and the x and y of its label.
    """
    part_numbers = sorted(set(parts))
    pins = graph.pins.tolist()
    nets = [pins[start:end] for start, end in pairwise(graph.net_start.tolist())]
    counts = {
        "cut": sum(_is_cut(net, parts) for net in nets),
        "cut_at_random": round(sum(1 - len(part_numbers) ** (1 - len(set(net))) for net in nets)),
    }
    is_whole = is_small(len(parts), len(pins))
    if not is_whole:
        nets, parts = _sample(nets, parts)
    positions, labels, centres, radius = _layout(parts, part_numbers)
    top = min(y for _, y in centres) - radius - LABEL_ROOM
    is_cut = [_is_cut(net, parts) for net in nets]
    is_numbered = is_whole and len(part_numbers) <= 4 and max(Counter(parts).values()) <= NUMBERED_MAX
    if is_numbered:
        border = {pin for net, spans in zip(nets, is_cut, strict=True) if spans for pin in net}
        centre_of = dict(zip(part_numbers, centres, strict=True))
        seatings = (_on_rings(parts, centre_of, radius, border, twist) for twist in TWISTS)
        positions = max(seatings, key=lambda seating: min(DOT_MAX, _clearance(seating, nets)))
    lines: dict[bool, list[str]] = {False: [], True: []}
    shaded = []
    for net, spans in zip(nets, is_cut, strict=True):
        points = [positions[pin] for pin in net]
        if is_numbered and len(net) > 2:
            shaded.append((f"M{'L'.join(points)}z", spans))
        else:
            lines[spans].append(_tree(points, [parts[pin] for pin in net]))
    numbers = [(v + 1, parts[v] % HUES + 1, *at.split()) for v, at in enumerate(positions) if is_numbered]
    return {
        "box": f"0 {top} {SIZE} {max(y for _, y in centres) + radius + LABEL_ROOM - top}",
        "grounds": [
            (number % HUES + 1, *centre) for number, centre in zip(part_numbers, centres, strict=True)
        ],
        "radius": radius,
        "dot": round(min(DOT_MAX * (1 + is_numbered / 2), radius / math.sqrt(max(Counter(parts).values()))))
        or 1,
        "within": "".join(lines[False]),
        "across": "".join(lines[True]),
        "shaded": shaded,
        "numbers": numbers,
        "sampled": None if is_whole else len(nets),
        "red": sum(is_cut),
        **counts,
        "parts": [(number % HUES + 1, _dots_path(positions, parts, number)) for number in part_numbers],
        "labels": labels,
    }


def _is_cut(net: list[int], parts: list[int]) -> bool:
    return len({parts[pin] for pin in net}) > 1


def _sample(nets: list[list[int]], parts: list[int]) -> tuple[list[list[int]], list[int]]:
    """Choose random nets to draw of a large graph, the same ones each time.

    Returns those nets and the part of each of their vertices. The vertices are renumbered from 0.
    """
    drawn, room = [], SAMPLE_PINS
    for net in random.Random(0).sample(nets, min(len(nets), SAMPLE_PINS)):
        if len(net) <= room:
            drawn.append(net)
            room -= len(net)
    one_of_each_part = {part: vertex for vertex, part in enumerate(parts)}.values()
    vertices = sorted({pin for net in drawn for pin in net}.union(one_of_each_part))
    number = {vertex: index for index, vertex in enumerate(vertices)}
    return [[number[pin] for pin in net] for net in drawn], [parts[vertex] for vertex in vertices]


def _on_rings(
    parts: list[int], centres: dict[int, tuple[int, int]], radius: int, border: set[int], twist: float
) -> list[str]:
    """The position "x y" of each vertex, on a ring around the centre of its part.

    Each ring is turned so that a vertex in ``border`` faces the picture's middle, and then by ``twist``
    turns.
    """
    positions = []
    for vertex, part in enumerate(parts):
        members = [other for other, its_part in enumerate(parts) if its_part == part]
        facing = next((index for index, other in enumerate(members) if other in border), 0)
        x, y = centres[part]
        turn = (members.index(vertex) - facing) / len(members) + twist
        angle = math.atan2(SIZE / 2 - y, SIZE / 2 - x) + math.tau * turn
        positions.append(
            f"{x + 0.68 * radius * math.cos(angle):.0f} {y + 0.68 * radius * math.sin(angle):.0f}"
        )
    return positions


def _clearance(positions: list[str], nets: list[list[int]]) -> float:
    """The least distance from a net of two vertices to any other vertex."""
    points = [complex(*map(int, position.split())) for position in positions]
    least = math.inf
    for first, second in {(net[0], net[1]) for net in nets if len(net) == len(set(net)) == 2}:
        start, way = points[first], points[second] - points[first]
        for vertex, point in enumerate(points):
            if vertex not in (first, second):
                share = min(1.0, max(0.0, ((point - start) / way).real))
                least = min(least, abs(start + share * way - point))
    return least


def _dots_path(positions: list[str], parts: list[int], number: int) -> str:
    """The vertices of one part, as lines of length 0. Round line caps turn them into dots."""
    return "".join(
        f"M{position}h0" for position, part in zip(positions, parts, strict=True) if part == number
    )


def _middle(points: list[str]) -> str:
    xs, ys = zip(*(map(int, point.split()) for point in points), strict=True)
    return f"{sum(xs) // len(xs)} {sum(ys) // len(ys)}"


def _tree(points: list[str], parts: list[int]) -> str:
    """The SVG path that joins the ``points`` of one net.

    It joins the points within each part first, so that only one line of the net leaves that part.
    """
    by_part: dict[int, list[str]] = {}
    for point, part in zip(points, parts, strict=True):
        by_part.setdefault(part, []).append(point)
    forks = [_middle(group) for group in by_part.values()]
    return "".join(_star(group) for group in (*by_part.values(), forks) if len(group) > 1)


def _star(points: list[str]) -> str:
    middle = _middle(points)
    return "".join(f"M{middle}L{point}" for point in points)


def _layout(
    parts: list[int], part_numbers: list[int]
) -> tuple[list[str], list[tuple[int, int, int]], list[tuple[int, int]], int]:
    """Place each part as a disc, with its vertices in a spiral around the centre.

    Returns the positions of the vertices, the labels, the centres of the discs, and their radius.
    """
    part_count = max(len(part_numbers), 1)
    # The parts' discs lie on a ring around the centre. Both radii are fractions of SIZE.
    ring_radius = 0.0 if part_count == 1 else 0.28
    # The factor 0.9 leaves a gap between neighbouring discs.
    disc_radius = 0.4 if part_count == 1 else min(0.18, ring_radius * math.sin(math.pi / part_count) * 0.9)
    centres = {}  # part number -> (x, y, angle on the ring)
    for index, number in enumerate(part_numbers):
        angle = 2 * math.pi * index / part_count - math.pi
        centres[number] = (0.5 + ring_radius * math.cos(angle), 0.5 + ring_radius * math.sin(angle), angle)
    largest_part_size = max(Counter(parts).values(), default=1)
    dots_placed: Counter[int] = Counter()
    positions = []
    for part in parts:
        dot_distance = 0.88 * disc_radius * math.sqrt((dots_placed[part] + 0.5) / largest_part_size)
        dot_angle = dots_placed[part] * GOLDEN_ANGLE
        dots_placed[part] += 1
        x, y, _ = centres[part]
        dot_x = SIZE * (x + dot_distance * math.cos(dot_angle))
        dot_y = SIZE * (y + dot_distance * math.sin(dot_angle))
        positions.append(f"{dot_x:.0f} {dot_y:.0f}")
    label_distance = disc_radius + 0.02
    if part_count == 2:  # side by side, they have room only above them
        centres = {number: (x, y, -math.pi / 2) for number, (x, y, _) in centres.items()}
    labels = [
        (
            number,
            round(SIZE * (x + label_distance * math.cos(angle))),
            round(SIZE * (y + label_distance * math.sin(angle))),
        )
        for number, (x, y, angle) in centres.items()
    ]
    discs = [(round(SIZE * x), round(SIZE * y)) for x, y, _ in centres.values()]
    return positions, labels, discs, round(SIZE * disc_radius)
