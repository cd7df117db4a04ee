"""Makes a redistribution plan: which accounts move to which cluster, in which order, and what that saves.

The input is a *window*, a sample of recent transactions. A partition overfits the traffic that it was made
from. For example, with uniform random traffic, a partition lowers the cross-cluster share of its own window
from 66.7 % to 40.9 %, yet saves nothing on new traffic.

So the planner holds out a part of the window, makes a *trial* partition from the rest, and evaluates it on
the held-out part. The difference between the trial's results on the two parts measures the overfitting, and
is used to correct the prediction for the final plan (ADR 52 has the measurements). If the trial saves too
little, or the window has too few transactions, the plan is refused and nothing moves.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, seed_state
from consensus.redistribution.partitioner.gains import rows, terms
from consensus.redistribution.partitioner.hypergraph import Hypergraph, costs, imbalances, limits
from consensus.redistribution.partitioner.order import greedy
from consensus.redistribution.partitioner.portfolio import FLAT, QUICK, homeward, judged, key, partition
from consensus.redistribution.partitioner.refine import Observer, refine
from consensus.redistribution.partitioner.request import NO_STRUCTURE, TRANSFERS_PER_ACCOUNT_MIN, coverage
from consensus.redistribution.partitioner.window import Window, cross_shard_pct, hypergraph, split

__all__ = ["TRANSFERS_PER_ACCOUNT_MIN", "Options", "Plan", "plan"]

GAIN_MIN_POINTS: Final = 2.0
"""Percentage points by which a plan must lower the cross-shard share on held-out traffic."""
LOAD_GAIN_MIN_POINTS: Final = 5.0
"""A plan is also accepted if it lowers the load imbalance by this many percentage points."""
SCALE: Final = 8
"""The integer weight of one transaction.

It is above 1 so that the price of a move, also an integer, can be a fraction of a transaction.
"""
ERRORS_MIN: Final = 3.0
"""The drop in the cross-shard share must also exceed this many standard errors, to rule out noise."""
HELD_OUT_SHARE: Final = (0.2, 0.5)
HELD_OUT: Final = 2_500
"""Number of transactions to hold out, clamped to ``HELD_OUT_SHARE`` of the window."""
FADES: Final = 2
"""The exponent in the estimate of how much the final plan overfits.

The final plan uses the whole window, so it overfits less than the trial. The estimate is the trial's
overfitting times ``training_share ** FADES``. The exponent was measured (ADR 52).
"""
SETTLED_PCT: Final = 25.0
"""Selects the likely cause that is reported when a plan saves too little.

Below this cross-shard share, the placement is already good. Otherwise, the traffic has no groups. With a
random placement, half or more of the transactions would cross clusters.
"""
TABLE_SHARES: Final = (0.05, 0.1, 0.25, 0.5, 0.75, 1.0)
"""The fractions of a plan's moves for which ``Plan.table`` reports the benefit."""


@dataclass(frozen=True, slots=True)
class Options:
    """The constraints of a plan.

    Attributes:
        k: the number of clusters.
        epsilon: the allowed imbalance of accounts.
        load_epsilon: the allowed imbalance of load, or None to ignore load.
        price: how many cross-cluster transactions of the window a move must save, rounded to eighths. The
            default is 0.5. With ``flat_only`` it is 1.25, so that noise does not move accounts.
        max_moves: maximum number of accounts to move, or None for no limit.
        flat_only: only refine the present placement, for a bank that has been partitioned before.
        transient: the allowed imbalance while the plan is carried out, of accounts and of load.
        seed: the seed of all random choices.
    """

    k: int
    epsilon: float = 0.03
    load_epsilon: float | None = 0.03
    price: float | None = None
    max_moves: int | None = None
    flat_only: bool = False
    transient: float = 0.1
    seed: int = 0

    @property
    def price_in_scale(self) -> int:
        """The price in units of ``1 / SCALE`` transactions."""
        default = 1.25 if self.flat_only else 0.5
        return round(SCALE * (default if self.price is None else self.price))


class Move(NamedTuple):
    """One account's move, and the reason for it. The counts assume that the earlier moves are done.

    Attributes:
        saved: how many cross-cluster transactions of the window the move saves.
        here, there: the transactions that the account shares with accounts of its old and its new cluster.
        load: the number of accesses to the account.
    """

    account: int
    source: int
    target: int
    saved: int
    here: int
    there: int
    load: int


class Figures(NamedTuple):
    """How good a placement is, measured on ``window`` transactions."""

    cross_shard_pct: float
    load_imbalance_pct: float
    account_imbalance_pct: float
    window: int


