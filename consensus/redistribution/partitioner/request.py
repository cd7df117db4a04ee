"""Defines the request that is sent to a planner's process, and checks that a window has enough traffic.

This module loads no compiled code.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np
from msgspec import UNSET, UnsetType

from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

TRANSFERS_PER_ACCOUNT_MIN: Final = 2.0
"""With fewer transactions for each account that appears in it, a window is mostly noise."""
SETTLED_PCT: Final = 25.0
"""The share across, in percent, below which trading partners are assumed to share a cluster already.

For comparison, a random placement has a share across of 50 % or more.
"""
PRICE: Final = 0.5
"""The default price of a move, in transactions across clusters."""
TOO_THIN: Final = "window too thin"
NO_STRUCTURE: Final = "no structure"
NOTHING_TO_GAIN: Final = "nothing to gain"
"""How the reason for a refused plan begins if the plan would be no clear gain.

Every reason begins with this text, ``TOO_THIN`` or ``NO_STRUCTURE``, followed by a colon.
"""
MORE_TRAFFIC: Final = "more traffic may show groups"
TRANSFERS_PER_ACCOUNT_THIN: Final = 5.0
"""The number of transactions per active account below which a window counts as thin.

A thin window may fail to reveal groups of partners whose members also trade much with other accounts.
"""
DEFAULT_LIMIT: Final = 0.03
"""The default for the fraction by which a cluster's number of accounts, or its load, may exceed the mean."""


class Limit(NamedTuple):
    """The fraction by which a block may exceed the mean.

    A limit that the user has set is binding, whereas a plan may exceed the default.
    """

    fraction: float
    is_set: bool

    @classmethod
    def of(cls, argument: float | UnsetType) -> Limit:
        return cls(DEFAULT_LIMIT, is_set=False) if argument is UNSET else cls(argument, is_set=True)


class Coverage(NamedTuple):
    """How completely a window of traffic covers the accounts in use."""

    transactions: int
    active: int
    """The number of accounts that have transactions in the window."""
    unseen: float
    """The estimated number of accounts that are in use but do not appear in the window yet."""
    needed: int
    """The number of transactions that a plan needs for the active and the unseen accounts together."""

    @property
    def is_enough(self) -> bool:
        """Whether the window is large enough to show which accounts trade with each other.

        If it is not, the planner refuses to plan. The site applies the same rule before it offers a plan.
        """
        return self.active > self.unseen and self.transactions >= TRANSFERS_PER_ACCOUNT_MIN * self.active

    @property
    def may_hide_groups(self) -> bool:
        return not self.is_enough or self.transactions < TRANSFERS_PER_ACCOUNT_THIN * self.active

    @property
    def refusal(self) -> str:
        """The reason for refusing a plan: the fixed prefix :data:`TOO_THIN`, then an explanation."""
        if not self.active:
            return f"{TOO_THIN}: no transactions show which accounts trade with each other"
        unseen = f", with an estimated {round(self.unseen)} accounts not seen yet"
        return (
            f"{TOO_THIN}: {self.transactions} transactions over {self.active} accounts do not show who trades"
            f" with whom; it takes {TRANSFERS_PER_ACCOUNT_MIN:g} for each account, about {self.needed} in all"
            f"{unseen if round(self.unseen) else ''}; {MORE_TRAFFIC}"
        )


def coverage(transactions: int, uses: Ints) -> Coverage:
    """Compute the coverage of a window. ``uses`` holds the number of transactions of each account.

    The number of unseen accounts is estimated from how many accounts appear exactly once and exactly twice
    (Chao, Scandinavian Journal of Statistics 11, 1984).
    """
    active_count = int(np.count_nonzero(uses))
    seen_once_count, seen_twice_count = int(np.count_nonzero(uses == 1)), int(np.count_nonzero(uses == 2))
    chao_estimate = seen_once_count * (seen_once_count - 1) / (2 * (seen_twice_count + 1))
    unseen_count = min(chao_estimate, float(len(uses) - active_count))
    transactions_needed = math.ceil(TRANSFERS_PER_ACCOUNT_MIN * (active_count + unseen_count))
    return Coverage(transactions, active_count, unseen_count, transactions_needed)


@dataclass(frozen=True, eq=False)
class Request:
    """The input of the planner's process: a window of traffic, and the ``current`` block of each vertex.

    ``k`` is the number of blocks. It and the following fields, up to ``seed``, are described in
    :class:`.planner.Options`.
    """

    sample: Sample
    current: Ids
    k: int
    max_moves: int | None = None
    price: float | None = None
    epsilon: float | UnsetType = UNSET
    load_epsilon: float | UnsetType | None = UNSET
    multilevel: bool = False
    seed: int = 0
    locked: Sequence[int] = ()
    """Vertices that must stay in their block."""
    quick: bool = False
    """Whether to use the planner that needs no compiled code (:mod:`.quick`)."""
    given: Ids | None = None
    """A partition that becomes the plan in place of a search."""
    period: int = 0
    """The number of transactions in each period, if the window is to be cut into periods; else 0.

    The plan is then made for a forecast of the next periods (:mod:`consensus.redistribution.period_plan`).
    """
    misses: Sequence[float] = ()
    """The errors, in percentage points, of earlier plans' predictions of the share across."""
    groups: Ids | None = None
    """For each vertex, the group in which an earlier plan found it, or -1."""
    dots: Sequence[int] = ()
    """The vertices that the map draws. The plan's steps say what becomes of each."""
