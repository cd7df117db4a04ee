"""Plans where the accounts should be in the next epoch of a trace, and predicts how well that will work.

The prediction comes from a *trial*: a rougher plan that is made without the newest transactions, and is then
evaluated on them. Unlike a random sample, the newest transactions include accounts that have not been seen
before, and any change in the traffic.

If the trial improves neither km1 nor the balance of load, nothing moves.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.next_epoch.forecast import HORIZON_EPOCHS, SCALE, Floats, Forecast, forecast
from consensus.redistribution.next_epoch.newcomers import UNPLACED, open_newcomers
from consensus.redistribution.next_epoch.search import ROUGH, THOROUGH, Effort, Problem, refine, search
from consensus.redistribution.partitioner import K_MAX
from consensus.redistribution.partitioner.busy import Busy, Placed
from consensus.redistribution.partitioner.division import FLAT, Division
from consensus.redistribution.partitioner.idle import Room
from consensus.redistribution.partitioner.load_slack import LoadSlack
from consensus.redistribution.partitioner.request import Limit
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

EPOCHS_KEPT: Final = 10
HELD_OUT_SHARE: Final = 1 / 3
"""The share of the newest epoch that a trial does not plan from, but uses to evaluate its plan."""
OVERLOAD_PRICE: Final = 0.75
"""The cost of each access beyond a cluster's load limit, where a cross-cluster transaction costs 1.

Moving a hub's partner to another cluster saves one access for each transaction that it makes cross. Since
this price is below 1, the partners stay with the hub even if that overloads their cluster.
"""
BINDING_PRICE: Final = 4.0
"""The cost of each access beyond a cluster's load limit, if a user has set that limit on a live bank.

A cross-cluster transaction costs only 1, so a plan would rather separate partners than exceed the limit.
"""
DRIFT_POINTS: Final = 10.0
"""Older epochs are dropped if a plan from the newest epoch alone is better by this many percentage points.

Both plans are compared by their km1 for each transaction of the held-out traffic.
"""
STANDARD_ERRORS_MIN: Final = 2.0
"""A trial's gain counts only if it exceeds this many standard errors.

Even on random traffic, every second trial gains a little.
"""
SLICES: Final = 4
MARGIN_POINTS: Final = 2.0


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of a plan.

    Attributes:
        k: the number of clusters.
        price: how many cross-cluster transactions a move must save to be worth making.
        fade: the weight of an epoch, relative to the one after it.
        load_slack: the fraction by which a cluster's load may exceed the mean.
        is_load_slack_set: false if ``load_slack`` is only the default of a live bank. A plan may then exceed
            it, to keep a group of trading partners in one cluster.
        newcomers: true if a new account will be opened in its first partner's cluster; false if its cluster
            is fixed already.
        multilevel: use the multilevel search, even if another method would do better.
    """

    k: int
    price: float = 1.0
    fade: float = 0.6
    load_slack: float = 0.05
    max_moves: int | None = None
    newcomers: bool = False
    seed: int = 0
    is_load_slack_set: bool = True
    multilevel: bool = False

    def __post_init__(self) -> None:
        if not 1 <= self.k <= K_MAX:
            raise ValueError(f"k: must be 1 to {K_MAX}, not {self.k}")
        if not 0 <= self.fade <= 1:
            raise ValueError(f"fade: must be 0 to 1, not {self.fade}")
        for name in ("price", "load_slack", "max_moves"):
            if not 0 <= (getattr(self, name) or 0) < math.inf:
                raise ValueError(f"{name}: must be 0 or more, not {getattr(self, name)}")


class Prediction(NamedTuple):
    """What to expect of the next epoch, from ``held_out`` transactions.

    Attributes:
        cross_shard_pct: the share across clusters, likely between ``low_pct`` and ``high_pct``.
        unmoved_pct: the share if nothing moves.
        unseen_pct: the share of transactions with an account that the plan has not seen.
        paid_after: the number of transactions after which the moves have saved their price; None for never.
    """

    cross_shard_pct: float
    low_pct: float
    high_pct: float
    unmoved_pct: float
    unseen_pct: float
    load_imbalance_pct: float
    held_out: int
    paid_after: int | None


