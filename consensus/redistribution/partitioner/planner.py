"""Makes a redistribution plan: which accounts move to which cluster, in which order, and what that saves.

A placement overfits the traffic that it was made from. For example, with uniform random traffic, it lowers
the cross-shard share of its window from 66.7 % to 40.9 %, yet saves nothing on new traffic.

So the planner holds out the newest part, makes a *trial* placement from the rest, and evaluates it on
the held-out part. The difference between the trial's results on the two parts measures the overfitting. The
prediction for the final plan is corrected for it (ADR 52 has the measurements). If the trial saves too
little, or the window has too few transactions, the plan is refused and nothing moves.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, seed_state
from consensus.redistribution.partitioner.gains import make_terms, to_graph_arrays
from consensus.redistribution.partitioner.hypergraph import Hypergraph, costs, imbalances, limits
from consensus.redistribution.partitioner.order import greedy
from consensus.redistribution.partitioner.portfolio import (
    FLAT,
    QUICK,
    evaluate_partition,
    partition,
    result_sort_key,
    stay_rewards,
)
from consensus.redistribution.partitioner.refine import Observer, refine
from consensus.redistribution.partitioner.request import (
    NO_STRUCTURE,
    PRICE,
    SETTLED_PCT,
    TRANSFERS_PER_ACCOUNT_MIN,
    coverage,
)
from consensus.redistribution.partitioner.window import Window, cross_shard_pct, hypergraph, split

__all__ = ["SETTLED_PCT", "TRANSFERS_PER_ACCOUNT_MIN", "Options", "Plan", "plan"]

GAIN_MIN_POINTS: Final = 2.0
"""Percentage points by which a plan must lower the cross-shard share on held-out traffic."""
LOAD_GAIN_MIN_POINTS: Final = 5.0
"""A plan is also accepted if it lowers the load imbalance by this many percentage points."""
SCALE: Final = 8
"""The integer weight of one transaction.

It is above 1 so that the price of a move, also an integer, can be a fraction of a transaction.
"""
STANDARD_ERRORS_MIN: Final = 3.0
"""The drop in the cross-shard share must also exceed this many standard errors, to rule out noise."""
HELD_OUT_SHARE: Final = (0.2, 0.5)
"""The smallest and the largest fraction of the window that may be held out."""
HELD_OUT: Final = 2_500
"""The number of transactions to hold out, within the bounds of ``HELD_OUT_SHARE``."""
OVERFITTING_EXPONENT: Final = 2
"""The exponent in the estimate of how much the final plan overfits.

The final plan uses the whole window, so it overfits less than the trial. The estimate is the trial's
overfitting times this power of the fraction of the window that the trial used.
The exponent was measured (ADR 52).
"""
BALANCE_PRICE: Final = 1e6
"""A price that no move earns, so that only those are made which the limits require."""
TABLE_SHARES: Final = (0.05, 0.1, 0.25, 0.5, 0.75, 1.0)
"""The fractions of a plan's moves for which ``Plan.table`` reports the benefit."""


@dataclass(frozen=True, slots=True)
class Options:
    """The constraints of a plan.

    Attributes:
        k: the number of clusters.
        epsilon: the allowed imbalance of accounts: the fraction by which a cluster may exceed the mean.
        load_epsilon: the allowed imbalance of load (accesses), or None to ignore load.
        price: how many cross-cluster transactions of the window a move must save, rounded to eighths. The
            default is 0.5. With ``flat_only`` it is 1.25, so that noise does not move accounts.
        max_moves: maximum number of accounts to move, or None for no limit.
        flat_only: only improve the current placement by single moves, instead of also partitioning from
            scratch. This suits a bank that has been partitioned before.
        transient: the allowed imbalance of both accounts and load while the plan is carried out.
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
        default = 1.25 if self.flat_only else PRICE
        return round(SCALE * (default if self.price is None else self.price))

    def check(self) -> None:
        if self.price_in_scale < 0 or (self.max_moves is not None and self.max_moves < 0):
            raise ValueError("price, max_moves: must be 0 or more")


class Move(NamedTuple):
    """One account's move, and the reason for it. The counts assume that the earlier moves are done.

    Attributes:
        saved: how many cross-cluster transactions of the window the move saves.
        here: the number of transactions that the account shares with accounts of its old cluster.
        there: the same for its new cluster.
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
    """How good a placement is. ``window`` is the number of transactions on which this was measured."""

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
        moves: the moves in their order; accounts are numbered from 0 here.
        before: figures of the current placement, measured on the window.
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