class Benefit(NamedTuple):
    """The costs after the first ``moves`` moves, measured on the plan's window.

    ``km1`` is the sum, over all transactions, of the number of clusters that each touches beyond the first.
    """

    moves: int
    cross_shard_pct: float
    km1: int


@dataclass(frozen=True, slots=True)
class Plan:
    """A plan, or the reason why it was refused.

    Attributes:
        id: a digest of the moves; equal plans have equal ids.
        status: ``planned`` or ``refused``.
        reason: why the plan was refused; otherwise empty.
        moves: the moves in their order; accounts are vertices, numbered from 0.
        before: figures of the present placement, on the window.
        predicted: figures after all moves; the cross-shard share is the one expected on new traffic.
        table: the costs that remain if only a part of the moves is made (see ``TABLE_SHARES``).
        method: the partitioner's method that found the placement.
    """

    id: str
    status: str
    reason: str
    moves: list[Move]
    before: Figures
    predicted: Figures
    table: list[Benefit] = field(default_factory=list)
    method: str = ""


def plan(
    seen: Window,
    current: Ids,
    options: Options,
    *,
    locked: Flags | None = None,
    observer: Observer | None = None,
) -> Plan:
    """Make a plan from the placement ``current``, shape (n,); the same arguments give the same plan.

    ``seen`` is the window of traffic. ``locked``, shape (n,), flags accounts that must not move. ``observer``
    receives the trace events of the search.

    Raises:
        ValueError: the placement does not fit the window, or an option is out of range.
    """
    current = np.ascontiguousarray(current, dtype=np.int32)
    if options.price_in_scale < 0 or (options.max_moves is not None and options.max_moves < 0):
        raise ValueError("price, max_moves: must be 0 or more")
    occurrences = np.repeat(seen.weight, np.diff(seen.start))
    covered = coverage(seen.count, np.bincount(seen.accounts, occurrences, seen.vertices))
    if not covered.is_enough:
        before = _figures(seen, hypergraph(seen), current, options.k)
        return _refused(covered.refusal, before, before)
    min_share, max_share = HELD_OUT_SHARE
    held_out_share = min(max(HELD_OUT / seen.count, min_share), max_share)
    training_part, held_out_part = split(seen, 1 - held_out_share, options.seed)
    # Scale up the training part's weights, so that price and limits mean the same as for the whole window.
    factor = round(SCALE * seen.count / max(training_part.count, 1))
    with ThreadPoolExecutor(1) as pool:
        whole_graph: list[Future[Hypergraph]] = []
        trial, trial_method = _find_placement(
            _scaled(hypergraph(training_part), factor), current, options, locked, _trial_observer(observer),
            # Build the whole window's hypergraph only after the trial search, to limit peak memory.
            after_search=lambda: whole_graph.append(pool.submit(hypergraph, seen)),
        )  # fmt: skip
        graph = _scaled(whole_graph[0].result(), SCALE)
    before = _figures(seen, graph, current, options.k)
    held_out_pct_before = cross_shard_pct(held_out_part, current)
    held_out_pct_after = cross_shard_pct(held_out_part, trial)
    gain = held_out_pct_before - held_out_pct_after
    overfitting = held_out_pct_after - cross_shard_pct(training_part, trial)
    trial_figures = _figures(held_out_part, hypergraph(held_out_part), trial, options.k)
    load_gain = before.load_imbalance_pct - trial_figures.load_imbalance_pct
    improves_load = options.load_epsilon is not None and load_gain >= LOAD_GAIN_MIN_POINTS
    cross_share = held_out_pct_before / 100
    # The standard error of a difference of two proportions, in percentage points.
    standard_error = 100 * (2 * cross_share * (1 - cross_share) / max(held_out_part.count, 1)) ** 0.5
    min_gain = max(GAIN_MIN_POINTS, ERRORS_MIN * standard_error)
    if gain < min_gain and not improves_load:
        predicted = before._replace(cross_shard_pct=round(held_out_pct_after, 3))
        return _refused(_not_worth_it(held_out_pct_before, held_out_pct_after, min_gain), before, predicted)
    # The trial was made from most of the window, so its partition is a good start for all of it.
    start = None if trial_method == FLAT else trial
    target, method = _find_placement(graph, current, options, locked, observer, start=start)
    move_rows = _ordered_moves(graph, current, target, options)
    after = _figures(seen, graph, target, options.k)
    predicted_pct = after.cross_shard_pct + overfitting * (1 - held_out_share) ** FADES
    after = after._replace(cross_shard_pct=round(min(max(predicted_pct, 0.0), 100.0), 3))
    table = _benefit_table(seen, graph, current, move_rows, options.k)
    planned_moves = [_move_from_row(row) for row in move_rows.tolist()]
    return Plan(_digest(planned_moves), "planned", "", planned_moves, before, after, table, method)


