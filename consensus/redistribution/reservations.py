"""Checks a window's newest transactions: whether the traffic is steady, and how reliable a prediction is."""

import math
from typing import Any, Final

import numpy as np

from consensus.redistribution.next_epoch.planner import DRIFT_POINTS, margin
from consensus.redistribution.partitioner.request import coverage
from consensus.redistribution.partitioner.traffic import Ids, Sample

UNSEEN_MAX_PCT: Final = 10.0


def _unseen_pct(older: Sample, newest: Sample) -> float:
    return round(100 * float(newest.touches(older.uses() == 0).mean()), 2)


def has_drifted(sample: Sample, blocks: Ids) -> bool:
    older, newest = sample.shown_and_held_back()
    return abs(newest.cross_shard_pct(blocks) - older.cross_shard_pct(blocks)) > DRIFT_POINTS


def is_steady(sample: Sample, blocks: Ids) -> bool:
    """Whether future traffic is likely to resemble the window ``sample``.

    That requires enough transactions per account. The newest transactions must also have few new accounts,
    and about the same share across as the older ones.
    """
    return (
        coverage(sample.count, sample.uses()).is_enough
        and _unseen_pct(*sample.shown_and_held_back()) <= UNSEEN_MAX_PCT
        and not has_drifted(sample, blocks)
    )


def reservations(sample: Sample, target: Ids, plan: dict[str, Any], price: float) -> dict[str, Any]:
    """Further fields for ``plan["predicted"]``, such as its range of error and when its moves pay off.

    ``target`` is the placement after the plan's moves.
    """
    older, newest = sample.shown_and_held_back()
    share_pct, points = plan["predicted"]["cross_shard_pct"], margin(newest.crosses(target), ())
    saved_share = (plan["before"]["cross_shard_pct"] - share_pct) / 100
    return {
        "low_pct": round(max(share_pct - points, 0.0), 2),
        "high_pct": round(min(share_pct + points, 100.0), 2),
        "unseen_pct": _unseen_pct(older, newest),
        "paid_after": math.ceil(len(plan["moves"]) * price / saved_share) if saved_share > 0 else None,
        "price": price,
        "accounts_seen": int(np.count_nonzero(sample.uses())),
    }
