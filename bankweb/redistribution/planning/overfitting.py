"""Corrects a share across that was counted on the very transfers from which a plan was made.

A plan, a fill or a drain does better on the transfers that it has seen than on new ones. Its trial measures
the difference, which is added to the share across of those transfers until the moves are undone.
"""

import datetime
from collections import Counter
from typing import TYPE_CHECKING, Final

from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

SAMPLING_POINTS: Final = 1.0
"""Two shares across count as equal if they differ by less than this many percentage points.

The map and a plan draw different samples of the same traffic, so their figures differ a little by chance.
"""


def fitted_to(window: Sample, target: Ids, until_ms: float) -> dict[str, float | str]:
    """Record from which traffic a plan was made, as fields for its ``predicted`` metrics.

    The fields are the share across of ``window`` under the planned owners ``target``, and the time
    ``until_ms`` at which the window was taken.
    """
    until = datetime.datetime.fromtimestamp(until_ms / 1_000, datetime.UTC)
    return {"fitted_pct": round(window.cross_shard_pct(target), 3), "fitted_until": until.isoformat()}


def fitted_until_ms(row: Redistribution) -> float:
    """The end of the traffic from which the plan ``row`` was made; 0 if it was not made from traffic."""
    until = (row.predicted or {}).get("fitted_until")
    return 1_000 * datetime.datetime.fromisoformat(until).timestamp() if until else 0.0


async def newest_fit_ms() -> float:
    """The end of the newest traffic that any recent plan was made from, whether or not it was carried out."""
    return max(map(fitted_until_ms, await records.newest_with_moves()), default=0.0)


def expected_pct(share_pct: float, ended_ms: float, moved: list[tuple[Redistribution, int]]) -> float | None:
    """Estimate the share across of new transfers from that of old ones, which a plan may have seen.

    Returns None if no moves that were planned from the old transfers are still in effect.

    Args:
        share_pct: the share across of the old transfers, after all of ``moved``.
        ended_ms: the time of the last old transfer.
        moved: redistributions, newest first, and how many accounts each has moved.
    """
    undone: Counter[str] = Counter()
    # A drain into an empty cluster has changed no share.
    moved = [(row, count) for row, count in moved if "into" not in row.options or fitted_until_ms(row)]
    for age, (row, count) in enumerate(moved):
        standing = count - undone[row.key]
        undone[row.undoes] += standing
        if standing > 0 and ended_ms <= fitted_until_ms(row) + 1:  # stored times are rounded
            predicted_pct, fitted_pct = row.predicted["cross_shard_pct"], row.predicted["fitted_pct"]
            if not age and standing == row.total and abs(share_pct - fitted_pct) < SAMPLING_POINTS:
                return round(float(predicted_pct), 2)  # the figure of the plan's own page
            expected = share_pct + (predicted_pct - fitted_pct) * standing / row.total
            return round(min(max(float(expected), 0.0), 100.0), 2)
    return None