class EpochPlan(NamedTuple):
    """A plan for the next epoch. ``owners`` has the new cluster of each account.

    ``moved`` lists the accounts that change their cluster, the busiest first. ``placed`` tells how a live
    bank's placement was found.
    """

    owners: Ids
    moved: Ints
    prediction: Prediction
    trial: _Trial
    placed: Placed | None


type Place = Callable[[Sequence[Sample], Ids], Ids]
"""A function that plans: given the past epochs and each account's cluster, it returns the new clusters."""


def plan_epoch(
    epochs: Sequence[Sample],
    owners: Ids,
    options: Options,
    locked: Sequence[int] = (),
    misses: Sequence[float] = (),
    room: Room | None = None,
) -> EpochPlan:
    """Plan for the epoch after ``epochs``. The same arguments give the same plan.

    Args:
        epochs: at least one, oldest first, each in order of time.
        owners: the block of each vertex. It may be ``UNPLACED`` for those that are in no epoch.
        locked: vertices that must stay.
        misses: the errors, in percentage points, of earlier predictions of the share across. They widen the
            range of this plan's prediction.
        room: the limit on accounts of a live bank. A replay has none.
    """
    epochs = epochs[-EPOCHS_KEPT:]
    slack = LoadSlack.of(Limit(options.load_slack, options.is_load_slack_set), epochs[-1], options.k)
    place = _Placer(options, epochs[-1].count, locked, room, slack).place
    trial = _Trial.of(epochs, owners, options, lambda past, present: place(past, present)[0])
    if len(epochs) > 1 and 100 * trial.km1.sum() > DRIFT_POINTS * len(trial.km1):
        afresh = _Trial.of(epochs, owners, options, lambda past, present: place(past[-1:], present)[0])
        if 100 * (trial.km1.mean() - afresh.km1.mean()) > DRIFT_POINTS:
            trial, epochs = afresh, epochs[-1:]
    is_worthwhile = trial.lowers_km1() or trial.evens_load(slack.tolerated)
    target, placed = place(epochs, owners, THOROUGH) if is_worthwhile else (owners, None)
    moved = np.flatnonzero(target != owners)
    moved = moved[np.argsort(-epochs[-1].uses()[moved], kind="stable")]
    return EpochPlan(target, moved, trial.prediction(len(moved), options.price, misses), trial, placed)


def predict(
    epochs: Sequence[Sample],
    owners: Ids,
    options: Options,
    place: Place,
    moves: int,
    misses: Sequence[float] = (),
) -> Prediction:
    """Predict the next epoch's share across, if the function ``place`` plans instead of this module.

    ``moves`` is the number of accounts that its plan moves. The other arguments are as in :func:`plan_epoch`.
    """
    return _Trial.of(epochs[-EPOCHS_KEPT:], owners, options, place).prediction(moves, options.price, misses)


