"""The request for a plan, in a module that does not load the compiled partitioner.

A plan is made from a *window*, a sample of recent transactions. :class:`Coverage` decides whether a window is
large enough. A *vertex* is an account and a *block* is a cluster, both numbered from 0.
"""

from __future__ import annotations

import math
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

TRANSFERS_PER_ACCOUNT_MIN: Final = 2.0
"""Minimum transactions per active account; with fewer, the window is mostly noise."""
TOO_THIN: Final = "window too thin"
NO_STRUCTURE: Final = "no structure"
"""The reason for a refused plan begins with one of these and a colon."""


class Coverage(NamedTuple):
    """How completely a window of traffic covers the accounts in use."""

    transactions: int
    active: int
    """Accounts with transactions in the window."""
    unseen: float
    """The estimated number of accounts that are in use but do not appear in the window yet."""
    needed: int
    """The number of transactions that a plan needs for the active and the unseen accounts together."""

    @property
    def is_enough(self) -> bool:
        """Whether the window shows which accounts belong together.

        The planner refuses to plan otherwise, and pages apply the same rule before they offer a plan.
        """
        return self.active > self.unseen and self.transactions >= TRANSFERS_PER_ACCOUNT_MIN * self.active

    @property
    def refusal(self) -> str:
        """The reason for refusing a plan: the fixed prefix :data:`TOO_THIN`, then an explanation."""
        if not self.active:
            return f"{TOO_THIN}: no transactions show which accounts trade with each other"
        return (
            f"{TOO_THIN}: {self.transactions} transactions over {self.active} accounts do not show who trades"
            f" with whom; it takes {TRANSFERS_PER_ACCOUNT_MIN:g} for each account, about {self.needed} in all"
        )


def coverage(transactions: int, uses: Ints) -> Coverage:
    """The coverage of a window; ``uses``, shape (n,), counts the transactions of each account.

    Accounts that have not been seen yet are estimated from those seen once and twice (Chao, Scandinavian
    Journal of Statistics 11, 1984).
    """
    active = int(np.count_nonzero(uses))
    once, twice = int(np.count_nonzero(uses == 1)), int(np.count_nonzero(uses == 2))
    chao_estimate = once * (once - 1) / (2 * (twice + 1))
    unseen = min(chao_estimate, float(len(uses) - active))
    return Coverage(transactions, active, unseen, math.ceil(TRANSFERS_PER_ACCOUNT_MIN * (active + unseen)))


class Request(msgspec.Struct):
    """The input of the planner's process.

    ``start``, ``accounts`` and ``reads`` are the arrays of a :class:`.traffic.Sample`, and ``current`` holds
    the block of each vertex, all as little-endian bytes. The fields from ``k`` to ``seed`` are as in
    :class:`.planner.Options`.
    """

    vertices: int
    start: bytes
    accounts: bytes
    reads: bytes
    current: bytes
    k: int
    max_moves: int | None = None
    price: float | None = None
    epsilon: float = 0.03
    load_epsilon: float | None = 0.03
    flat_only: bool = False
    seed: int = 0
    locked: list[int] = []
    """Vertices that must stay in their block."""


def request_of(sample: Sample, current: Ids, k: int, **options: Any) -> Request:
    """The request for a plan from the placement ``current``, with blocks from 0 to ``k`` - 1."""
    return Request(
        sample.vertices,
        sample.start.astype("<i8").tobytes(),
        sample.accounts.astype("<i4").tobytes(),
        sample.reads.astype("<i8").tobytes(),
        current.astype("<i4").tobytes(),
        k,
        **options,
    )
