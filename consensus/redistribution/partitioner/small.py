"""Hypergraphs that are small enough to partition by hand.

This module cuts such a graph out of a large one, and gets the partitioner's steps on it, move by move.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

import msgspec
import numpy as np

from consensus import child
from consensus.files.small_graph import Net, SmallGraph
from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.traffic import Ids, Ints

PIECE_HALF: Final = 7
"""A piece of a large graph consists of two neighbourhoods of this many vertices."""
TIMEOUT_S: Final = 60.0


class Position(msgspec.Struct):
    """The state of a Fiduccia-Mattheyses (FM) pass just before one of its moves.

    Attributes:
        buckets: the vertices that have not moved yet in this pass, grouped by gain, the highest first.
        blocked: the vertices for which the other side has no room.
        chosen: the vertex that moves next; None at the end of the pass.
    """

    sides: list[int]
    cut: int
    gains: list[int]
    buckets: list[list[int]]
    blocked: list[int]
    chosen: int | None


class Pass(msgspec.Struct):
    """The recorded states of one Fiduccia-Mattheyses pass, move by move.

    Only the first ``kept`` moves (the best prefix) are kept, so the pass's result is ``positions[kept]``.
    """

    positions: list[Position]
    kept: int


class Level(msgspec.Struct):
    """One level of a run, with the FM passes that were made on it.

    ``members`` has, for each vertex of the level, the vertices of the input that are fused in it.
    """

    members: list[list[int]]
    nets: list[Net]
    passes: list[Pass]


class Steps(msgspec.Struct):
    """The recorded steps of two methods on the same small graph.

    ``flat`` is Fiduccia-Mattheyses refinement alone, from the graph's initial partition. ``levels`` is a
    multilevel run, the finest level first.
    """

    limit: int
    flat: Level
    levels: list[Level]


def step(graphs: Sequence[SmallGraph]) -> list[Steps]:
    """Partition each of the small ``graphs``, and return the partitioner's recorded steps.

    The work is done by :mod:`.stepped`, in another process.
    """
    steps: list[Steps] = child.call(
        f"{__package__}.stepped:steps_of_each",
        graphs,
        environment={"NUMBA_DISABLE_JIT": "1"},
        timeout_s=TIMEOUT_S,
    )
    return steps


class Large:
    """A hypergraph of any size, in which net e has the pins ``pins[start[e]:start[e + 1]]``."""

    def __init__(self, vertices: int, start: Ints, pins: Ids, weight: Ints | None = None) -> None:
        self.vertices, self.pins = vertices, pins
        self.weight = np.ones(len(start) - 1, dtype=np.int64) if weight is None else weight
        self._nets = Nets(vertices, start, pins.astype(np.intp), self.weight)

    def ties(self, chosen: Sequence[int]) -> Ints:
        """How strongly each vertex is connected to the vertices ``chosen``; 0 for those themselves.

        Each net of the vertex adds its weight once for every chosen vertex in it.
        """
        touching = np.bincount(self._nets.net_of[np.isin(self.pins, chosen)], minlength=len(self.weight))
        ties = np.bincount(self.pins, (touching * self.weight)[self._nets.net_of], self.vertices).astype(
            np.int64
        )
        ties[list(chosen)] = 0
        return ties

    def busiest(self) -> int:
        return int(self._nets.degrees().argmax())

    def piece(self, around: int, blocks: Ids | None = None) -> tuple[list[int], list[int]]:
        """Cut out a small set of vertices that consists of two neighbourhoods.

        One is the vertex ``around`` with its closest partners. The other is a vertex that trades only a
        little with those, with its own closest partners.

        If the ``blocks`` of a partition are given, the vertices come in about equal numbers from the block of
        ``around`` and from the block that it trades with most. Returns the vertices, and those two blocks.
        """
        pair: list[int] = []
        if blocks is not None:
            by_block = np.bincount(blocks, self.ties([around]), minlength=2)
            by_block[blocks[around]] = -1
            pair = [int(blocks[around]), int(by_block.argmax())]
        chosen, neighbourhood = [around], [around]
        while len(chosen) < 2 * PIECE_HALF:
            ties = self.ties(neighbourhood)
            ties[chosen] = 0
            if blocks is not None:
                held = Counter(blocks[chosen].tolist())
                ties[~np.isin(blocks, [block for block in pair if held[block] < PIECE_HALF])] = 0
            if not ties.any():
                if len(neighbourhood) == len(chosen):
                    break
                neighbourhood = chosen.copy()
                continue
            if len(chosen) == PIECE_HALF:
                neighbourhood = []
                vertex = min(np.flatnonzero(ties == ties[ties > 0].min())[:8], key=self._overlap_with(ties))
            else:
                vertex = ties.argmax()
            chosen.append(int(vertex))
            neighbourhood.append(int(vertex))
        if blocks is not None:  # one block may have run out of partners
            fewer, more = sorted(([v for v in chosen if blocks[v] == block] for block in pair), key=len)
            chosen = fewer + more[: len(fewer) + 2]
        return sorted(chosen), pair

    def _overlap_with(self, ties: Ints) -> Callable[[int], int]:
        return lambda vertex: int(self.ties([vertex]) @ ties)

    def left_out_of(self, chosen: Sequence[int]) -> list[int]:
        """The pins that :meth:`nets_among` drops from its nets."""
        inside = np.isin(self.pins, chosen)
        is_kept = np.bincount(self._nets.net_of[inside], minlength=len(self.weight)) > 1
        return sorted(set(self.pins[is_kept[self._nets.net_of] & ~inside].tolist()))

    def nets_among(self, chosen: Sequence[int]) -> list[Net]:
        """The nets that join two or more of the vertices ``chosen``, the heaviest first.

        Other pins are dropped, and each remaining pin is given as its index in ``chosen``.
        """
        nets = self._nets.among(np.array(chosen, dtype=np.intp))
        return [Net(pins, weight) for weight, pins in nets.heaviest()]