class Trial(NamedTuple):
    """How a placement did that was made without the fraction ``held_out_share`` of the window."""

    held_out_share: float
    training_pct: float
    pct_before: float
    pct_after: float
    """These two, and ``figures``, are measured on the held-out transactions."""
    figures: Figures

    @property
    def min_gain_points(self) -> float:
        cross_share = self.pct_before / 100
        # The standard error of a difference of two proportions, in percentage points.
        standard_error = 100 * math.sqrt(2 * cross_share * (1 - cross_share) / max(self.figures.window, 1))
        return max(GAIN_MIN_POINTS, STANDARD_ERRORS_MIN * standard_error)

    @property
    def lowers_share(self) -> bool:
        return self.pct_before - self.pct_after >= self.min_gain_points

    def refusal(self, before: Figures, options: Options) -> Plan | None:
        """The refused plan, if the trial has gained too little."""
        load_gain_points = before.load_imbalance_pct - self.figures.load_imbalance_pct
        improves_load = options.load_epsilon is not None and load_gain_points >= LOAD_GAIN_MIN_POINTS
        if self.lowers_share or improves_load:
            return None
        reason = _too_little_gain_reason(self.pct_before, self.pct_after, self.min_gain_points)
        return refused_plan(reason, before, before._replace(cross_shard_pct=round(self.pct_after, 3)))

    def balance_only(self, options: Options) -> Options | None:
        """The options for a rival plan, if the trial only evens the load: its other moves may fit noise."""
        if self.lowers_share or options.price == BALANCE_PRICE:
            return None
        return replace(options, price=BALANCE_PRICE, flat_only=True)

    def is_matched_by(self, rival: Plan) -> bool:
        """Whether ``rival`` does as well. Where many must leave a cluster, its single moves tear groups."""
        to_match_pct = self.pct_before if self.pct_before < SETTLED_PCT else self.pct_after
        loss_points = rival.predicted.cross_shard_pct - to_match_pct
        return rival.status == "planned" and loss_points < self.min_gain_points

    def prediction(self, on_window: Figures) -> Figures:
        """The figures of the final plan, corrected for overfitting."""
        overfitting_points = self.pct_after - self.training_pct
        correction = overfitting_points * (1 - self.held_out_share) ** OVERFITTING_EXPONENT
        predicted_pct = min(max(on_window.cross_shard_pct + correction, 0.0), 100.0)
        return on_window._replace(cross_shard_pct=round(predicted_pct, 3))


def held_out_share_of(transactions: int) -> float:
    min_share, max_share = HELD_OUT_SHARE
    return min(max(HELD_OUT / transactions, min_share), max_share)


