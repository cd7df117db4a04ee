"""Makes a redistribution plan: which accounts move to which cluster, in which order, and what that saves.

A placement overfits the traffic that it was made from. For example, with uniform random traffic, it lowers
the cross-shard share of its window from 66.7 % to 40.9 %, yet saves nothing on new traffic. So a *trial*
placement is made without the newest part of the window, and judged on that part. The difference between its
results on the two parts measures the overfitting, and corrects the final plan's prediction (ADR 52).

Start at :func:`choose_plan`. The compiled planner, which is at the end, and :mod:`.quick` both follow it.
"""

import hashlib
import math
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Final, NamedTuple, Protocol

import numpy as np
from msgspec import UNSET, UnsetType

from consensus.redistribution.partitioner.busy import BY_COST, WHOLE_GROUPS, Busy, Contest, Placed
from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, seed_state
from consensus.redistribution.partitioner.division import FLAT, Division
from consensus.redistribution.partitioner.gains import make_terms
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, Hypergraph, hypergraph_of, limits
from consensus.redistribution.partitioner.idle import Room
from consensus.redistribution.partitioner.load_slack import LOAD_WEIGHT, LoadSlack
from consensus.redistribution.partitioner.order import greedy
from consensus.redistribution.partitioner.packing import Floats
from consensus.redistribution.partitioner.portfolio import (
    QUICK,
    evaluate_partition,
    partition,
    report_quality,
    result_sort_key,
    stay_rewards,
)
from consensus.redistribution.partitioner.refine import Observer, refine
from consensus.redistribution.partitioner.request import (
    DEFAULT_LIMIT,
    MORE_TRAFFIC,
    NO_STRUCTURE,
    NOTHING_TO_GAIN,
    PRICE,
    SETTLED_PCT,
    Limit,
    coverage,
)
from consensus.redistribution.partitioner.traffic import Sample

GAIN_MIN_POINTS: Final = 2.0
"""Percentage points by which a plan must lower km1 for each transaction of the held-out traffic.

For transfers between two accounts, that is the share across.
"""
LOAD_GAIN_MIN_POINTS: Final = 5.0
"""The drop in load imbalance, in percentage points, that makes a plan worthwhile on its own.

Such a plan is accepted even if it does not lower km1.
"""
SCALE: Final = 8
"""The weight of one transaction in the search, whose costs are integers.

It is above 1 so that the price of a move can be a fraction of a transaction.
"""
STANDARD_ERRORS_MIN: Final = 3.0
"""The number of standard errors by which a plan must lower km1, to rule out chance."""
HELD_OUT_SHARE: Final = (0.2, 0.5)
"""The smallest and the largest fraction of the window that may be held out."""
HELD_OUT: Final = 2_500
"""The preferred number of the newest transactions that are kept back from a trial plan, to evaluate it.

``HELD_OUT_SHARE`` bounds their share of the window.
"""
OVERFITTING_EXPONENT: Final = 2
"""The exponent with which the overfitting of a trial plan is scaled down to that of the final plan.

The final plan overfits less, because it is made from the whole window. If the trial used the fraction f of
the window, its overfitting is multiplied by f to this power. The value was measured (ADR 52).
"""
BALANCE_PRICE: Final = 1e6
"""A price per move that no saving can justify.

The plan then has only the moves that the balance limits require.
"""
NO_MOVE_PAYS: Final = f"{NO_STRUCTURE}: no move would save enough transactions across clusters"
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
        multilevel: use the multilevel search from scratch, even if another method would do better.
        transient: the allowed imbalance of both accounts and load while the plan is carried out.
        seed: the seed of all random choices.
    """

    k: int
    epsilon: float | UnsetType = UNSET
    load_epsilon: float | UnsetType | None = UNSET
    price: float | None = None
    max_moves: int | None = None
    flat_only: bool = False
    multilevel: bool = False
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

    def room(self, window: Sample, current: Ids, locked: Ints, groups: Ids | None) -> Room:
        limit = Limit.of(self.epsilon)
        return Room(window, current, self.k, limit, max_moves=self.max_moves, locked=locked, groups=groups)

    def slack(self, window: Sample) -> LoadSlack:
        limit = None if self.load_epsilon is None else Limit.of(self.load_epsilon)
        return LoadSlack.of(limit, window, self.k)

    def busy(self, window: Sample, room: Room) -> Busy:
        return Busy.of(window, room, self.slack(window), self.price_in_scale / SCALE)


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
        placed: how the placement was found, if a search has found it.
    """

    id: str
    status: str
    reason: str
    moves: list[Move]
    before: Figures
    predicted: Figures
    table: list[Benefit] = field(default_factory=list)
    placed: Placed | None = field(default=None, compare=False)