def _not_worth_it(before: float, after: float, needed: float) -> str:
    """The reason for a plan that is refused because its trial saved too little."""
    cause = (
        "accounts that trade with each other share a cluster already"
        if before < SETTLED_PCT
        else "accounts trade with all others alike, not in groups"
    )
    return (
        f"{NO_STRUCTURE}: {before:.1f} % of the transactions cross clusters now, and with the best plan found"
        f" {after:.1f} % would; a plan must save at least {needed:.1f} points. The likely cause: {cause}"
    )


def _trial_observer(observer: Observer | None) -> Observer | None:
    """Mark the events for ``observer`` as those of the trial."""
    if observer is None:
        return None
    return lambda event: observer({**event, "trial": True})


def _find_placement(
    graph: Hypergraph,
    current: Ids,
    options: Options,
    locked: Flags | None,
    observer: Observer | None,
    start: Ids | None = None,
    after_search: Callable[[], None] | None = None,
) -> tuple[Ids, str]:
    """The new placement, within limits, prices and budget, and the method that found it.

    ``after_search`` is called after the search, when its memory and one core are free.
    """
    k, price, budget = options.k, options.price_in_scale, options.max_moves
    limit = limits(graph, k, options.epsilon, options.load_epsilon)
    result = partition(
        graph, k, limit, options.seed, current=current, price=price, locked=locked,
        flat_only=options.flat_only, start=start, effort=QUICK, observer=observer,
    )  # fmt: skip
    if after_search is not None:
        after_search()
    pull = homeward(graph, current, k, price)
    seeds = seed_state(options.seed)
    part, method = result.part, result.method
    if method != FLAT:
        # Accounts whose move does not save its price stay where they are.
        term = terms(limit, k, pull=pull, locked=locked)
        part, _gain, _overload = refine(rows(graph), part, k, term, seeds, stall=QUICK.stall)
    if budget is None or int((part != current).sum()) <= budget:
        return part, method
    # Too many moves. Refine twice within the budget: once starting from the best ``budget`` moves, and once
    # from the current placement. Take the better result.
    bounded = terms(limit, k, pull=pull, home=current, budget=budget, locked=locked)
    moves = _ordered_moves(graph, current, part, options)[:budget]
    truncated = current.copy()
    accounts, targets = moves[:, 0], moves[:, 2]
    truncated[accounts] = targets
    results = []
    for initial, initial_method in ((truncated, method), (current, FLAT)):
        refined, _gain, _overload = refine(rows(graph), initial, k, bounded, seeds, stall=QUICK.stall)
        results.append(judged(graph, refined, k, limit, current, initial_method))
    best = min(results, key=lambda candidate: key(candidate, price))
    return best.part, best.method


def _ordered_moves(graph: Hypergraph, current: Ids, target: Ids, options: Options) -> Ints:
    """The moves from ``current`` to ``target``, best first, as rows with the fields of :class:`Move`."""
    slack = options.transient
    limit = limits(graph, options.k, slack, None if options.load_epsilon is None else slack)
    return greedy(rows(graph), terms(limit, options.k), current, target, options.k)


def _figures(window: Window, graph: Hypergraph, part: Ids, k: int) -> Figures:
    accounts, load = imbalances(graph, part, k)
    return Figures(
        round(cross_shard_pct(window, part), 3), round(100 * load, 3), round(100 * accounts, 3), window.count
    )


def _benefit_table(window: Window, graph: Hypergraph, current: Ids, moves: Ints, k: int) -> list[Benefit]:
    part, done, table = current.copy(), 0, []
    km1, _cut = costs(graph, part, k)
    for count in sorted({int(share * len(moves)) for share in TABLE_SHARES}):
        accounts, _sources, targets, saved = moves[done:count, :4].T
        part[accounts] = targets
        km1 -= int(saved.sum())
        done = count
        table.append(Benefit(count, round(cross_shard_pct(window, part), 3), km1 // SCALE))
    return table


def _scaled(graph: Hypergraph, factor: int) -> Hypergraph:
    return replace(graph, net_weight=graph.net_weight * factor)


def _move_from_row(row: list[int]) -> Move:
    account, source, target, saved, here, there, load = row
    return Move(account, source, target, saved // SCALE, here // SCALE, there // SCALE, load)


def _digest(moves: list[Move]) -> str:
    text = ";".join(f"{move.account},{move.source},{move.target}" for move in moves)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _refused(reason: str, before: Figures, predicted: Figures) -> Plan:
    return Plan(_digest([]), "refused", reason, [], before, predicted)