def plan(
    seen: Window,
    current: Ids,
    options: Options,
    *,
    locked: Flags | None = None,
    observer: Observer | None = None,
) -> Plan:
    """Make a plan. The same arguments give the same plan.

    Args:
        seen: the window of traffic.
        current: the current placement.
        options: the constraints of the plan.
        locked: a flag for each account, set if the account must not move.
        observer: receives the trace events of the search.

    Raises:
        ValueError: the placement does not fit the window, or an option is out of range.
    """
    current = np.ascontiguousarray(current, dtype=np.int32)
    options.check()
    # ``seen.accounts`` lists the accounts of all transactions. Give each entry its transaction's weight.
    entry_weights = np.repeat(seen.weight, np.diff(seen.start))
    transactions_per_account = np.bincount(seen.accounts, entry_weights, seen.vertices)
    window_coverage = coverage(seen.count, transactions_per_account)
    if not window_coverage.is_enough:
        figures_before = _measure_placement(seen, hypergraph(seen), current, options.k)
        return refused_plan(window_coverage.refusal, figures_before, figures_before)
    held_out_share = held_out_share_of(seen.count)
    training_window, held_out_window = split(seen, 1 - held_out_share, options.seed)
    # Scale up the training part's weights, so that price and limits mean the same as for the whole window.
    training_scale = round(SCALE * seen.count / max(training_window.count, 1))
    with ThreadPoolExecutor(1) as pool:
        # The whole window's hypergraph is built in the background. To limit peak memory, that starts only
        # after the trial search. The callback stores the future in this list.
        graph_futures: list[Future[Hypergraph]] = []
        training_graph = _scale_net_weights(hypergraph(training_window), training_scale)
        trial_placement, trial_method = _find_placement(
            training_graph, current, options, locked,
            observer and trial_observer(observer, training_scale * training_window.count),
            after_search=lambda: graph_futures.append(pool.submit(hypergraph, seen)),
        )  # fmt: skip
        del training_graph  # free its memory
        graph = _scale_net_weights(graph_futures[0].result(), SCALE)
    figures_before = _measure_placement(seen, graph, current, options.k)
    trial = Trial(
        held_out_share,
        cross_shard_pct(training_window, trial_placement),
        cross_shard_pct(held_out_window, current),
        cross_shard_pct(held_out_window, trial_placement),
        _measure_placement(held_out_window, hypergraph(held_out_window), trial_placement, options.k),
    )
    if refusal := trial.refusal(figures_before, options):
        return refusal
    if for_balance := trial.balance_only(options):
        priced = observer and (lambda event: observer({**event, "price": for_balance.price_in_scale}))
        rival = plan(seen, current, for_balance, locked=locked, observer=priced)
        if trial.is_matched_by(rival):
            return rival
    # The trial used at least half of the window, so its placement is a good start for the final search.
    # The exception is a result of the *flat* method, which only improves the current placement.
    start = None if trial_method == FLAT else trial_placement
    target_placement, method = _find_placement(graph, current, options, locked, observer, start=start)
    move_rows = _ordered_moves(graph, current, target_placement, options)
    figures_after = trial.prediction(_measure_placement(seen, graph, target_placement, options.k))
    table = _benefit_table(seen, graph, current, move_rows, options.k)
    planned_moves = _moves_of(move_rows)
    return Plan(
        digest(planned_moves), "planned", "", planned_moves, figures_before, figures_after, table, method
    )


def _too_little_gain_reason(pct_before: float, pct_after: float, min_gain_points: float) -> str:
    """The reason for a plan that is refused because its trial saved too little."""
    cause = (
        "accounts that trade with each other share a cluster already"
        if pct_before < SETTLED_PCT
        else "accounts trade with all others alike, not in groups"
    )
    return (
        f"{NO_STRUCTURE}: {pct_before:.1f} % of the transactions cross clusters now, and with the best plan"
        f" found {pct_after:.1f} % would; a plan must save at least {min_gain_points:.1f} points."
        f" The likely cause: {cause}"
    )


def trial_observer(observer: Observer, weight: int) -> Observer:
    """Mark each event as the trial's. ``weight`` is that of all its transactions, in the unit of its cuts."""
    return lambda event: observer({**event, "trial": True, "weight": weight})