class Trial(NamedTuple):
    """The result of a trial: a placement that was made without the newest transactions of the window.

    Attributes:
        figures: those of the trial's placement, on the held-out transactions.
        km1_before: the cost of each of these transactions under the current placement.
        km1_after: the same under the trial's.
        training_pct: the share across of the other transactions under the trial's placement.
        held_out_share: the fraction of the window that was left out.
    """

    figures: Figures
    km1_before: Ints
    km1_after: Ints
    training_pct: float = 0.0
    held_out_share: float = 0.0

    @property
    def pct_before(self) -> float:
        return 100 * float(np.mean(self.km1_before > 0))

    @property
    def pct_after(self) -> float:
        return self.figures.cross_shard_pct

    @property
    def gain_points(self) -> float:
        return 100 * float(self.km1_before.mean() - self.km1_after.mean())

    @property
    def min_gain_points(self) -> float:
        standard_error = 100 * math.sqrt(2 * self.km1_before.var() / len(self.km1_before))  # of a difference
        return max(GAIN_MIN_POINTS, STANDARD_ERRORS_MIN * standard_error)

    @property
    def lowers_km1(self) -> bool:
        return self.gain_points >= self.min_gain_points

    def refusal(self, before: Figures, options: Options, window: Sample | None = None) -> Plan | None:
        """Decide whether to refuse a plan, because the trial improves neither km1 nor the load.

        Returns a plan with the status ``refused`` and the reason, or None if planning may go on. ``before``
        has the figures of the current placement, measured on ``window``.
        """
        load_gain_points = before.load_imbalance_pct - self.figures.load_imbalance_pct
        improves_load = options.load_epsilon is not None and load_gain_points >= LOAD_GAIN_MIN_POINTS
        if window is not None:
            improves_load &= before.load_imbalance_pct > 100 * options.slack(window).tolerated
        if self.lowers_km1 or improves_load:
            return None
        if self.pct_before < SETTLED_PCT:
            cause = "accounts that trade with each other share a cluster already"
        elif window is not None and coverage(window.count, window.uses()).may_hide_groups:
            cause = f"the window is thin, and {MORE_TRAFFIC}"
        else:
            cause = "accounts trade with all others alike, not in groups"
        why = f"a plan must save at least {self.min_gain_points:.1f} points. The likely cause: {cause}"
        return self._refused(before, NO_STRUCTURE, why)

    def _refused(self, before: Figures, prefix: str, why: str) -> Plan:
        reason = (
            f"{prefix}: {self.pct_before:.1f} % of the transactions cross clusters now, and with the best"
            f" plan found {self.pct_after:.1f} % would; {why}"
        )
        return refused_plan(reason, before, before._replace(cross_shard_pct=round(self.pct_after, 3)))

    def net_refusal(self, before: Figures, sample: Sample, room: Room, target: Ids) -> Plan | None:
        """Decide whether to refuse the placement ``target``, because it is no clear gain overall.

        Returns a plan with the status ``refused``, or None if the gain is clear. The gain is the drop in
        km1, plus ``LOAD_WEIGHT`` times the drop in load imbalance on ``sample``. This check is made
        if the traffic has groups of partners, and the user has set no limit on load.
        """
        loads = sample.load(room.current, room.k), sample.load(target, room.k)
        was, will_be = (max(100 * float(load.max() / load.mean() - 1), 100 * DEFAULT_LIMIT) for load in loads)
        gain_min = self.min_gain_points
        has_idle_block = not loads[0].all()
        if not self.lowers_km1 and not has_idle_block:
            # Swapping groups always evens the load of one window, since some are busier by chance.
            error = 100 * math.sqrt(room.k * (2 + (was + will_be) / 100) / sample.count)
            gain_min = max(gain_min, LOAD_WEIGHT * STANDARD_ERRORS_MIN * error)
        if self.gain_points + LOAD_WEIGHT * (was - will_be) >= gain_min:
            return None
        why = f"as the load imbalance would go from {was:.0f} to {will_be:.0f} %, that is no clear gain"
        return self._refused(before, NOTHING_TO_GAIN, why)

    def balance_only(self, options: Options) -> Options | None:
        """The options for a second plan that moves accounts only to balance the load.

        Returns None if no such plan is needed: the trial lowers km1, or ``options`` demand the multilevel
        search, or already allow only the moves that balance requires.
        """
        if self.lowers_km1 or options.multilevel or options.price == BALANCE_PRICE:
            return None
        return replace(options, price=BALANCE_PRICE, flat_only=True)

    def is_matched_by(self, other: Plan) -> bool:
        """Whether ``other``, a plan that only balances load, has about as low a share across as the trial.

        Such a plan can be worse: if many accounts must leave a cluster, it separates trading partners.
        """
        to_match_pct = self.pct_before if self.pct_before < SETTLED_PCT else self.pct_after
        loss_points = other.predicted.cross_shard_pct - to_match_pct
        return other.status == "planned" and loss_points < self.min_gain_points

    def prediction(self, on_window: Figures, forgone_points: float = 0.0) -> Figures:
        """Predict the final plan's figures on new traffic, from its figures ``on_window``.

        The share across is raised by the overfitting that the trial has shown. A plan that keeps groups of
        partners whole overfits less. So the raise is reduced by ``forgone_points``, the percentage points by
        which that plan is worse on the window than the search's own result.
        """
        overfitting_points = self.pct_after - self.training_pct
        correction = overfitting_points * (1 - self.held_out_share) ** OVERFITTING_EXPONENT
        correction -= min(forgone_points, max(correction, 0.0))
        predicted_pct = min(max(on_window.cross_shard_pct + correction, 0.0), 100.0)
        return on_window._replace(cross_shard_pct=round(predicted_pct, 3))


