"""Compiles the partitioner ahead of its first plan."""

import os
from typing import Final

import numpy as np

from consensus.redistribution.partitioner import cache
from consensus.redistribution.partitioner.planner import Options, plan
from consensus.redistribution.partitioner.traffic import Sample

ACCOUNTS: Final = 600
LOWEST_PRIORITY: Final = 19


def warm() -> None:
    """Compile everything that a plan needs, by making small plans in all modes."""
    rng = np.random.default_rng(1)
    senders = rng.integers(0, ACCOUNTS, 8 * ACCOUNTS)
    # Accounts trade in groups of three. The members of a group start in different clusters.
    group_start = senders - senders % 3
    other_member = (senders + 1 + rng.integers(0, 2, len(senders))) % 3
    receivers = group_start + other_member
    traffic = Sample.of(ACCOUNTS, (np.column_stack((senders, receivers)) + 1).tolist())
    current = (np.arange(ACCOUNTS) % 3).astype(np.int32)
    all_in_one_cluster = np.zeros(ACCOUNTS, dtype=np.int32)
    locked = np.zeros(ACCOUNTS, dtype=np.bool_)
    locked[0] = True
    for options in (
        Options(k=3),
        Options(k=3, max_moves=200),
        Options(k=3, flat_only=True),
        Options(k=3, price=0),
    ):
        for placement, locked_flags in ((current, None), (current, locked), (all_in_one_cluster, None)):
            plan(traffic, placement, options, locked=locked_flags)
    cache.mark_warm()


def warm_at_lowest_priority() -> None:
    os.nice(LOWEST_PRIORITY)
    warm()
