"""The hypergraph for the planners that need only NumPy: what a placement costs, and what a move gains.

The cost is *km1*: a net costs its weight for each block that it touches beyond the first. The *worth* of a
block to a vertex is the weight of the vertex's nets that have another pin in that block. A move lowers km1 by
the worth of the new block minus that of the old one.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise

import numpy as np
import numpy.typing as npt

from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample, extra_blocks


@dataclass(frozen=True, eq=False)
class Nets:
    """Net e has the weight ``weights[e]``, and joins the vertices ``pins[start[e]:start[e + 1]]``."""

    vertices: int
    start: Ints
    pins: Ints
    weights: Ints

    @classmethod
    def of(cls, sample: Sample, weight: int = 1) -> Nets:
        """A net for each transaction. It names an account twice if the transaction does."""
        weights = np.full(sample.count, weight, dtype=np.int64)
        return cls(sample.vertices, sample.start, sample.accounts.astype(np.intp), weights)

    @cached_property
    def sizes(self) -> Ints:
        return np.diff(self.start)

    @cached_property
    def net_of(self) -> Ints:
        """The net of each item of ``pins``."""
        return np.repeat(np.arange(len(self.weights)), self.sizes)

    def km1(self, part: Ints | Ids) -> int:
        return int(self.weights @ extra_blocks(self.start, part[self.pins]))

    def km1_max(self) -> int:
        """The cost if each vertex were in a block of its own."""
        return int(self.weights @ (self.sizes - 1))

    def degrees(self) -> Ints:
        return np.bincount(self.pins, self.weights[self.net_of], self.vertices).astype(np.int64)

    def contracted(self, onto: Ints) -> Nets:
        """Merge each vertex v into the vertex ``onto[v]``, or leave it out if that is -1.

        In the result, no net names a vertex twice, each has two pins or more, and equal nets are one.
        """
        vertices, pins = int(onto.max(initial=0)) + 1, onto[self.pins].astype(np.int64)
        keys = np.sort((self.net_of * vertices + pins)[pins >= 0])
        net_of, pins = np.divmod(keys[np.diff(keys, prepend=-1) > 0], vertices)
        sizes = np.bincount(net_of, minlength=len(self.weights))
        # Nets count as equal if the random 64-bit numbers of their vertices have the same sum.
        digests = np.zeros(len(sizes), dtype=np.int64)
        np.add.at(digests, net_of, np.random.default_rng(0).integers(2**63, size=vertices)[pins])
        _, firsts, equal = np.unique(digests, return_index=True, return_inverse=True)
        weights = np.zeros(len(sizes), dtype=np.int64)
        weights[firsts] = np.bincount(equal, self.weights)
        is_kept = (weights > 0) & (sizes > 1)
        return Nets(vertices, np.r_[0, sizes[is_kept].cumsum()], pins[is_kept[net_of]], weights[is_kept])

    def among(self, vertices: Ints) -> Nets:
        """Leave out all but ``vertices``, as :meth:`contracted` does. The new vertex i is ``vertices[i]``."""
        onto = np.full(self.vertices, -1)
        onto[vertices] = np.arange(len(vertices))
        return self.contracted(onto)

    def heaviest(self, most: int | None = None) -> list[tuple[int, list[int]]]:
        """The weight and the pins of the heaviest nets. Among equals, the larger come first."""
        order = np.lexsort((-self.sizes, -self.weights))[:most]
        return [(int(self.weights[e]), self.pins[self.start[e] : self.start[e + 1]].tolist()) for e in order]

    def pairings(self, places: Ints | None = None) -> Iterator[tuple[Ints, Ints]]:
        """Pair each of ``places``, which are indexes into ``pins``, with the other places of its net.

        Each round pairs a place with one of the others. By default, all places are paired.
        """
        places = np.arange(len(self.pins)) if places is None else places
        others = places
        for step in range(1, int(self.sizes.max(initial=0))):
            nets = self.net_of[places]
            has_more = self.sizes[nets] > step
            places, others, nets = places[has_more], others[has_more] + 1, nets[has_more]
            others = np.where(others == self.start[nets + 1], self.start[nets], others)
            yield places, others

    @cached_property
    def _neighbours(self) -> list[tuple[Ints, Ints, Ints, Ints]]:
        return [
            (places, self.pins[places], self.pins[others], self.weights[self.net_of[places]])
            for places, others in self.pairings()
        ]

    def worth(self, part: Ints, k: int) -> Ints:
        """The worth of each of the ``k`` blocks to each vertex, in an array of shape (vertices, k)."""
        worth = np.zeros(self.vertices * k)
        counted = np.zeros(len(self.pins), dtype=np.int64)  # for each pin, a bit for each block
        for places, vertices, neighbours, weights in self._neighbours:
            blocks, new_weights = part[neighbours], weights
            if len(self._neighbours) > 1:  # a net counts once, however many pins it has in the block
                new_weights = weights * (counted[places] >> blocks & 1 == 0)
                counted[places] |= 1 << blocks
            worth += np.bincount(vertices * k + blocks, new_weights, len(worth))
        return worth.astype(np.int64).reshape(-1, k)

    def worth_in_turn(self, order: Ints, part: Ints | Ids, target: Ints | Ids) -> tuple[Ints, Ints]:
        """Move the vertices ``order`` in turn from their blocks in ``part`` to those in ``target``.

        Returns the worth of its old block to each vertex at the time of its move, and that of its new block.
        """
        turn, is_met = np.full(self.vertices, len(order)), np.zeros((2, len(self.pins)), dtype=np.bool_)
        turn[order] = np.arange(len(order))
        for places, others in self.pairings(np.flatnonzero(turn[self.pins] < len(order))):
            vertices, neighbours = self.pins[places], self.pins[others]
            blocks = np.where(turn[neighbours] < turn[vertices], target[neighbours], part[neighbours])
            is_met[0, places] |= blocks == part[vertices]
            is_met[1, places] |= blocks == target[vertices]
        here, there = (
            np.bincount(self.pins[places], self.weights[self.net_of[places]], self.vertices).astype(np.int64)
            for places in map(np.flatnonzero, is_met)
        )
        return here, there


class Gains:
    """A partition in plain lists, which keeps the worth of the blocks up to date while single vertices move.

    ``pull`` has shape (vertices, k), and is added to the worth.
    """

    def __init__(self, nets: Nets, part: Ints, pull: Ints) -> None:
        self.part: list[int] = part.tolist()
        self.worth: list[list[int]] = (pull + nets.worth(part, pull.shape[1])).tolist()
        self._nets_of: dict[int, list[tuple[int, list[int]]]] = defaultdict(list)
        pins = nets.pins.tolist()
        for weight, (start, end) in zip(nets.weights.tolist(), pairwise(nets.start.tolist()), strict=True):
            net = weight, pins[start:end]
            for pin in net[1]:
                self._nets_of[pin].append(net)

    def move(self, vertex: int, target: int) -> set[int]:
        """Move ``vertex`` to the block ``target``, and return the vertices whose gains have changed."""
        part, source, changed = self.part, self.part[vertex], set()
        for weight, pins in self._nets_of[vertex]:
            others = [pin for pin in pins if pin != vertex]
            blocks = [part[pin] for pin in others]
            for block, change in ((source, -weight), (target, weight)):
                count = blocks.count(block)
                for pin in others:
                    if count == (part[pin] == block):  # only ``vertex`` makes the block worth anything to it
                        self.worth[pin][block] += change
                        changed.add(pin)
        part[vertex] = target
        return changed


def sums[T: np.number](index: Ints | Ids, table: npt.NDArray[T], size: int) -> npt.NDArray[T]:
    """Row i of the result is the sum of the rows of ``table`` whose ``index`` is i."""
    totals = np.zeros((size, table.shape[1]), dtype=table.dtype)
    for total, column in zip(totals.T, table.T, strict=True):
        np.add.at(total, index, column)
    return totals
