"""Planted cases for the three planners: groups among the busy accounts, and what a good plan makes of them.

``python -m tests.redistribution.planted FIRST_SEED COUNT`` judges so many cases, and lists the misses.
"""

import sys
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from consensus.redistribution import period_plan
from consensus.redistribution.partitioner import planning
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Sample

PLANNERS = ("compiled", "quick", "forecast")
TRANSFERS_PER_ACCOUNT = 20
TRANSFERS_MAX = 50_000
HUB_SHARE = 0.1
SLACK = 0.03


def sample_of(accounts, pairs):
    pins = np.asarray(pairs, dtype=np.int32).ravel()
    return Sample(accounts, np.arange(0, len(pins) + 1, 2), pins, np.zeros(accounts, dtype=np.int64))


def plan(planner, sample, current, k=3, **options):
    """The plan as the site gets it, but with accounts and clusters numbered from 0."""
    if planner == "forecast":
        return period_plan.answer(Request(sample, current, k, **{"period": sample.count, **options}))
    request = Request(sample, current, k, quick=planner == "quick", **options)
    return planning.answer(request, lambda event: None)


def after(current, moves):
    blocks = current.copy()
    blocks[[move[0] for move in moves]] = [move[2] for move in moves]
    return blocks


@dataclass(frozen=True)
class Case:
    """``busy`` accounts trade in groups of about ``size``. They lie ``first``, ``last`` or ``scattered``."""

    busy: int
    where: str = "first"
    k: int = 3
    size: int = 10
    is_equal: bool = True
    inside: float = 0.9
    has_hub: bool = False
    seed: int = 0
    accounts: int = 9_000

    @classmethod
    def drawn(cls, seed):
        rng = np.random.default_rng(seed)
        busy = min(round(12 * 1_000 ** rng.random()), 9_000)
        k = int(rng.integers(2, 6))
        size = max(2, min(int(rng.choice([4, 10, 10, 30, 100])), busy // k))
        is_equal, has_hub = (rng.random(2) < 0.5).tolist()
        where, inside = str(rng.choice(["first", "last", "scattered"])), float(rng.choice([0.9, 1.0]))
        return cls(busy // size * size, where, k, size, is_equal, inside, has_hub, seed)

    @cached_property
    def current(self):
        return (np.arange(self.accounts) * self.k // self.accounts).astype(np.int32)

    @cached_property
    def groups(self):
        rng = np.random.default_rng([self.seed, 0])
        pool = self.accounts if self.where == "scattered" else self.busy
        members = rng.permutation(pool)[: self.busy] + (self.where == "last") * (self.accounts - self.busy)
        count = self.busy // self.size
        shares = np.ones(count) if self.is_equal else rng.uniform(0.3, 1.7, count)
        ends = np.round(shares.cumsum() / shares.sum() * (self.busy - 2 * count)).astype(int)
        return np.split(members, (ends + 2 * np.arange(1, count + 1))[:-1])

    def traffic(self, count=None, turn=0):
        """Each ``turn`` has other transfers among the same groups."""
        rng = np.random.default_rng([self.seed, 1, turn])
        count = count or min(TRANSFERS_PER_ACCOUNT * self.busy, TRANSFERS_MAX)
        sizes = np.array([len(group) for group in self.groups])
        payer = rng.integers(self.busy, size=count)
        stays = rng.random(count) < self.inside
        first = np.where(stays, np.repeat(sizes.cumsum() - sizes, sizes)[payer], 0)
        size = np.where(stays, np.repeat(sizes, sizes)[payer], self.busy)
        payee = first + (payer - first + rng.integers(1, size)) % size
        if self.has_hub:
            payee[(rng.random(count) < HUB_SHARE) & (payer > 0)] = 0
        return sample_of(self.accounts, np.concatenate(self.groups)[np.column_stack((payer, payee))])

    @cached_property
    def later(self):
        return self.traffic(TRANSFERS_MAX, turn=99)

    @property
    def accounts_max(self):
        return int((1 + SLACK) * self.accounts / self.k)

    @cached_property
    def reference(self):
        """The figures of whole groups, placed largest first, and the moves that they need.

        A group goes where most of it is, if it fits there, and otherwise to the least loaded cluster.
        """
        uses, blocks = self.later.uses(), self.current.copy()
        load, sizes = np.zeros((2, self.k))
        for group in sorted(self.groups, key=lambda group: -uses[group].sum()):
            fits = load + uses[group].sum() <= (1 + SLACK) * uses.sum() / self.k
            fits &= sizes + len(group) <= self.accounts_max
            at_home = np.bincount(self.current[group], minlength=self.k)
            blocks[group] = block = np.lexsort((load, -at_home * fits, ~fits))[0]
            load[block] += uses[group].sum()
            sizes[block] += len(group)
        making_room = np.maximum(np.bincount(blocks) - self.accounts_max, 0).sum()
        return self.later.figures(blocks, self.k), int((blocks != self.current).sum() + making_room)

    @property
    def is_judged(self):
        return self.reference[0]["load_imbalance_pct"] <= 10

    def misses(self, planner):
        """In what the plan falls short of the reference."""
        moves = plan(planner, self.traffic(), self.current, self.k)["moves"]
        blocks = after(self.current, moves)
        figures, (best, moves_needed) = self.later.figures(blocks, self.k), self.reference
        bounds = [("accounts", np.bincount(blocks).max(), self.accounts_max)]
        if self.is_judged:
            bounds += [
                ("across", figures["cross_shard_pct"], best["cross_shard_pct"] + 5),
                ("load", figures["load_imbalance_pct"], best["load_imbalance_pct"] + 10),
                ("moves", len(moves), 1.2 * moves_needed + 10),
            ]
        return [f"{planner}: {name} {value:.1f} > {most:.1f}" for name, value, most in bounds if value > most]


if __name__ == "__main__":
    first_seed, count = map(int, sys.argv[1:])
    cases = map(Case.drawn, range(first_seed, first_seed + count))
    judged = missed = 0
    for case in cases:
        judged += case.is_judged
        if misses := [miss for planner in PLANNERS for miss in case.misses(planner)]:
            missed += 1
            print(case, *misses, sep="\n    ", flush=True)
    print(f"{missed} of {count} cases miss; {judged} were judged on more than the limits")
    sys.exit(100 * missed > count)