def _find_placement(
    graph: Hypergraph,
    current: Ids,
    options: Options,
    locked: Flags | None,
    observer: Observer | None,
    start: Ids | None = None,
    after_search: Callable[[], None] | None = None,
) -> tuple[Ids, str]:
    """Search for a placement that respects ``options``. Returns it and the name of the method that found it.

    ``after_search`` is called between the main search and the final refinement. At that point, the search has
    released its memory and one CPU core.
    """
    k, price, max_moves = options.k, options.price_in_scale, options.max_moves
    limit = limits(graph, k, options.epsilon, options.load_epsilon)
    result = partition(
        graph, k, limit, options.seed, current=current, price=price, locked=locked,
        flat_only=options.flat_only, start=start, effort=QUICK, observer=observer,
    )  # fmt: skip
    if after_search is not None:
        after_search()
    stay_reward = stay_rewards(graph, current, k, price)
    seeds = seed_state(options.seed)
    part, method = result.part, result.method
    if method != FLAT:
        # Only the flat method has applied the price so far. Undo the moves that save less than the price.
        constraints = make_terms(limit, k, pull=stay_reward, locked=locked)
        part, _gain, _overload = refine(
            to_graph_arrays(graph), part, k, constraints, seeds, stall=QUICK.stall
        )
    if max_moves is None or int((part != current).sum()) <= max_moves:
        return part, method
    # There are too many moves. Refine twice with ``max_moves`` as a constraint, and use the better result.
    # One run starts after the best ``max_moves`` moves, and the other starts from the current placement.
    constraints_with_budget = make_terms(
        limit, k, pull=stay_reward, home=current, budget=max_moves, locked=locked
    )
    moves = _ordered_moves(graph, current, part, options)[:max_moves]
    partly_moved = current.copy()
    accounts, targets = moves[:, 0], moves[:, 2]
    partly_moved[accounts] = targets
    results = []
    for initial_part, initial_method in ((partly_moved, method), (current, FLAT)):
        refined_part, _gain, _overload = refine(
            to_graph_arrays(graph), initial_part, k, constraints_with_budget, seeds, stall=QUICK.stall
        )
        results.append(evaluate_partition(graph, refined_part, k, limit, current, initial_method))
    best = min(results, key=lambda candidate: result_sort_key(candidate, price))
    return best.part, best.method


def _ordered_moves(graph: Hypergraph, current: Ids, target: Ids, options: Options) -> Ints:
    """The moves from ``current`` to ``target``, best first, as rows with the fields of :class:`Move`."""
    epsilon = options.transient
    limit = limits(graph, options.k, epsilon, None if options.load_epsilon is None else epsilon)
    return greedy(to_graph_arrays(graph), make_terms(limit, options.k), current, target, options.k)


def _measure_placement(window: Window, graph: Hypergraph, part: Ids, k: int) -> Figures:
    account_imbalance, load_imbalance = imbalances(graph, part, k)
    return Figures(
        round(cross_shard_pct(window, part), 3),
        round(100 * load_imbalance, 3),
        round(100 * account_imbalance, 3),
        window.count,
    )


def _benefit_table(window: Window, graph: Hypergraph, current: Ids, moves: Ints, k: int) -> list[Benefit]:
    part, moves_done, table = current.copy(), 0, []
    km1, _cut = costs(graph, part, k)
    for move_count in sorted({int(share * len(moves)) for share in TABLE_SHARES}):
        accounts, _sources, targets, saved = moves[moves_done:move_count, :4].T
        part[accounts] = targets
        km1 -= int(saved.sum())
        moves_done = move_count
        table.append(Benefit(move_count, round(cross_shard_pct(window, part), 3), km1 // SCALE))
    return table


def _scale_net_weights(graph: Hypergraph, factor: int) -> Hypergraph:
    return replace(graph, net_weight=graph.net_weight * factor)


def _moves_of(rows: Ints) -> list[Move]:
    in_transactions = rows // np.array(Move(1, 1, 1, saved=SCALE, here=SCALE, there=SCALE, load=1))
    return list(map(Move, *in_transactions.T.tolist()))


def digest(moves: list[Move]) -> str:
    text = ";".join(f"{move.account},{move.source},{move.target}" for move in moves)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def refused_plan(reason: str, before: Figures, predicted: Figures) -> Plan:
    return Plan(digest([]), "refused", reason, [], before, predicted)