def held_out_share_of(transactions: int) -> float:
    min_share, max_share = HELD_OUT_SHARE
    return min(max(HELD_OUT / transactions, min_share), max_share)


class Found(NamedTuple):
    """The result of a search. ``placement`` has the new cluster of every account.

    ``placed`` covers only the accounts with traffic, and says how their clusters were chosen.
    """

    placement: Ids
    placed: Placed


class Planner(Protocol):
    def trial(self, training: Busy, options: Options) -> Found: ...

    def final(self, busy: Busy, options: Options, tried: Found) -> Plan:
        """Make the real plan, with its figures on the whole window, after a trial has found ``tried``."""


def choose_plan(planner: Planner, window: Sample, room: Room, options: Options) -> Plan:
    """Make a plan from ``window``, or refuse to if it would not help on new traffic.

    A trial plan is first made without the newest transactions, and evaluated on them. The real plan is made,
    from the whole window, only if the trial plan does well on those transactions.
    """
    window_coverage = coverage(window.count, window.uses())
    if not window_coverage.is_enough:
        before = Figures(**window.figures(room.current, room.k))
        return refused_plan(window_coverage.refusal, before, before)
    attempt = _Attempt(planner, window, room, options)
    if attempt.refusal:
        return attempt.refusal
    # If a search has only evened the load, as where a few accounts are in most transfers, most of its moves
    # fit noise. Those that the limits require may do as well.
    if not attempt.tried.placed.is_grouped and (for_balance := attempt.trial.balance_only(options)):
        second = _Attempt(planner, window, room, for_balance)
        fewest_moves = second.refusal or second.final_plan()
        if attempt.trial.is_matched_by(fewest_moves):
            return fewest_moves
    return attempt.final_plan()