@dataclass(frozen=True, slots=True)
class _Placer:
    """Assigns accounts to clusters so that the forecast traffic and the moves together cost the least.

    ``length`` is the expected number of transactions in each coming epoch.
    """

    options: Options
    length: int
    locked: Sequence[int]
    room: Room | None
    slack: LoadSlack

    def place(
        self, epochs: Sequence[Sample], owners: Ids, effort: Effort = ROUGH
    ) -> tuple[Ids, Placed | None]:
        options, room = self.options, self.room
        if options.k == 1 or not any(epoch.count for epoch in epochs):
            return owners, None
        traffic = forecast(epochs, options.fade, self.length, newcomers=options.newcomers)
        current, rng = owners[traffic.active].astype(np.intp), np.random.default_rng(options.seed)
        # An account whose nets together are worth less than a move stays, which shrinks the search.
        is_free = (traffic.nets.degrees() > SCALE * options.price) & ~np.isin(traffic.active, self.locked)
        if not is_free.any():
            return owners, None

        def problem(slack: float = self.slack.aimed, extra_moves: Floats | None = None) -> Problem:
            return _restricted(self._problem(traffic, current, slack, extra_moves), current, is_free)

        def searched() -> list[Division]:
            found = search(problem(), current[is_free], rng, effort)
            allowed = (each for each in found if each.method != FLAT or not options.multilevel)
            return [division.widened(is_free, current) for division in allowed]

        def refined(part: Ints, slack: float, extra_moves: Floats | None) -> Ints:
            improved = current.copy()
            improved[is_free] = refine(problem(slack, extra_moves), part[is_free])
            return improved

        busy = placed = None
        if room is not None:
            window, expected = Sample.joined(epochs), (traffic.nets, traffic.load)
            price = options.price * window.count / (HORIZON_EPOCHS * self.length)
            busy = Busy(window, room, traffic.active, ~is_free, self.slack, price, expected)
            placed = busy.placed(searched, refined, search_only=options.multilevel)
        part = (placed or searched()[0]).part
        accounts, target = traffic.active[is_free], owners.copy()
        target[accounts] = part[is_free]
        shortened = target
        if options.max_moves is not None:
            shortened = self._shortened(problem(), accounts, owners, target, options.max_moves)
        return shortened if busy is None else busy.room.made(busy.within_budget(target, shortened)), placed

    def _problem(self, traffic: Forecast, current: Ints, slack: float, extra_moves: Floats | None) -> Problem:
        k, price = self.options.k, SCALE * self.options.price
        pull = price * (np.eye(k)[current] - (0 if extra_moves is None else extra_moves))
        is_binding = self.room is not None and self.slack.is_set
        load = (BINDING_PRICE if is_binding else OVERLOAD_PRICE) * traffic.load
        weights, rooms = [load], [np.full(k, max((1 + slack) * load.sum() / k, load.max()))]
        if self.room is not None:
            account_price = load.max() + 2 * price  # more than any account gains by staying
            weights.append(np.full(len(load), account_price))
            rooms.append(account_price * self.room.at_most(traffic.active))
        return Problem(traffic.nets, pull, np.column_stack(weights), np.column_stack(rooms))

    def _shortened(self, problem: Problem, accounts: Ints, owners: Ids, target: Ids, max_moves: int) -> Ids:
        """Cut ``target`` down to ``max_moves`` moves, by undoing the moves that gain least.

        They are undone a few at a time, since each changes the gains of its neighbours.
        """
        room, current, target = self.room, owners[accounts], target.copy()
        while (too_many := (room.moves(target) if room else int((target != owners).sum())) - max_moves) > 0:
            part = target[accounts].astype(np.int64)
            moved, worth = np.flatnonzero(part != current), problem.worth(part)
            order = np.argsort(worth[moved, part[moved]] - worth[moved, current[moved]], kind="stable")
            taken_back = moved[order[: math.ceil(too_many / 4)]]
            target[accounts[taken_back]] = current[taken_back]
        return target


