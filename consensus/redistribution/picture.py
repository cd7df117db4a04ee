"""Computes what the map draws: a dot for each account, and some of the transactions among them.

Each dot has the account's cluster and its group of partners. A large bank has more accounts than dots. Each
dot is then one real account, which stands for several.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Final, Literal, TypedDict

import numpy as np

from consensus.redistribution.partitioner.groups import connected_groups, find_groups
from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.request import SETTLED_PCT, coverage
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample, resized

DOTS_MAX: Final = 20_000
IDLE_DOTS_MAX: Final = 4_000
TIES_MAX: Final = 1_500
CUT_NETS_MAX: Final = 6
LENS_MAX: Final = 60
"""The most accounts of the group that the map magnifies."""
RUN: Final = 64
"""The number of accounts that are drawn or skipped together, if the map has too few dots for all.

The accounts are sorted by group of partners first, so that a small group is mostly drawn whole or not at all.
This many of the busiest accounts always get a dot.
"""
GROUPED_MAX: Final = 3_000_000
"""The most transactions, the newest of a window, that the map uses to find groups of trading partners."""
HUB_FACTOR: Final = 10
"""Traffic has hubs if the busiest hundredth of its accounts is this many times as busy as the mean."""

type Verdict = Literal["too_little", "few", "no_groups", "hubs", "together", "scattered"]
"""The map's classification of a window of traffic, which tells whether a redistribution would help.