class _Attempt:
    """Makes a trial, under the same limits and budget as the final plan, and judges it.

    ``tried`` is the trial's placement, and ``trial`` its result. ``refusal`` is the refused plan, or None if
    the result is good enough.
    """

    def __init__(self, planner: Planner, window: Sample, room: Room, options: Options) -> None:
        self._planner, self._options, self._window, self._room = planner, options, window, room
        share = held_out_share_of(window.count)
        is_held_out = np.arange(window.count) >= int((1 - share) * window.count)
        training, held_out = options.busy(window.select(~is_held_out), room), window.select(is_held_out)
        placement, placed = planner.trial(training, options)
        self.tried = Found(placement, placed._replace(division=placed.division.result()))
        fitted_pct = training.window.cross_shard_pct(self.tried.placement)
        after = Figures(**held_out.figures(self.tried.placement, room.k))
        km1s = held_out.km1(room.current), held_out.km1(self.tried.placement)
        self.trial = Trial(after, *km1s, fitted_pct, share)
        before = Figures(**window.figures(room.current, room.k))
        self.refusal = self.trial.refusal(before, options, window)
        if not self.refusal and not training.slack.is_set:
            net_refusal = self.trial.net_refusal(before, window, room, self.tried.placement)
            if net_refusal and training.groups is not None:  # asked last, since finding groups is costly
                self.refusal = net_refusal

    def final_plan(self) -> Plan:
        busy = self._options.busy(self._window, self._room)
        made = self._planner.final(busy, self._options, self.tried)
        if not made.moves or made.placed is None:
            return refused_plan(NO_MOVE_PAYS, made.before, made.before)
        return replace(made, predicted=self.trial.prediction(made.predicted, made.placed.forgone_points))


def plan(
    window: Sample,
    current: Ids,
    options: Options,
    *,
    locked: Flags | None = None,
    observer: Observer | None = None,
    groups: Ids | None = None,
) -> Plan:
    """Make a plan with the compiled planner. The same arguments give the same plan.

    Args:
        window: the traffic.
        current: the current placement.
        options: the constraints of the plan.
        locked: a flag for each account, set if the account must not move.
        observer: receives the trace events of the search.
        groups: for each account the group that an earlier plan has put it with, or -1.

    Raises:
        ValueError: the placement does not fit the window, or an option is out of range.
    """
    current = np.ascontiguousarray(current, dtype=np.int32)
    options.check()
    room = options.room(window, current, np.flatnonzero(() if locked is None else locked), groups)
    return choose_plan(_Compiled(window, observer), window, room, options)


def trial_observer(observer: Observer) -> Observer:
    return lambda event: observer({**event, "trial": True})


class _Compiled:
    def __init__(self, window: Sample, observer: Observer | None) -> None:
        self._window, self._observer = window, observer

    @cached_property
    def _graph(self) -> Hypergraph:
        return hypergraph_of(self._window, SCALE)

    def trial(self, training: Busy, options: Options) -> Found:
        # Scale up the weights, so that price and limits mean the same as for the whole window.
        scale = round(SCALE * self._window.count / max(training.window.count, 1))
        observer = self._observer and trial_observer(self._observer)
        search = _Search(hypergraph_of(training.window, scale), training, options, observer)
        with ThreadPoolExecutor(1) as pool:  # the core that the search frees builds the graph for `final`
            return search.run(after_search=lambda: pool.submit(lambda: self._graph))

    def final(self, busy: Busy, options: Options, tried: Found) -> Plan:
        target, placed = _Search(self._graph, busy, options, self._observer).run(tried)
        rows = _ordered_moves(self._graph, busy.room.current, target, options)
        rows //= np.array(Move(1, 1, 1, saved=SCALE, here=SCALE, there=SCALE, load=1))
        return plan_of(busy.window, busy.room.current, rows, options.k, placed)


