"""Recalls the groups of accounts that earlier plans found to trade with each other.

A later plan keeps such a group in one cluster, even if its accounts have been idle since.
"""

import asyncio
from typing import Final

import numpy as np

from bankweb.redistribution import records
from consensus.redistribution.partitioner.groups import newer_groups
from consensus.redistribution.partitioner.traffic import Ids

PLANS_MAX: Final = 10
"""The groups of this many recent plans are merged.

One plan knows only the accounts that traded in its window.
"""


async def earlier_groups(incarnation: int | None, accounts: int) -> Ids:
    """For each account, the number of its group in the newest plan that put it in one; -1 if none did."""
    return await asyncio.to_thread(
        _merged, await records.newest_planner_pictures(incarnation, PLANS_MAX), accounts
    )


def _merged(pictures: list[bytes | None], accounts: int) -> Ids:
    merged = np.full(accounts, -1, dtype=np.int32)
    for picture in map(records.unpacked, reversed(pictures)):
        if picture and picture["accounts"] <= accounts:
            groups = np.full(accounts, -1, dtype=np.int32)
            groups[np.array(picture["dots"]) - 1] = picture["groups"]
            merged = newer_groups(groups, merged)
    return merged
