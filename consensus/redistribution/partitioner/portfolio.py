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

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner import K_MAX
from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, Seeds, seed_state
from consensus.redistribution.partitioner.division import FLAT, FROM_TRIAL, MULTILEVEL, V_CYCLE, Division
from consensus.redistribution.partitioner.gains import Terms, make_terms, to_graph_arrays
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
from consensus.redistribution.partitioner.parallel import Parallel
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
    seeds = seed_state(seed)
    if multilevel_only:
        start, effort = None, effort._replace(cycles=0)
    locked_flags = np.zeros(0, dtype=np.bool_) if locked is None or not locked.any() else locked
    stay_reward = stay_rewards(graph, current, k, price)
    flat_constraints = make_terms(limit, k, pull=stay_reward, locked=locked_flags)
    run_flat = partial(_refine_flat, graph, current, k, flat_constraints, seed, effort)
    results: list[Result] = []

    def record_flat(part: Ids) -> None:
        # The flat result goes first, so that it wins a tie.
        results.insert(0, evaluate_partition(graph, Division(FLAT).then("refine", part), k, limit, current))
        report_quality(observer, graph, results[0], k)

    def run_multilevel(search_observer: Observer | None) -> None:
        def record(division: Division) -> Result:
            # Blocks cannot be renumbered if vertices are locked into them.
            if current is not None and not len(locked_flags):
                division = division.renumbered(block_numbers(graph, division.part, current, k))
            result = evaluate_partition(graph, division, k, limit, current)
            results.append(result)
            report_quality(search_observer, graph, result, k)
            return result

        fixed = None  # the block of each locked vertex, and -1 for the others
        if len(locked_flags) and current is not None:
            fixed = np.where(locked_flags, current, -1).astype(np.int32)
        _multilevel_search(graph, k, limit, seeds, fixed, start, effort, record, search_observer)

    if flat_only:
        record_flat(run_flat(observer))
    elif current is None or start is not None or multilevel_only:
        run_multilevel(observer)
    else:
        with Parallel(run_flat, record_flat, observer) as parallel:
            run_multilevel(parallel.second)
            parallel.join()
    best, *others = sorted(results, key=lambda candidate: result_sort_key(candidate, price))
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


def _refine_flat(
    graph: Hypergraph,
    current: Ids | None,
    k: int,
    constraints: Terms,
    seed: int,
    effort: Effort,
    observer: Observer | None,
) -> Ids:
    """Refine ``current`` directly, without coarsening."""
    part, _gain, _overload = refine(
        to_graph_arrays(graph),
        np.ascontiguousarray(current, dtype=np.int32),
        k,
        constraints,
        seed_state(seed),
        stall=effort.stall,
        observer=observer,
        label={"method": FLAT},
    )
    return part


def _multilevel_search(
    graph: Hypergraph,
    k: int,
    limit: Ints,
    seeds: Seeds,
    fixed: Ids | None,
    start: Ids | None,
    effort: Effort,
    record: Callable[[Division], Result],
    observer: Observer | None,
) -> None:
    """Partition from scratch several times, unless ``start`` is given; then run V-cycles on the best result.

    ``record`` is called with every partition. It stores and returns the :class:`Result`.
    """
    best: Result | None = None
    if start is not None:
        best = record(Division(FROM_TRIAL).then("place", start))
    repeats, cycles = rounds(graph, effort, again=start is not None)
    for _repeat in range(repeats):
        division = multilevel(
            graph, k, limit, seeds, fixed=fixed, tries=effort.tries, stall=effort.stall,
            observer=observer, label={"method": MULTILEVEL},
        )  # fmt: skip
        result = record(division)
        if best is None or result_sort_key(result, price=0) < result_sort_key(best, price=0):
            best = result
    assert best is not None
    # For a large hypergraph, ``cycles`` may be 0, and then ``start`` is not improved here. That is
    # acceptable, because most improvements to ``start`` are moves of single vertices. The planner makes such
    # moves afterwards, in its final refinement.
    for _cycle in range(cycles):
        division = multilevel(
            graph, k, limit, seeds, start=best.part, fixed=fixed, stall=effort.stall,
            observer=observer, label={"method": V_CYCLE},
        )  # fmt: skip
        result = record(division)
        if result_sort_key(result, price=0) < result_sort_key(best, price=0):
            best = result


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
    km1, cut = costs(graph, part, k)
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