class _Search:
    """Searches for a placement of the accounts with traffic (``busy``) that respects ``options``.

    ``graph`` is the hypergraph of the traffic, with a vertex for every account of the bank.
    """

    def __init__(self, graph: Hypergraph, busy: Busy, options: Options, observer: Observer | None) -> None:
        self._whole_graph, self._graph = graph, _among(graph, busy.accounts)
        self._busy, self._options = busy, options
        self._observer = observer and _naming_accounts(observer, busy.accounts)
        self._locked = busy.is_fixed if busy.is_fixed.any() else None
        self._stay_reward = stay_rewards(self._graph, busy.homes, options.k, options.price_in_scale)
        self._seeds = seed_state(options.seed)

    def run(self, tried: Found | None = None, after_search: Callable[[], object] = lambda: None) -> Found:
        """Search for a placement. ``tried`` is the result of the trial's search, if there was one.

        ``after_search`` is called when the main search has released its memory and one CPU core.
        """
        busy = self._busy
        # The trial used at least half of the window, so its placement is a good start for the final search.
        # The exception is a result of the *flat* method, which only improves the current placement.
        start = tried.placement[busy.accounts] if tried and tried.placed.division.method != FLAT else None
        placed = busy.placed(
            lambda: self._partitioned(start, after_search),
            self._refined,
            search_only=self._options.flat_only or self._options.multilevel,
            tried=tried.placed if tried else None,
        )
        target, placed = self._within_budget(placed)
        return Found(busy.room.made(target), placed)

    def _limit(self, slack: float) -> Ints:
        limit = limits(self._graph, self._options.k, None, slack)
        limit[ACCOUNTS] = self._busy.room.at_most(self._busy.accounts).min()
        return limit

    def _partitioned(self, start: Ids | None, after_search: Callable[[], object]) -> list[Division]:
        options, slack = self._options, self._busy.slack.aimed
        result = partition(
            self._graph, options.k, self._limit(slack), options.seed, current=self._busy.homes,
            price=options.price_in_scale, locked=self._locked, flat_only=options.flat_only, start=start,
            multilevel_only=options.multilevel, effort=QUICK, observer=self._observer,
        )  # fmt: skip
        after_search()
        return [result.division, *result.rivals]

    def _refined(self, part: Ints, slack: float, extra_moves: Floats | None) -> Ints:
        k, price, pull = self._options.k, self._options.price_in_scale, self._stay_reward
        if extra_moves is not None:
            return self._fm(part, slack, pull - (price * extra_moves).astype(np.int64)).astype(np.int64)
        refined = self._fm(part, slack, pull, observer=self._observer)
        division = Division(WHOLE_GROUPS).then("refine", refined)
        result = evaluate_partition(self._graph, division, k, self._limit(slack), self._busy.homes)
        report_quality(self._observer, self._graph, result, k)
        return refined.astype(np.int64)

    def _fm(
        self,
        part: Ids | Ints,
        slack: float,
        pull: Ints,
        budget: int | None = None,
        observer: Observer | None = None,
    ) -> Ids:
        k, homes = self._options.k, self._busy.homes
        terms = make_terms(self._limit(slack), k, pull=pull, home=homes, budget=budget, locked=self._locked)
        return refine(
            self._graph, part.astype(np.int32), k, terms, self._seeds, stall=QUICK.stall,
            observer=observer, label={"method": WHOLE_GROUPS, "level": 0},
        )[0]  # fmt: skip

    def _within_budget(self, placed: Placed) -> tuple[Ids, Placed]:
        """Return the placement of all accounts, reduced to at most ``max_moves`` moves if it has more.

        The refinement then runs twice under that limit, and the better result is used. One run starts with
        the best moves already made, and the other starts from the current placement.
        """
        busy, options = self._busy, self._options
        target = busy.target(placed.part)
        if options.max_moves is None or busy.room.moves(target) <= options.max_moves:
            return target, placed
        partly_moved = self._partly_moved(target)[busy.accounts]
        budget, limit = int(np.count_nonzero(partly_moved != busy.homes)), self._limit(placed.slack)
        results = []
        for start, earlier in ((partly_moved, placed.division), (busy.homes, Division(FLAT))):
            part = self._fm(start, placed.slack, self._stay_reward, budget)
            division = earlier.then("settle" if earlier.steps else "refine", part)
            results.append(evaluate_partition(self._graph, division, options.k, limit, busy.homes))
            if options.multilevel:
                break
        results.sort(key=lambda candidate: result_sort_key(candidate, options.price_in_scale))
        shortened = self._partly_moved(busy.target(results[0].part))  # it may displace more idle accounts
        chosen = shortened if options.flat_only else busy.within_budget(target, shortened)
        if chosen is shortened and results[0].method != placed.division.method:
            contest = Contest(busy, [result.division for result in results], BY_COST)
            placed = placed._replace(division=results[0].division, contest=contest)
        return chosen, placed

    def _partly_moved(self, target: Ids) -> Ids:
        room = self._busy.room
        order = _ordered_moves(self._whole_graph, room.current, room.made(target), self._options)[:, 0]
        moving = room.affordable(order[room.is_busy[order]], target)
        placement = room.current.copy()
        placement[moving] = target[moving]
        return placement


