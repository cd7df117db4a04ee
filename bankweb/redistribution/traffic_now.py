"""The panel that shows the bank's current traffic.

It shows the share of transactions that cross clusters, and the running *load* (the benchmark that generates
the traffic). It also says whether a plan to redistribute the accounts would help.
"""

from __future__ import annotations

import asyncio
import datetime
from typing import Any

from bankweb.redistribution.groups import ALREADY_TOGETHER, likely_refusal
from bankweb.redistribution.observing import current_load, is_load_starting, outlook_unless_load_starting
from bankweb.redistribution.traffic import gatherer
from consensus.benchmark.options import build_options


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
    outlook, planner_sample = await outlook_unless_load_starting()
    if is_load_starting():  # a load is starting, so the number of transactions needed is still unknown
        outlook = outlook._replace(needed=0)
    cross_shard_pct, transaction_count = gatherer().cross_shard_share(span_s=10.0)
    stats = await gatherer().stats(planner_sample)
    placement = gatherer().placement
    refusal_reason = ""
    if outlook.enough:
        refusal_reason = await asyncio.to_thread(
            likely_refusal, planner_sample, placement.blocks, len(placement.clusters)
        )
    if refusal_reason == ALREADY_TOGETHER:
        # Quote the share in the planner's sample, which may differ from that of the last ten seconds.
        refusal_reason += (
            f": {stats['cross_shard_pct']:.1f} % of the transactions that it can use cross clusters"
        )
    return {
        "share": cross_shard_pct,
        "count": transaction_count,
        "stats": stats,
        "load": current_load(),
        "ends": _load_end_time(),
        "outlook": outlook,
        "doubt": refusal_reason,
    }


def _load_end_time() -> datetime.datetime | None:
    """When the running load will end; None if no load is running, or if it has no fixed duration."""
    benchmark = current_load()
    if benchmark is None or benchmark.started is None:
        return None
    options = build_options(benchmark.parameters)
    if options.transactions:  # it ends after a number of transactions
        return None
    # A benchmark may consist of several steps, each of which runs for the full duration.
    step_count = (benchmark.progress or {}).get("steps", 1)
    return benchmark.started + datetime.timedelta(seconds=step_count * options.duration_s)
