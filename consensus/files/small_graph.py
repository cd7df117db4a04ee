"""A hypergraph that is small enough to split in two by hand, and its notation in a URL.

``nets=A-B,B-C-Dx5`` lists the nets (hyperedges): one joins A and B, and one of weight 5 joins B, C and D.
Vertices may also be small letters, or numbers (1 for A). Other dashes are accepted, and so is a weight as the
page prints it: ``B–C–D (5)``.

``sides=0011`` says on which side each vertex starts; by default, the first half starts on side 0. ``limit=3``
says how many vertices a side may hold.
"""

import re
from collections import Counter
from typing import Final

import msgspec

LETTERS: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZabde"
"""The letters that name the vertices of a small graph: vertex i is called ``LETTERS[i]``."""
VERTICES_MIN: Final = 4
VERTICES_MAX: Final = len(LETTERS)
NETS_MAX: Final = 120
WEIGHT_MAX: Final = 2**40
_PIN: Final = "(?:[0-9]{1,2}|[A-Za-z])"
_DASH: Final = re.compile(r" ?[-\u2010-\u2015\u2212] ?")
_NET: Final = re.compile(rf"({_PIN}(?:-{_PIN})+) ?(?:[xX×] ?([0-9]{{1,13}})|\(([0-9]{{1,13}})\))?")


class Net(msgspec.Struct):
    pins: list[int]
    weight: int = 1


class SmallGraph(msgspec.Struct):
    """A small hypergraph with each vertex on side 0 or 1. An invalid or too large graph raises ValueError.

    ``limit`` is the maximum number of vertices on one side. By default it is the lowest limit under which a
    vertex can still change sides.
    """

    sides: list[int]
    nets: list[Net]
    limit: int = 0

    def __post_init__(self) -> None:
        count = len(self.sides)
        tightest = count // 2 + 1
        self.limit = self.limit or tightest
        if not VERTICES_MIN <= count <= VERTICES_MAX:
            raise ValueError(f"{count} accounts; it takes {VERTICES_MIN} to {VERTICES_MAX}")
        if not 1 <= len(self.nets) <= NETS_MAX:
            raise ValueError(f"{len(self.nets)} nets; it takes 1 to {NETS_MAX}")
        if not tightest <= self.limit <= count:
            raise ValueError(
                f"the limit is {self.limit}, but for {count} accounts it is {tightest} to {count}"
            )
        if not set(self.sides) <= {0, 1} or not count - self.limit <= sum(self.sides) <= self.limit:
            raise ValueError(f"the sides are 0 and 1, and each holds at most {self.limit} accounts")
        for net in self.nets:
            if len(set(net.pins)) < 2 or not all(0 <= pin < count for pin in net.pins):
                raise ValueError(f"a net joins two or more of the {count} accounts")
            if not 1 <= net.weight <= WEIGHT_MAX:
                raise ValueError(f"a net weighs 1 to {WEIGHT_MAX:,}")


def _net_of(word: str, count: int) -> Net:
    """Parse one net, such as ``A-B-Cx5``. ``count`` is the number of vertices, or 0 if it is not known.

    Small letters mean the same as capitals, unless the graph has more than 26 vertices and needs them as
    names.
    """
    match = _NET.fullmatch(_DASH.sub("-", " ".join(word.split())))
    if not match:
        raise ValueError(f"“{word[:20]}” is no net. A net looks like A-B, or A-B-Cx5 with a weight.")
    pins = set()
    for name in match[1].split("-"):
        pin = (
            int(name) - 1
            if name.isdigit()
            else LETTERS.index(name if name in LETTERS[:count] else name.upper())
        )
        if not 0 <= pin < (count or VERTICES_MAX):
            known = (
                f"the sides are those of {count} accounts" if count else f"accounts are 1 to {VERTICES_MAX}"
            )
            raise ValueError(f"The net “{word[:20]}” names {name}, but {known}.")
        pins.add(pin)
    if len(pins) < 2:
        raise ValueError(f"The net “{word[:20]}” must join two or more accounts.")
    return Net(sorted(pins), int(match[2] or match[3] or 1))


def graph_of(nets: str, sides: str, limit: str = "") -> SmallGraph:
    """Build a graph from the fields of a link. Equal nets are merged.

    Raises ValueError, with a sentence that can be shown to a visitor.
    """
    weights: Counter[tuple[int, ...]] = Counter()
    for word in filter(None, map(str.strip, re.split("[,;]", nets))):
        net = _net_of(word, len(sides))
        weights[tuple(net.pins)] += net.weight
    if not re.fullmatch("([1-9][0-9]{0,8})?", limit):
        raise ValueError(f"“{limit[:20]}” is no limit. A limit is the most accounts that a cluster may hold.")
    if not sides:
        count = max((pins[-1] + 1 for pins in weights), default=0)
        sides = ("1" * (count // 2)).zfill(count)
    listed = [Net(list(pins), weight) for pins, weight in weights.items()]
    try:
        return SmallGraph(["01".find(side) for side in sides], listed, int(limit or 0))
    except ValueError as error:
        raise ValueError(f"This graph cannot be stepped: {error}.") from None