It would for ``scattered``, which means that groups of trading partners are spread over several clusters.
"""


class Net(TypedDict):
    accounts: list[int]
    transactions: int


def heaviest(sample: Sample, most: int) -> list[Net]:
    nets = Nets.of(sample).contracted(np.arange(1, sample.vertices + 1))  # ids count from 1
    return [{"accounts": accounts, "transactions": weight} for weight, accounts in nets.heaviest(most)]


class PictureMembers(TypedDict):
    """The fields of the map's JSON. The site's OpenAPI document explains them under ``/api/map/``."""

    accounts: int
    clusters: list[int]
    sizes: list[int]
    dots: list[int]
    per_dot: int
    per_idle_dot: int
    owners: list[int]
    targets: list[int] | None
    order: list[int]
    names: dict[str, str]
    groups: list[int]
    loads: list[int]
    ties: list[list[int]]
    lens: list[Net]
    cut_nets: list[Net]
    group_count: int
    inside_pct: float | None
    transactions: int
    cross_shard_pct: float | None
    verdict: Verdict


@dataclass(frozen=True, eq=False)
class Grouping:
    """How often each account occurs in a window of traffic, and which group of trading partners it is in.

    None of this depends on which clusters own the accounts.
    """

    transactions: int
    uses: Ints
    groups: Ints
    """The group of each account; -1 for none."""

    # These read every account, and each poll of the map asks for them.

    @cached_property
    def is_enough(self) -> bool:
        return coverage(self.transactions, self.uses).is_enough

    @cached_property
    def has_groups(self) -> bool:
        return bool(self.groups.max() >= 0)

    @cached_property
    def has_hubs(self) -> bool:
        busiest = np.sort(self.uses[self.uses > 0])[::-1]
        return bool(busiest[: math.ceil(len(busiest) / 100)].mean() > HUB_FACTOR * busiest.mean())


def grouping_of(window: Sample, *, is_few: bool = False) -> Grouping:
    ungrouped = Grouping(window.count, window.uses(), np.full(window.vertices, -1, dtype=np.int64))
    if is_few:
        return replace(ungrouped, groups=connected_groups(window))
    if not ungrouped.is_enough:
        return ungrouped
    newest = window.select(np.arange(window.count) >= window.count - GROUPED_MAX)
    return replace(ungrouped, groups=find_groups(newest))


def verdict_of(sample: Sample, blocks: Ids, grouping: Grouping) -> Verdict:
    """Classify the traffic for the map, such as by whether its groups are scattered over the clusters.

    ``sample`` is the window from which ``grouping`` was computed, or a part of that window.
    """
    if not grouping.is_enough:
        return "too_little"
    if not grouping.has_groups and sample.cross_shard_pct(blocks) >= SETTLED_PCT:
        return "hubs" if grouping.has_hubs else "no_groups"
    # A plan gains on a transaction that has two accounts of one group in different clusters.
    nets, groups, clusters = Nets.of(sample), grouping.groups[sample.accounts], blocks[sample.accounts]
    is_curable = np.zeros(sample.count, dtype=np.bool_)
    for ones, others in nets.pairings(np.flatnonzero(groups >= 0)):
        is_torn = (groups[ones] == groups[others]) & (clusters[ones] != clusters[others])
        is_curable[nets.net_of[ones[is_torn]]] = True
    return "scattered" if is_curable.mean() > 0.05 else "together"


class Picture:
    """Computes the map's dots and lines for the traffic ``sample``. ``blocks`` has each account's cluster.

    Args:
        is_few: ``sample`` is just a handful of transactions, and there is no other traffic to draw.
        grouping: the groups of trading partners, if they were found in a larger window than ``sample``.
    """

    def __init__(
        self,
        sample: Sample,
        blocks: Ids,
        clusters: Sequence[int],
        *,
        is_few: bool = False,
        names: Mapping[int, str] = {},
        grouping: Grouping | None = None,
    ) -> None:
        self._names = names
        sample = sample.among(len(blocks))
        self._sample, self._blocks, self._clusters = sample, blocks.copy(), np.array(clusters)
        grouping = grouping or grouping_of(sample, is_few=is_few)
        self._transactions = grouping.transactions
        self._uses = resized(grouping.uses, len(blocks), 0)
        self.groups = resized(grouping.groups, len(blocks), -1)
        self.verdict: Verdict = "few" if is_few else verdict_of(sample, self._blocks, grouping)
        self._dots, self._per_dot, self._per_idle_dot = _choose_dots(self._uses, self.groups)

    def document(self, moves: Sequence[Sequence[int]] | None = None) -> PictureMembers:
        """The picture as plain values, with the planned ``moves`` if any are given.

        Each move begins with its account, source and target.
        """
        sample, dots, has_groups = self._sample, self._dots, self.groups.max() >= 0
        owners = self._clusters[self._blocks]
        targets = owners.copy()
        if moves:
            targets[[move[0] - 1 for move in moves]] = [move[2] for move in moves]
        busiest = np.argsort(-self._uses, kind="stable")[:RUN] + 1
        is_inside = ~sample.crosses(self.groups) & ~sample.touches(self.groups < 0)
        return {
            "accounts": sample.vertices,
            "clusters": self._clusters.tolist(),
            "sizes": np.bincount(self._blocks, minlength=len(self._clusters)).tolist(),
            "dots": (dots + 1).tolist(),
            "per_dot": self._per_dot,
            "per_idle_dot": self._per_idle_dot,
            "owners": owners[dots].tolist(),
            "targets": None if moves is None else targets[dots].tolist(),
            "order": _order(dots + 1, moves or ()),
            "names": {str(hub): self._names[hub] for hub in busiest.tolist() if hub in self._names},
            "groups": self.groups[dots].tolist(),
            "loads": self._uses[dots].tolist(),
            "ties": self._ties(owners * (targets.max() + 1) + targets),
            "lens": self._lens(owners, targets),
            "cut_nets": self._heaviest_drawn(sample.select(sample.crosses(targets)), CUT_NETS_MAX),
            "group_count": int(self.groups.max()) + 1,
            "inside_pct": round(100 * float(is_inside.mean()), 1) if has_groups else None,
            "transactions": self._transactions,
            "cross_shard_pct": round(sample.cross_shard_pct(self._blocks), 2) if sample.count else None,
            "verdict": self.verdict,
        }

    def _ties(self, route: Ints) -> list[list[int]]:
        """A random sample of the transactions, each as the dots of its accounts.

        An account that has no dot is drawn at the dot of another account with the same ``route`` (the same
        current and planned cluster), if possible of its own group. So the drawing crosses clusters exactly
        when the real transaction does.
        """
        sample, dots, rng = self._sample, self._dots, np.random.default_rng(0)
        dot_of = np.full(len(route), -1)
        dot_of[dots] = np.arange(len(dots))

        def dot_for(vertex: int) -> int:
            if dot_of[vertex] >= 0:
                return int(dot_of[vertex])
            alike = np.flatnonzero((route[dots] == route[vertex]) & (self._uses[dots] > 0))
            in_group = alike[self.groups[dots[alike]] == self.groups[vertex]]
            return int(rng.choice(in_group if len(in_group) else alike)) if len(alike) else -1

        drawable = np.flatnonzero(dot_of[sample.accounts[sample.start[:-1]]] >= 0)
        drawn = sample.reordered(rng.choice(drawable, min(len(drawable), TIES_MAX), replace=False))
        ties = ([dot_for(account - 1) for account in accounts] for accounts in drawn.transactions())
        return [tie for tie in ties if min(tie) >= 0]

    def _lens(self, owners: Ints, targets: Ints) -> list[Net]:
        """All nets inside one small group, which has a dot for each account; none if there is no such group.

        It prefers a group that the plan makes whole, then one that is scattered, and then a usual size. If
        most of its nets also have one of a few outsiders, such as an account for fees, these are included.
        """
        groups, count = self.groups, self.groups.max() + 1
        members, drawn = np.flatnonzero(groups >= 0), groups[self._dots]
        sizes = np.bincount(groups[members], minlength=count)
        fitting = np.flatnonzero((sizes <= LENS_MAX) & (sizes == np.bincount(drawn[drawn >= 0], None, count)))
        if not len(fitting):
            return []

        def is_split(clusters: Ints) -> Any:
            return np.bincount(np.unique(clusters[members] * count + groups[members]) % count)[fitting] > 1

        oddness = np.abs(sizes[fitting] - np.median(sizes[fitting]))
        best = fitting[np.lexsort((oddness, ~is_split(owners), is_split(targets)))[0]]
        around = self._sample.around(np.flatnonzero(groups == best))
        shared = around.select(np.add.reduceat(groups[around.accounts] == best, around.start[:-1]) > 1)
        inside = shared.select(~shared.touches(groups != best))
        has_regular_outsiders = 2 * inside.count < shared.count and (shared.uses() > 0).sum() <= LENS_MAX
        return self._heaviest_drawn(shared if has_regular_outsiders else inside, TIES_MAX)

    def _heaviest_drawn(self, sample: Sample, most: int) -> list[Net]:
        lacks_dot = ~np.isin(np.arange(sample.vertices), self._dots)
        return heaviest(sample.select(~sample.touches(lacks_dot)), most)


def _choose_dots(uses: Ints, groups: Ints) -> tuple[Ints, int, int]:
    """Choose the accounts that get a dot on the map, since a large bank has too many to draw.

    Also returns how many accounts one dot stands for: first for accounts with traffic, then for idle ones.
    """
    if len(uses) <= DOTS_MAX:
        return np.arange(len(uses)), 1, 1
    active, idle = np.flatnonzero(uses), np.flatnonzero(uses == 0)
    per_dot = max(1, math.ceil(len(active) / (DOTS_MAX - IDLE_DOTS_MAX)))
    active = np.random.default_rng(0).permutation(active)
    active = active[np.argsort(groups[active], kind="stable")]
    is_drawn = np.arange(len(active)) // RUN % per_dot == 0
    is_drawn[np.argsort(-uses[active], kind="stable")[:RUN]] = True  # the hubs
    active = active[is_drawn]
    idle_dots_max = min(DOTS_MAX - len(active), IDLE_DOTS_MAX) if len(active) else DOTS_MAX
    per_idle_dot = max(1, math.ceil(len(idle) / idle_dots_max))
    return np.sort(np.r_[active, idle[::per_idle_dot]]), per_dot, per_idle_dot


def _order(dots: Ints, moves: Sequence[Sequence[int]]) -> list[int]:
    accounts = np.array([move[0] for move in moves], dtype=np.int64)
    order: list[int] = np.searchsorted(dots, accounts[np.isin(accounts, dots)]).tolist()
    return order


def taken_back(
    picture: dict[str, Any], blocks: Ids, moves: Sequence[Sequence[int]], before: dict[str, Any] | None
) -> dict[str, Any]:
    """Build the map's data for undoing a redistribution, from the ``picture`` that was drawn for it.

    The dots, their groups and the lines between them stay the same. Each account's present cluster is taken
    from ``blocks``, and the cluster to which it returns from ``moves``.
    """
    dots, owners = np.array(picture["dots"]), np.array(picture["clusters"])[blocks]
    targets = owners.copy()
    targets[[move[0] - 1 for move in moves]] = [move[2] for move in moves]
    return {
        **picture,
        "accounts": len(blocks),
        "sizes": np.bincount(blocks, minlength=len(picture["clusters"])).tolist(),
        "owners": owners[dots - 1].tolist(),
        "targets": targets[dots - 1].tolist(),
        "order": _order(dots, moves),
        "cross_shard_pct": before and before["cross_shard_pct"],
        "verdict": "together" if picture["verdict"] == "scattered" else picture["verdict"],
        "cut_nets": [],
        "search": [],
        "division": None,
        "ties_after": [],
    }
