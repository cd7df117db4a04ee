"""The panel that shows the current cross-cluster share, the running load, and whether a plan would help."""

from __future__ import annotations

import asyncio
import datetime
from typing import Any

from bankweb.redistribution.groups import ALREADY_TOGETHER, likely_refusal
from bankweb.redistribution.observing import load, look, starts
from bankweb.redistribution.traffic import gatherer
from consensus.benchmark.options import chosen


async def traffic_now() -> dict[str, Any]:
    """The template context of the panel.

    Context:
        share, count: the cross-cluster percentage and the number of transactions in the last ten seconds.
        stats: the body of ``/api/access-stats/``.
        load: the benchmark that generates the traffic, or None.
        ends: when that benchmark will end, or None.
        outlook: whether there is enough traffic for a plan, see :class:`.observing.Outlook`.
        doubt: why a plan would probably be refused, or "".
    """
    outlook, window = await look()
    if starts():  # a load is starting, so the number of transactions needed is still unknown
        outlook = outlook._replace(needed=0)
    share, count = gatherer().share(span_s=10.0)
    stats = await gatherer().stats(window)
    placement = gatherer().placement
    objection = ""
    if outlook.enough:
        objection = await asyncio.to_thread(likely_refusal, window, placement.blocks, len(placement.clusters))
    if objection == ALREADY_TOGETHER:
        # Quote the share in the planner's sample. The page also shows the last seconds, which may differ.
        objection += f": {stats['cross_shard_pct']:.1f} % of the transactions that it can use cross clusters"
    return {
        "share": share,
        "count": count,
        "stats": stats,
        "load": load(),
        "ends": _load_end_time(),
        "outlook": outlook,
        "doubt": objection,
    }


def _load_end_time() -> datetime.datetime | None:
    """When the running load will have ended; None without one, or if it has no fixed duration."""
    row = load()
    if row is None or row.started is None:
        return None
    options = chosen(row.parameters)
    if options.transactions:  # it ends after a number of transactions
        return None
    steps = (row.progress or {}).get("steps", 1)
    return row.started + datetime.timedelta(seconds=steps * options.duration_s)
