"""Runs the partitioner to split a small hypergraph in two, and records its state before each move.

The real :func:`~.fm.fm_pass`, :func:`~.refine.refine` and :func:`~.multilevel.multilevel` run, but a few of
the functions that they call are replaced by recording wrappers. That is impossible in compiled code, so this
module runs in a child process, with ``NUMBA_DISABLE_JIT=1``.
"""

from collections.abc import Callable
from itertools import pairwise
from types import FunctionType
from typing import Any, Final

import msgspec
import numpy as np

from consensus.files.small_graph import Net, SmallGraph, graph_of
from consensus.redistribution.partitioner import fm
from consensus.redistribution.partitioner.buckets import Buckets
from consensus.redistribution.partitioner.coarsen import contract
from consensus.redistribution.partitioner.compiled import INTERPRETED, Ids, seed_state
from consensus.redistribution.partitioner.gains import (
    State,
    Terms,
    fits,
    gain_of,
    make_terms,
)
from consensus.redistribution.partitioner.hypergraph import Hypergraph, build
from consensus.redistribution.partitioner.multilevel import multilevel
from consensus.redistribution.partitioner.refine import refine
from consensus.redistribution.partitioner.small import Level, Pass, Position, Steps

COARSEST_VERTICES_PER_BLOCK: Final = 2
"""The number of vertices per block at which the coarsening of a small graph stops.

The real planner stops at 40 per block, which would leave a small graph without any coarser level.
"""


@np.errstate(over="ignore")  # the random number generator wraps around on purpose
def steps_of(small: SmallGraph) -> Steps:
    if not INTERPRETED:
        raise RuntimeError("the partitioner can be stepped only with NUMBA_DISABLE_JIT=1")
    count = len(small.sides)
    graph = build(
        np.cumsum([0, *(len(net.pins) for net in small.nets)]),
        np.array([pin for net in small.nets for pin in net.pins], dtype=np.int32),
        np.array([net.weight for net in small.nets], dtype=np.int64),
        np.ones((count, 2), dtype=np.int64),
    )
    limit = np.array([small.limit, count], dtype=np.int64)
    # To save time, FM skips the vertices that are on no cut net, unless a block pulls at them. An equal pull
    # from both blocks changes no gain, and makes it look at every free vertex, as it does in textbooks.
    pull = np.ones((count, 2), dtype=np.int64)
    singles = [[vertex] for vertex in range(count)]
    flat, levels = _level(graph, singles), [_level(graph, singles)]

    def on_contract(fine: Hypergraph, onto: Ids, size: int) -> Hypergraph:
        members: list[list[int]] = [[] for _ in range(size)]
        for accounts, vertex in zip(levels[-1].members, onto, strict=True):
            members[vertex] += accounts
        coarse = contract(fine, onto, size)
        levels.append(_level(coarse, [sorted(accounts) for accounts in members]))
        return coarse

    def on_refine(*arguments: Any, **options: Any) -> Any:
        level = next(level for level in reversed(levels) if not level.passes)
        return _recording_refine(level)(*arguments, **options)

    start = np.array(small.sides, dtype=np.int32)
    _recording_refine(flat)(graph, start, 2, make_terms(limit, 2, pull=pull), seed_state(0))
    _calling(
        multilevel,
        contract=on_contract,
        refine=on_refine,
        COARSEST_VERTICES_PER_BLOCK=COARSEST_VERTICES_PER_BLOCK,
    )(graph, 2, limit, seed_state(0), pull=pull)
    return Steps(small.limit, flat, levels)


def steps_of_each(graphs: list[SmallGraph]) -> list[Steps]:
    return [steps_of(graph) for graph in graphs]


def steps_json(request: str) -> bytes:
    """The partitioner's steps on a small graph, as JSON, for the playground.

    ``request`` is a JSON object that describes the graph by the same fields as its URL does: ``nets``,
    ``sides`` and ``limit``.
    """
    fields = msgspec.json.decode(request)
    return msgspec.json.encode(
        steps_of(graph_of(*(fields.get(key, "") for key in ("nets", "sides", "limit"))))
    )


def _calling(function: Callable[..., Any], **names: Any) -> Callable[..., Any]:
    """A copy of ``function`` in which the global variables ``names`` have the given values."""
    copy = FunctionType(function.__code__, function.__globals__ | names, argdefs=function.__defaults__)
    copy.__kwdefaults__ = function.__kwdefaults__
    return copy


def _recording_refine(level: Level) -> Callable[..., Any]:
    positions: list[Position] = []

    def on_choice(graph: Hypergraph, state: State, term: Terms, buckets: Buckets, *rest: Any) -> Any:
        vertex, target = fm._choose_move(graph, state, term, buckets, *rest)
        positions.append(_position(graph, state, term, buckets, None if vertex < 0 else vertex))
        return vertex, target

    def on_pass(*arguments: Any) -> fm.Pass:
        result: fm.Pass = _calling(fm.fm_pass, _choose_move=on_choice)(*arguments)
        level.passes.append(Pass(positions.copy(), kept=len(result.moves)))
        positions.clear()
        return result

    return _calling(refine, fm_pass=on_pass)


def _level(graph: Hypergraph, members: list[list[int]]) -> Level:
    spans = zip(pairwise(graph.net_start), graph.net_weight, strict=True)
    return Level(
        members, [Net(graph.pins[start:end].tolist(), int(weight)) for (start, end), weight in spans], []
    )


def _position(graph: Hypergraph, state: State, term: Terms, buckets: Buckets, chosen: int | None) -> Position:
    moves = [(vertex, 1 - int(side)) for vertex, side in enumerate(state.part)]
    by_bucket: dict[int, list[int]] = {}
    for target, bucket in zip(*np.nonzero(buckets.head >= 0), strict=True):
        vertex = buckets.head[target, bucket]
        while vertex >= 0:
            by_bucket.setdefault(int(bucket), []).append(int(vertex))
            vertex = buckets.after[vertex, target]
    return Position(
        sides=state.part.tolist(),
        cut=int(graph.net_weight[state.pins_in.all(axis=1)].sum()),
        gains=[gain_of(state, term, *move) for move in moves],
        buckets=[by_bucket[bucket] for bucket in sorted(by_bucket, reverse=True)],
        blocked=[vertex for vertex, target in moves if not fits(graph, state, term, vertex, target)],
        chosen=chosen,
    )