def _restricted(problem: Problem, part: Ints, is_free: np.ndarray) -> Problem:
    """Reduce ``problem`` to the vertices that may move, which ``is_free`` flags.

    The other vertices stay as in ``part``. They take up room, and attract their partners to their blocks. The
    free pins of a net share its attraction, since the net gains only once if they all come.
    """
    nets, k = problem.nets, len(problem.room)
    free_pins = np.bincount(nets.net_of, is_free[nets.pins], len(nets.weights)).astype(np.int64)
    shared = replace(nets, weights=nets.weights // np.maximum(free_pins, 1))
    attraction = shared.worth(np.where(is_free, k, part), k + 1)[:, :k]
    return Problem(
        nets.among(np.flatnonzero(is_free)),
        (problem.pull + attraction)[is_free],
        problem.weight[is_free],
        problem.room - problem._replace(weight=problem.weight * ~is_free[:, None]).used(part),
    )


class _Trial(NamedTuple):
    """How a trial plan does on the newest transactions, which were held out when it was made.

    The fields that end in ``_unmoved`` have the same measurements for the case that no account moves.
    ``km1`` counts the blocks that each transaction touches beyond its first. ``load`` counts the accesses to
    each block, and ``shifted`` the accesses that the moves send to another block.
    """

    km1: Ints
    km1_unmoved: Ints
    has_unseen: np.ndarray
    load: Ints
    load_unmoved: Ints
    shifted: int

    @classmethod
    def of(cls, epochs: Sequence[Sample], owners: Ids, options: Options, place: Place) -> _Trial:
        newest = epochs[-1]
        is_held_out = np.arange(newest.count) >= int((1 - HELD_OUT_SHARE) * newest.count)
        past, held_out = [*epochs[:-1], newest.select(~is_held_out)], newest.select(is_held_out)
        is_seen = np.asarray(sum(epoch.uses() for epoch in past)) > 0
        target = place(past, owners)
        if options.newcomers:
            target = np.where(is_seen, target, UNPLACED).astype(np.int32)
            load = np.bincount(target[past[-1].accounts], minlength=options.k)
            target, _ = open_newcomers(held_out, target, load.tolist())
        blocks, blocks_unmoved = target[held_out.accounts], owners[held_out.accounts]
        return cls(
            held_out.km1(target),
            held_out.km1(owners),
            held_out.touches(~is_seen),
            np.bincount(blocks, minlength=options.k),
            np.bincount(blocks_unmoved, minlength=options.k),
            int(np.count_nonzero(blocks != blocks_unmoved)),
        )

    def lowers_km1(self) -> bool:
        """Whether the moves lower km1 by more than chance: useless ones would add as much as they save."""
        saved = self.km1_unmoved - self.km1
        return bool(saved.sum() > STANDARD_ERRORS_MIN * math.sqrt(saved @ saved))

    def evens_load(self, slack: float) -> bool:
        """Whether the busiest cluster is overloaded, and the trial's moves relieve it by more than chance.

        Random moves would take a share of 2 / k of the moved accesses into or out of a given one of k
        clusters. The square root of that number of accesses is the standard error of the relief.
        """
        is_overloaded = self.load_unmoved.max() > (1 + slack) * self.load_unmoved.mean()
        relief = self.load_unmoved.max() - self.load.max()
        chance = math.sqrt(2 * self.shifted / len(self.load))
        return bool(is_overloaded and relief > STANDARD_ERRORS_MIN * chance)

    def prediction(self, moves: int, price: float, misses: Sequence[float]) -> Prediction:
        count = len(self.km1)
        if not count:
            return Prediction(0.0, 0.0, 100.0, 0.0, 0.0, 0.0, 0, None)
        crosses, load = (self.km1 > 0, self.load) if moves else (self.km1_unmoved > 0, self.load_unmoved)
        share, unmoved = 100 * float(crosses.mean()), 100 * float(np.mean(self.km1_unmoved > 0))
        points = margin(crosses, misses)
        return Prediction(
            round(share, 2),
            round(max(share - points, 0.0), 2),
            round(min(share + points, 100.0), 2),
            round(unmoved, 2),
            round(100 * float(self.has_unseen.mean()), 2),
            round(100 * float(load.max() / load.mean() - 1), 2),
            count,
            math.ceil(100 * moves * price / (unmoved - share)) if unmoved > share else None,
        )


def margin(crosses: np.ndarray, misses: Sequence[float]) -> float:
    """The margin of error of a predicted share across, in percentage points to either side.

    It is ``MARGIN_POINTS`` plus twice the largest of three errors: the sampling error, the variation between
    slices of the held-out traffic, and the median error of earlier predictions (``misses``).
    """
    share = (crosses.sum() + 1) / (len(crosses) + 2)
    chance = 100 * math.sqrt(share * (1 - share) / len(crosses))
    slices: Floats = np.array([100 * part.mean() for part in np.array_split(crosses, SLICES) if len(part)])
    # The median, since one drift says nothing about the next.
    missed = float(np.median(np.abs(misses[-EPOCHS_KEPT:]))) if len(misses) else 0.0
    return MARGIN_POINTS + 2 * max(chance, float(slices.std()), missed)
