"""The hypergraph partitioner: runs several methods and returns the best result.

A partition assigns each vertex (an account) to one of k *blocks* (clusters). No method is best for all
traffic:

* The *flat* method refines the current placement by moving single vertices. It moves few accounts, and is
  best if many accounts trade with a few hubs.
* The *multilevel* method coarsens the hypergraph and partitions it from scratch. It is best if communities of
  accounts are scattered over the clusters.
* A *V-cycle* runs the multilevel method again, starting from that method's best result so far.

Results are compared first by *overload*, the amount by which blocks exceed their limits. Ties are decided by
the cost *km1* plus a fixed *price* for each account that has to move. km1 counts the blocks that each *net*
(transaction) touches beyond its first.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner import K_MAX
from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, seed_state
from consensus.redistribution.partitioner.division import FLAT, FROM_TRIAL, Division
from consensus.redistribution.partitioner.gains import make_terms
from consensus.redistribution.partitioner.hypergraph import (
    ACCOUNTS,
    Hypergraph,
    block_weights,
    costs,
    imbalances,
)
from consensus.redistribution.partitioner.initial import TRIES, Tries
from consensus.redistribution.partitioner.labels import block_numbers
from consensus.redistribution.partitioner.multilevel import multilevel
from consensus.redistribution.partitioner.refine import PATIENT, Observer, Stall, refine

WORK: Final = 1_200_000
"""The budget for V-cycles and repeated runs, so that large hypergraphs get fewer of them.

Each V-cycle uses up one unit per *pin*. A pin is one occurrence of a vertex in a net.
"""
WARM_START_CYCLES: Final = 1
"""The maximum number of V-cycles if the search starts from a partition that is already good."""


class Effort(NamedTuple):
    """How hard to search.

    Attributes:
        repeats: the maximum number of multilevel runs from scratch.
        cycles: the maximum number of V-cycles.
        tries: how many initial partitions to try in each multilevel run.
        stall: when a refinement gives up.
    """

    repeats: int
    cycles: int
    tries: Tries
    stall: Stall


THOROUGH: Final = Effort(repeats=6, cycles=3, tries=TRIES, stall=PATIENT)
"""The high search effort that is used when this partitioner is compared with others."""
QUICK: Final = Effort(
    repeats=1,
    cycles=2,
    tries=Tries(most=8, stall=Stall(share=0.25, fewest=0)),
    stall=Stall(share=0.08, most=2_000, least=0.01, few=0.002),
)
"""The search effort for redistribution plans.

