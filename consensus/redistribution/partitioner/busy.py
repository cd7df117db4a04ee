"""Decides whether a plan uses the partitioner's result, or simply keeps each group of partners together.

All three planners use this module. They search only among the *busy* accounts, which have traffic in the
window. A *group* is a set of accounts that trade among themselves, and a *block* stands for a cluster.

A search overfits its window. It splits a group to even out loads that differ only by chance, or moves a group
away from where most of its members are because of a few chance ties. So whole groups are preferred. The
search wins only if it keeps the limits better, or if its cost is lower by more than chance explains.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.division import FROM_TRIAL, Division, Step
from consensus.redistribution.partitioner.groups import find_groups
from consensus.redistribution.partitioner.idle import Mask, Room
from consensus.redistribution.partitioner.load_slack import LOAD_WEIGHT, LoadSlack
from consensus.redistribution.partitioner.move_list import group_by_group
from consensus.redistribution.partitioner.nets import Nets, sums
from consensus.redistribution.partitioner.packing import Floats, Packing
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

WHOLE_GROUPS: Final = "whole groups"
BY_LIMITS: Final = "It keeps the limits on accounts and load better."
BY_COST: Final = "Of the results that keep the limits best, it costs least in cut nets and moves."
BY_COST_WITH_LOAD: Final = "It costs least in cut nets, moves and uneven load together."
BY_CHANCE: Final = "Its rival's lead can come from fitting chance transfers, which do not recur."
GROUPED_MAX: Final = 50_000
"""The most accounts with traffic among which the planner looks for groups of trading partners.

With more accounts, finding the groups would take about as long as the partitioner's whole search.
"""
CHANCE_GAIN: Final = 0.5
"""The factor in the estimate of how many cross-cluster transactions a search saves by overfitting alone.

Even in a random graph, a search saves about this many times the square root of each vertex's degree.
"""
LOAD_ERROR_MAX: Final = 0.2
"""The upper limit for the estimated error in the load of a group of partners, as a fraction of that load.

The load has an error because it is measured on a sample of the traffic.
"""

type Refine = Callable[[Ints, float, Floats | None], Ints]
"""A planner's function that improves a partition.