def _among(graph: Hypergraph, accounts: Ints) -> Hypergraph:
    """Reduce ``graph`` to the vertices ``accounts``, so that the new vertex i is ``accounts[i]``.

    The vertices that are left out must be in no net.
    """
    if len(accounts) == graph.vertices:
        return graph
    index = np.zeros(graph.vertices, dtype=np.int32)
    index[accounts] = np.arange(len(accounts))
    return graph._replace(
        pins=index[graph.pins],
        vertex_weight=graph.vertex_weight[accounts],
        vertex_start=graph.vertex_start[np.r_[accounts, graph.vertices]],
    )


def _naming_accounts(observer: Observer, accounts: Ints) -> Observer:
    """Wrap ``observer`` so that the moves in its events name the bank's accounts.

    The search numbers its vertices by their index in ``accounts``. Moves of merged vertices are left as they
    are.
    """
    account_of = accounts.tolist()

    def observe(event: dict[str, Any]) -> None:
        if event["k"] == "hg.moves" and not event.get("level"):
            for move in event["moves"]:
                move[0] = account_of[move[0]]
        observer(event)

    return observe


def _ordered_moves(graph: Hypergraph, current: Ids, target: Ids, options: Options) -> Ints:
    """The moves from ``current`` to ``target``, best first, as rows with the fields of :class:`Move`."""
    epsilon = options.transient
    limit = limits(graph, options.k, epsilon, None if options.load_epsilon is None else epsilon)
    return greedy(graph, make_terms(limit, options.k), current, target, options.k)


def plan_of(window: Sample, current: Ids, rows: Ints, k: int, placed: Placed | None = None) -> Plan:
    """Build the plan whose moves are ``rows``, which have the fields of :class:`Move`."""
    part, table = current.copy(), []
    for count in sorted({int(share * len(rows)) for share in TABLE_SHARES}):
        part[rows[:count, 0]] = rows[:count, 2]
        km1 = window.km1(part)
        table.append(
            Benefit(count, round(100 * int(np.count_nonzero(km1)) / max(len(km1), 1), 3), int(km1.sum()))
        )
    moves = list(map(Move, *rows.T.tolist()))
    before, after = (Figures(**window.figures(blocks, k)) for blocks in (current, part))
    return Plan(digest(moves), "planned", "", moves, before, after, table, placed)


def digest(moves: list[Move]) -> str:
    text = ";".join(f"{move.account},{move.source},{move.target}" for move in moves)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def refused_plan(reason: str, before: Figures, predicted: Figures) -> Plan:
    return Plan(digest([]), "refused", reason, [], before, predicted)