On a bank's traffic, it finds partitions as good as those of ``THOROUGH``, in a quarter of the time.
"""


@dataclass(frozen=True, slots=True)
class Result:
    """A partition and its costs.

    Attributes:
        part: the block of each vertex.
        km1: the cost that the search minimizes (see the module docstring).
        cut: the total weight of the nets that touch more than one block.
        overload: 0 if all limits are met.
        moved: the number of accounts that would have to move.
        division: the method that has found it, and that method's steps.
        rivals: the best result of each other method that :func:`partition` has run.
    """

    part: Ids
    km1: int
    cut: int
    overload: float
    moved: int
    division: Division
    rivals: tuple[Division, ...] = ()

    @property
    def method(self) -> str:
        return self.division.method


def partition(
    graph: Hypergraph,
    k: int,
    limit: Ints,
    seed: int,
    *,
    current: Ids | None = None,
    price: int = 0,
    locked: Flags | None = None,
    flat_only: bool = False,
    multilevel_only: bool = False,
    start: Ids | None = None,
    effort: Effort = THOROUGH,
    observer: Observer | None = None,
) -> Result:
    """Partition into ``k`` blocks; the same arguments give the same result.

    Args:
        graph: the hypergraph, with n vertices.
        k: the number of blocks, from 2 to ``K_MAX``.
        limit: shape (2,): maximum accounts and load per block
            (:func:`~consensus.redistribution.partitioner.hypergraph.limits`).
        seed: the seed of the random number generator.
        current: shape (n,): the current placement. The flat method starts from it, and the blocks of other
            results are renumbered to match it.
        price: by how much moving one account must lower km1.
        locked: shape (n,): flags for vertices that must not move. It requires ``current``.
        flat_only: only refine ``current``.
        multilevel_only: only partition from scratch, and run no V-cycles.
        start: shape (n,): a good partition of a similar hypergraph. If it is given, only V-cycles are run,
            and they start from it.
        effort: how hard to search.
        observer: receives trace events of the search; None avoids the overhead.

    Raises:
        ValueError: ``k`` is out of range, or the arguments contradict each other.
    """
    _check_arguments(graph, k, current, locked, flat_only)
    is_locked = np.zeros(0, dtype=np.bool_) if locked is None or not locked.any() else locked
    terms = make_terms(limit, k, pull=stay_rewards(graph, current, k, price), locked=is_locked)
    fixed = (
        np.where(is_locked, current, -1).astype(np.int32) if current is not None and len(is_locked) else None
    )

    def refined(part: Ids, pass_observer: Observer | None = None) -> Ids:
        return refine(
            graph, part, k, terms, seed_state(seed), stall=effort.stall,
            observer=pass_observer, label={"method": FLAT},
        )[0]  # fmt: skip

    def evaluated(division: Division) -> Result:
        if current is not None and fixed is None and division.method != FLAT:
            division = division.renumbered(block_numbers(graph, division.part, current, k))
        result = evaluate_partition(graph, division, k, limit, current)
        report_quality(observer, graph, result, k)
        return result

    # The flat method runs on a second core. Its events wait, so that their order is always the same.
    flat_events: list[dict[str, Any]] = []
    with ThreadPoolExecutor(1) as pool:
        flat = None
        if current is not None and (flat_only or (start is None and not multilevel_only)):
            flat = pool.submit(refined, current, observer and flat_events.append)
        start = None if flat_only or multilevel_only else start
        results = [] if start is None else [evaluated(Division(FROM_TRIAL).then("place", start))]
        repeats, cycles = (0, 0) if flat_only else rounds(graph, effort, again=start is not None)
        run = partial(
            multilevel, graph, k, limit, seed_state(seed), fixed=fixed, stall=effort.stall, observer=observer
        )
        results += [evaluated(run(tries=effort.tries)) for _ in range(repeats)]
        for _ in range(0 if multilevel_only else cycles):
            results.append(evaluated(run(start=min(results, key=partial(result_sort_key, price=0)).part)))
    if flat is not None:
        flat_part = flat.result()
        while observer and flat_events:
            observer(flat_events.pop(0))
        results.insert(0, evaluated(Division(FLAT).then("refine", flat_part)))  # first, so that it wins a tie
    best, *others = sorted(results, key=partial(result_sort_key, price=price))
    if price and best.method != FLAT:  # the only method that knows the price; undo the moves that save less
        best = evaluate_partition(graph, best.division.then("refine", refined(best.part)), k, limit, current)
    report_quality(observer, graph, best, k, final=True)
    rivals = {other.method: other.division for other in reversed(others) if other.method != best.method}
    return replace(best, rivals=tuple(rivals.values()))


def rounds(graph: Hypergraph, effort: Effort = THOROUGH, *, again: bool = False) -> tuple[int, int]:
    """How many multilevel runs from scratch, and how many V-cycles, a search of ``graph`` will make.

    A *V-cycle* is a multilevel run that starts from the best partition so far. Each run of either kind
    reports its quality to the search's observer once. Set ``again`` if the search starts from a good
    partition.
    """
    affordable_cycles = WORK // max(len(graph.pins), 1)
    if again:
        return 0, min(effort.cycles, affordable_cycles, WARM_START_CYCLES)
    affordable_repeats = affordable_cycles // 4  # a run from scratch is budgeted as four V-cycles
    return max(1, min(effort.repeats, affordable_repeats)), min(effort.cycles, affordable_cycles)


def result_sort_key(result: Result, price: int) -> tuple[float, int]:
    """Sorts partitions best first: by overload, then by cost plus ``price`` per moved account."""
    return result.overload, result.km1 + price * result.moved


def stay_rewards(graph: Hypergraph, current: Ids | None, k: int, price: int) -> Ints:
    """Build the *pull* array, shape (n, k), which rewards each vertex for staying in its current block.

    The reward is ``price`` per account. If moves have no price, the array has shape (0, k).
    """
    if current is None or price == 0:
        return np.zeros((0, k), dtype=np.int64)
    pull = np.zeros((graph.vertices, k), dtype=np.int64)
    pull[np.arange(graph.vertices), current] = price * graph.vertex_weight[:, ACCOUNTS]
    return pull


def evaluate_partition(
    graph: Hypergraph, division: Division, k: int, limit: Ints, current: Ids | None
) -> Result:
    part = division.part.astype(np.int32)
    km1, cut = costs(graph, part)
    # The overload is the sum of the amounts above the limits, each as a fraction of its limit.
    excess = np.maximum(block_weights(graph, part, k) - limit, 0) / np.maximum(limit, 1)
    moved = 0 if current is None else int(graph.vertex_weight[part != current, ACCOUNTS].sum())
    return Result(part, km1, cut, float(excess.sum()), moved, division)


def report_quality(
    observer: Observer | None, graph: Hypergraph, result: Result, k: int, *, final: bool = False
) -> None:
    """Send the quality of a result to the observer."""
    if observer is not None:
        max_imbalance = max(imbalances(graph, result.part, k))
        observer(
            {
                "k": "hg.quality", "km1": result.km1, "imbalance": round(max_imbalance, 6),
                "method": result.method, "moved": result.moved, "final": final,
            }
        )  # fmt: skip


def _check_arguments(
    graph: Hypergraph, k: int, current: Ids | None, locked: Flags | None, flat_only: bool
) -> None:
    if not 2 <= k <= K_MAX:
        raise ValueError(f"k: must be 2 to {K_MAX}, not {k}")
    if graph.vertices < k:
        raise ValueError(f"k: {graph.vertices} vertices cannot fill {k} blocks")
    if current is None and (flat_only or locked is not None):
        raise ValueError("current: needed to refine it and to lock vertices where they are")
    if current is not None and (
        len(current) != graph.vertices or int(current.min()) < 0 or int(current.max()) >= k
    ):
        raise ValueError(f"current: expected a block from 0 to {k - 1} for each of {graph.vertices} vertices")
    if locked is not None and len(locked) != graph.vertices:
        raise ValueError(f"locked: expected a flag for each of {graph.vertices} vertices")