Its second argument is the fraction by which a block may exceed the mean load. The last argument, if given, is
the extra cost of an account in each block, counted in moves.
"""


class Contest(NamedTuple):
    """The results that were compared on the traffic of ``busy``, the winner first, and why it won."""

    busy: Busy
    candidates: Sequence[Division]
    why: str
    is_of_trial: bool = False


class Placed(NamedTuple):
    """The clusters of ``accounts``, which are those with traffic, and how they were chosen.

    Attributes:
        contest: the last one that led to this result, which may be the trial's; None if there was none.
        slack: the imbalance of load that was allowed.
        forgone_points: by how many percentage points the search's result had a lower share across on the
            window, if it was not used.
    """

    accounts: Ints
    division: Division
    contest: Contest | None
    slack: float
    forgone_points: float = 0.0

    @property
    def part(self) -> Ints:
        return self.division.part

    @property
    def is_grouped(self) -> bool:
        return self.division.method == WHOLE_GROUPS


@dataclass(frozen=True)
class Busy:
    """The accounts that a plan searches among, mainly those with traffic. Vertex i is ``accounts[i]``.

    Attributes:
        is_fixed: flags the vertices that must not move.
        price: how many cross-cluster transactions a move must save to be worth making.
        expected: a forecast of the nets, and of the loads. If it is None, ``window`` is used.
    """

    window: Sample
    room: Room
    accounts: Ints
    is_fixed: Mask
    slack: LoadSlack
    price: float
    expected: tuple[Nets, Floats] | None = None

    @classmethod
    def of(cls, window: Sample, room: Room, slack: LoadSlack, price: float) -> Busy:
        """Select the accounts for the search: those with traffic in ``window``, and those that must not move.

        The latter are included even without traffic, since they take up room in their clusters.
        """
        is_searched = room.is_busy | room.is_locked
        if is_searched.sum() < room.k:  # a partitioner needs a vertex for each block
            is_searched[: room.k] = True
        accounts = np.flatnonzero(is_searched)
        return cls(window, room, accounts, (room.is_locked | ~room.is_busy)[accounts], slack, price)

    @cached_property
    def homes(self) -> Ids:
        return self.room.current[self.accounts]

    @cached_property
    def nets(self) -> Nets:
        return self.expected[0] if self.expected else Nets.of(self.window).among(self.accounts)

    @cached_property
    def load(self) -> Floats:
        accesses = (self.window.uses() + self.window.reads)[self.accounts]
        return self.expected[1] if self.expected else accesses.astype(np.float64)

    @cached_property
    def _degrees(self) -> Floats:
        return self._per_weight * self.nets.degrees().astype(np.float64)

    @cached_property
    def groups(self) -> Ints | None:
        """For each account, the number of its group of trading partners. None if the window shows no groups.

        An account that belongs to no group gets a number of its own.
        """
        if len(self.accounts) > GROUPED_MAX or self.room.k == 1:
            return None
        if (groups := find_groups(self.window)[self.accounts]).max() < 0:
            return None
        return _with_singles(groups, groups < 0)

    def target(self, part: Ints | Ids) -> Ids:
        """Extend ``part``, the new clusters of the accounts with traffic, to all accounts of the bank.

        The other accounts stay where they are, even if that leaves a cluster too full.
        """
        target = self.room.current.copy()
        target[self.accounts] = part
        return target

    def placed(
        self,
        search: Callable[[], Sequence[Division]],
        refine: Refine,
        *,
        search_only: bool = False,
        tried: Placed | None = None,
    ) -> Placed:
        """Choose between the results of ``search``, best first, and a placement that keeps each group whole.

        ``tried`` is what this method chose for the trial plan. If it kept the groups whole then, it does so
        again without calling ``search``, unless that now leaves the load much less even.
        """
        earlier = tried.contest._replace(is_of_trial=True) if tried and tried.contest else None
        if search_only or self.groups is None:
            found = search()
            contest = Contest(self, [each.result() for each in found], BY_COST) if len(found) > 1 else None
            contest = contest or (earlier if found[0].method == FROM_TRIAL else None)
            return self._priced(Placed(self.accounts, found[0], contest, self.slack.aimed), refine)
        found = () if tried and tried.is_grouped else search()
        whole = self._whole_groups(self.groups, refine)
        if not found:
            if tried and whole.slack - tried.slack <= self.slack.tolerated - self.slack.aimed:
                return self._priced(whole._replace(contest=earlier), refine)
            found = search()  # far less even than in the trial, so some groups were taken for one
        is_beaten, why = self._beats_whole_groups(found[0].part, whole, self.groups)
        if is_beaten:
            contest = Contest(self, (*found, whole.division), why)
            return self._priced(Placed(self.accounts, found[0], contest, self.slack.aimed), refine)
        shares = [self.window.cross_shard_pct(self.target(each.part)) for each in (whole, found[0])]
        contest = Contest(self, (whole.division, *found), why)
        return self._priced(
            whole._replace(contest=contest, forgone_points=max(shares[0] - shares[1], 0.0)), refine
        )

    def within_budget(self, target: Ids, shortened: Ids) -> Ids:
        """Choose the cheaper of two ways to cut the placement ``target`` down to the budget of moves.

        One is ``shortened``, the planner's own way, which may split many groups. The other moves as many
        whole groups as the budget allows.
        """
        room = self.room
        if np.array_equal(target, shortened) or self.groups is None:
            return shortened
        groups = np.arange(len(target))
        groups[self.accounts] = self.groups
        order = group_by_group(self.window, room.current, target, groups)
        _, first, group = np.unique(groups[order], return_index=True, return_inverse=True)
        order = order[np.argsort(first[group], kind="stable")]  # one group at a time, not one for each block
        moving = room.affordable(order, target)
        moving = moving[~np.isin(groups[moving], groups[order[len(moving) :]])]
        whole = room.current.copy()
        whole[moving] = target[moving]
        parts = [room.made(each)[self.accounts].astype(np.int64) for each in (shortened, whole)]
        overloads = [self._overload(part) for part in parts]
        if self.slack.is_set and overloads[0] != overloads[1]:
            return shortened if overloads[0] < overloads[1] else whole
        # A more even load earns torn groups nothing here, so their advantage in it is taken back.
        relief = max(self._load_cost(parts[1]) - self._load_cost(parts[0]), 0)
        return shortened if self._cost(parts[0]) + relief <= self._cost(parts[1]) else whole

    def _priced(self, placed: Placed, refine: Refine) -> Placed:
        """Undo those moves into full clusters that are not worth their real price.

        An account can enter a full cluster only if an account without traffic leaves, so it costs two moves.
        """
        is_full = self.room.displaced(self.target(placed.part)) > 0
        if not is_full.any():
            return placed
        part = refine(placed.part, placed.slack, is_full.astype(np.float64))
        if self._cost(part) >= self._cost(placed.part):
            return placed
        return placed._replace(division=placed.division.then("refine", part))

    def _whole_groups(self, groups: Ints, refine: Refine) -> Placed:
        """Assign each group of partners as a whole to one cluster (*block*), and refine that placement.

        The refinement may split a group to meet the limit on load only if the user has set that limit.
        """
        k, count = self.room.k, int(groups.max()) + 1
        # A fixed account that is left behind by its group loses its partners.
        staying = np.where(self.is_fixed, self._degrees / max(self.price, 0.1), 1)
        weight = np.column_stack((np.ones(len(groups)), self.load))
        fixed = sums(self.homes, weight * self.is_fixed[:, None], k)
        packing = Packing(
            sums(groups, weight * ~self.is_fixed[:, None], count),
            np.bincount(groups * k + self.homes, staying, count * k).reshape(count, k).astype(np.float64),
            self.limits(self.slack.aimed) - fixed,
            self.room.beside_idle(self.accounts) - fixed[:, 0].astype(np.int64),
        )
        part = np.where(self.is_fixed, self.homes, packing.solved()[groups])
        # One access more than the groups need, lest rounding tear one.
        needed = (np.bincount(part, self.load).max() + 1) * k / self.load.sum() - 1
        slack = self.slack.aimed if self.slack.is_set else max(float(needed), self.slack.aimed)
        steps = Step("contract", 1, _with_singles(groups, self.is_fixed)), Step("place", 1, part)
        division = Division(WHOLE_GROUPS, steps).then("refine", refine(part, slack, None))
        return Placed(self.accounts, division, None, slack)

    def _beats_whole_groups(self, found: Ints, whole: Placed, groups: Ints) -> tuple[bool, str]:
        """Whether ``found``, the result of the search, is the better one, and why the better one is."""
        slack = max(whole.slack, self.slack.tolerated)
        found_excess, whole_excess = self._excess(found, slack), self._excess(whole.part, slack)
        if found_excess != whole_excess:
            return found_excess < whole_excess, BY_LIMITS
        saved = self._km1(whole.part) - self._km1(found)
        # To relieve a block, a search saves moves by taking the groups that were busiest by chance.
        load_error = min(np.sqrt((groups.max() + 1) / self.window.count), LOAD_ERROR_MAX)
        more_moves = self._moves(found) - (1 - load_error) * self._moves(whole.part)
        outward = self._per_weight * self.nets.contracted(groups).degrees()
        by_chance = CHANCE_GAIN * np.sqrt(outward).sum() if more_moves >= 0 else 0.0
        if (relief := self._load_cost(whole.part) - self._load_cost(found)) > 0:
            # The search tears a group where the window happens to have few nets. Later traffic has more.
            k = self.room.k
            members = np.bincount(groups * k + found, minlength=k * (groups.max() + 1)).reshape(-1, k)
            by_chance += CHANCE_GAIN * np.sqrt(self._degrees[found != members.argmax(axis=1)[groups]]).sum()
        if saved + relief - by_chance > self.price * more_moves:
            return True, BY_COST_WITH_LOAD
        return False, BY_CHANCE if self._cost(found) < self._cost(whole.part) else BY_COST_WITH_LOAD

    @cached_property
    def _per_weight(self) -> float:
        """The number of the window's transactions for which a unit of weight in ``nets`` stands."""
        return (len(self.window.accounts) - self.window.count) / max(self.nets.km1_max(), 1)

    def _km1(self, part: Ints) -> float:
        if self.expected:
            return self._per_weight * self.nets.km1(part)
        return float(self.window.km1(self.target(part)).sum())

    def _cost(self, part: Ints) -> float:
        """The sum of km1, the price of the moves, and a penalty for uneven load, in transactions."""
        return self._km1(part) + self.price * self._moves(part) + self._load_cost(part)

    def _load_cost(self, part: Ints) -> float:
        return 0.0 if self.slack.is_set else LOAD_WEIGHT * self.window.count * self._overload(part)

    def _overload(self, part: Ints) -> float:
        """How far the load of the busiest cluster exceeds the tolerated load, as a fraction of the mean."""
        imbalance = np.bincount(part, self.load).max() * self.room.k / max(self.load.sum(), 1) - 1
        return max(float(imbalance) - self.slack.tolerated, 0.0)

    def _moves(self, part: Ints) -> int:
        return self.room.moves(self.target(part))

    def limits(self, slack: float) -> Floats:
        """The maximum number of searched accounts, and the maximum load, for each of the k clusters.

        The result has shape (k, 2). ``slack`` is the fraction by which a load may exceed the mean.
        """
        load_max = max((1 + slack) * self.load.sum() / self.room.k, self.load.max())
        return np.column_stack((self.room.at_most(self.accounts), np.full(self.room.k, load_max)))

    def _excess(self, part: Ints, slack: float) -> tuple[float, ...]:
        """By how many accounts, and by how much load, the blocks exceed their limits in total."""
        used = sums(part, np.column_stack((np.ones(len(part)), self.load)), self.room.k)
        excess = np.maximum(used - np.ceil(self.limits(slack)), 0)
        return tuple(excess.sum(axis=0).round().tolist())


def _with_singles(groups: Ints, is_single: Mask) -> Ints:
    """Number ``groups`` from 0 without gaps, and give each vertex that ``is_single`` flags its own."""
    return np.unique(np.where(is_single, -1 - np.arange(len(groups)), groups), return_inverse=True)[1]
