"""What new transfers will meet, if the owners were fitted to the transfers that the map judges.

A plan, a fill or a drain does better on the transfers that it has seen than on new ones. Its trial measures
by how much, and that is added to their share across for as long as its moves stand.
"""

import datetime
from collections import Counter
from typing import TYPE_CHECKING, Final

from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

SAMPLING_POINTS: Final = 1.0
"""The map's sample and a plan's window may differ by so much in their share across."""


def fitted_to(window: Sample, target: Ids, until_ms: float) -> dict[str, float | str]:
    """The fields of a row's ``predicted`` that record which traffic the owners ``target`` were fitted to.

    They are the share across of ``window`` under these owners, and the time ``until_ms`` when it was taken.
    """
    until = datetime.datetime.fromtimestamp(until_ms / 1_000, datetime.UTC)
    return {"fitted_pct": round(window.cross_shard_pct(target), 3), "fitted_until": until.isoformat()}


def fitted_until_ms(row: Redistribution) -> float:
    """The time at which the traffic that ``row`` was fitted to ends; 0 if it was fitted to none."""
    until = (row.predicted or {}).get("fitted_until")
    return 1_000 * datetime.datetime.fromisoformat(until).timestamp() if until else 0.0


async def newest_fit_ms() -> float:
    """The latest :func:`fitted_until_ms` of the recent redistributions that have moves, made or not."""
    return max(map(fitted_until_ms, await records.newest_with_moves()), default=0.0)


def expected_pct(share_pct: float, ended_ms: float, moved: list[tuple[Redistribution, int]]) -> float | None:
    """The share across to expect of new transfers, from that of the traffic that ended at ``ended_ms``.

    Returns None if no moves that were fitted to that traffic are still in effect.

    Args:
        share_pct: of that traffic, after all of ``moved``.
        moved: redistributions, newest first, and how many accounts each has moved.
    """
    undone: Counter[str] = Counter()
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
