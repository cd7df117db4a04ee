"""The panel of the present traffic: its share across clusters, the load, and whether a plan would help."""

from __future__ import annotations

import asyncio
import datetime
from typing import Any

from bankweb.redistribution.groups import SETTLED, doubt
from bankweb.redistribution.observing import load, look, starts
from bankweb.redistribution.traffic import gatherer
from consensus.benchmark.options import chosen


async def traffic_now() -> dict[str, Any]:
    """``share`` and ``count`` of the last ten seconds, ``stats``, ``load``: the load's row or None.

    ``outlook``: :class:`bankweb.redistribution.observing.Outlook` on a window for a plan. ``doubt``: why a
    plan of that window would probably be refused, or "". ``ends``: when the load will have ended, or None.
    """
    outlook, window = await look()
    if starts():
        outlook = outlook._replace(needed=0)  # still unknown
    share, count = gatherer().share(10.0)
    stats = await gatherer().stats(window)
    placement = gatherer().placement
    doubted = ""
    if outlook.enough:
        doubted = await asyncio.to_thread(doubt, window, placement.blocks, len(placement.clusters))
    if doubted == SETTLED:
        # The share of the last seconds, which the page shows too, may differ from this.
        doubted += f": {stats['cross_shard_pct']:.1f} % of the transactions that it can use cross clusters"
    return {
        "share": share,
        "count": count,
        "stats": stats,
        "load": load(),
        "ends": _load_end_time(),
        "outlook": outlook,
        "doubt": doubted,
    }


def _load_end_time() -> datetime.datetime | None:
    """When the running load will have ended; None without one, or if it has no fixed duration."""
    row = load()
    if row is None or row.started is None:
        return None
    wanted = chosen(row.parameters)
    steps = (row.progress or {}).get("steps", 1)
    return (
        None if wanted.transactions else row.started + datetime.timedelta(seconds=steps * wanted.duration_s)
    )
