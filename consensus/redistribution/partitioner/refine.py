"""Improves one partition of a hypergraph.

A partition assigns each vertex to one of k *blocks*. The amount by which blocks exceed their limits is the
*overload*. Refinement first *rebalances*: it moves vertices out of overloaded blocks. Then it runs
Fiduccia-Mattheyses passes (:mod:`.fm`), which move one vertex at a time, until they stop reducing the cost.
The reduction in cost is the *gain*.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints, Seeds
from consensus.redistribution.partitioner.fm import fm_pass, rebalance
from consensus.redistribution.partitioner.gains import Terms, compute_state, overload
from consensus.redistribution.partitioner.hypergraph import Hypergraph

PASSES_MAX: Final = 20


class Stall(NamedTuple):
    """When a refinement gives up.

    Attributes:
        share: a pass stops after ``share * vertices`` moves without improvement.
        most: the upper bound of that number of moves.
        fewest: the lower bound of that number of moves.
        least: the refinement stops after a pass that gains at most this fraction of the first pass's gain.
        few: the refinement also stops after a pass that moves at most this fraction of the vertices.
    """

    share: float = 1.0
    most: int = 2**62
    least: float = 0.0
    fewest: int = 400
    few: float = 0.0

    def moves(self, vertices: int) -> int:
        """The number of moves without improvement after which a pass stops."""
        return max(self.fewest, min(int(self.share * vertices), self.most))


PATIENT: Final = Stall()
"""The most thorough setting: refinement continues until a pass gains nothing."""

type Observer = Callable[[dict[str, Any]], None]
"""A callback for the trace events of a search.

The field ``k`` of an event is its kind, which starts with ``hg.`` (hypergraph). The events lack the fields
``ts`` and ``plan``. Code that writes them to a trace must add both.
"""

MOVES_PER_EVENT: Final = 1_000


def refine(
    graph: Hypergraph,
    part: Ids,
    k: int,
    term: Terms,
    seeds: Seeds,
    *,
    passes: int = PASSES_MAX,
    stall: Stall = PATIENT,
    observer: Observer | None = None,
    label: dict[str, Any] | None = None,
) -> tuple[Ids, int, float]:
    """Refine a copy of ``part``.

    Args:
        graph: the hypergraph, with n vertices.
        part: shape (n,), blocks from 0 to k - 1.
        k: the number of blocks.
        term: the constraints, such as the limits of the blocks and the price of moving a vertex.
        seeds: the state of the random number generator, which is modified in place.
        passes: maximum number of passes.
        stall: when a pass, or the whole refinement, gives up.
        observer: receives the moves of each pass; None avoids the overhead.
        label: fields added to each event.

    Returns:
        The new partition, its gain over ``part``, and its overload. The price of the moves is already
        subtracted from the gain. The gain is negative if rebalancing cost more than the passes saved.
    """
    state = compute_state(graph, term, part.astype(np.int32, copy=True), k)
    total_gain = 0
    if overload(state, term) > 0:
        moves = rebalance(graph, state, term, seeds)
        total_gain += int(moves[:, 3].sum())  # column 3 is each move's gain
        report_moves(observer, {**(label or {}), "pass": 0, "why": "rebalance"}, moves)
    max_moves_without_gain = stall.moves(len(part))
    min_gain = 0.0
    for pass_number in range(1, passes + 1):
        overload_before = overload(state, term)
        moves, pass_gain = fm_pass(graph, state, term, seeds, max_moves_without_gain)
        total_gain += int(pass_gain)
        report_moves(observer, {**(label or {}), "pass": pass_number, "gain": int(pass_gain)}, moves)
        if pass_number == 1:
            min_gain = stall.least * max(0, int(pass_gain))
        is_negligible = pass_gain <= min_gain or len(moves) <= stall.few * len(part)
        # Even a negligible pass is followed by another if it reduced the overload.
        if not len(moves) or (is_negligible and overload(state, term) >= overload_before):
            break
    return state.part, total_gain, float(overload(state, term))


def report_moves(observer: Observer | None, label: dict[str, Any], moves: Ints) -> None:
    """Send moves to the observer, in events of bounded size."""
    if observer is None:
        return
    for offset in range(0, len(moves), MOVES_PER_EVENT):
        observer({"k": "hg.moves", **label, "moves": moves[offset : offset + MOVES_PER_EVENT].tolist()})
