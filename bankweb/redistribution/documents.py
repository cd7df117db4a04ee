"""Converts redistributions to documents for REST and pages."""

from __future__ import annotations

import math
from typing import Any, Final

from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.records import PLANNED, PLANNING
from bankweb.redistribution.service import lookback, redistributions
from bankweb.redistribution.traffic import RECENT_S, gatherer

CELLS_MAX: Final = 20_000
METHODS: Final = {
    "flat": "Tries to move one account at a time, starting with the move that saves the most.",
    "multilevel": "Merges accounts that trade a lot into groups and places the groups. Then it splits them"
    " again level by level, moving smaller groups and finally single accounts.",
    "v-cycle": "Begins with the best placement so far, merges accounts within their clusters, and improves it"
    " level by level.",
}
"""What the partitioner's methods do (:mod:`consensus.redistribution.partitioner.portfolio`)."""


def summary(row: Redistribution) -> dict[str, Any]:
    """A redistribution as a list item, without moves and levels."""
    execution = redistributions().execution
    mover = execution.mover if execution is not None and execution.row.key == row.key else None
    planning, observing = redistributions().planning, redistributions().observing
    traffic_wait = observing if planning is not None and planning.key == row.key else None
    return {
        "id": row.key,
        "plan": row.digest,
        "status": row.status,
        "reason": row.reason or None,
        "origin": row.origin,
        "undoes": row.undoes or None,
        "actor": row.actor,
        "created": row.created.isoformat(),
        "started": row.started.isoformat() if row.started else None,
        "ended": row.ended.isoformat() if row.ended else None,
        "options": row.options,
        "observing": traffic_wait.document() if traffic_wait is not None else None,
        "progress": {
            "moved": len(mover.moved) if mover is not None else row.moved,
            "total": row.total,
            "eta_s": mover.eta_s if mover is not None else None,
        },
        "before": row.before,
        "predicted": row.predicted,
        "observed": row.observed,
    }


def detail(row: Redistribution) -> dict[str, Any]:
    """A single redistribution, with its ``moves``, its table of benefits and its measurements."""
    plan = records.unpacked(row.plan)
    return {
        **summary(row),
        "moves": [move[:3] for move in plan["moves"]] if plan else [],
        "table": plan["table"] if plan else [],
        "series": lookback() if row.status in (PLANNING, PLANNED) else row.series,
    }


def moves(row: Redistribution) -> list[dict[str, Any]]:
    """The moves in order, with the figures that explain each (see :class:`.schemas.Move`)."""
    plan = records.unpacked(row.plan)
    names = ("account", "from", "to", "saved", "partners_here", "partners_there", "load")
    return [dict(zip(names, move, strict=True)) for move in plan["moves"]] if plan else []


def search(row: Redistribution) -> list[dict[str, Any]]:
    """The partitioner's search as one row per method and level, coarsest level first.

    Level 0 has the individual accounts, and each higher level merges them into larger groups. ``moves`` is
    the number of moves, and ``saved`` is the cross-cluster traffic that they remove. They count only moves
    that were sent as events (see ``planning.MOVES_TRACED_MAX``). ``means`` describes the method. ``trial``
    marks the rows of the trial plan, which is computed from a part of the traffic and evaluated on the rest.
    """
    plan = records.unpacked(row.plan)
    if not plan or "scale" not in plan:
        return []
    # Keyed by (trial, method, level).
    vertices: dict[tuple[bool, str, int], int] = {}
    # Maps (trial, method), and then the level, to [number of moves, sum of their gains].
    counts_by_method: dict[tuple[bool, str], dict[int, list[int]]] = {}
    for event in records.unpacked(row.events) or []:
        trial, method, level = event.get("trial", False), event.get("method", ""), event.get("level", 0)
        if event["k"] == "hg.level":
            vertices[trial, method, level] = event["vertices"]
        elif event["k"] == "hg.moves":
            counts = counts_by_method.setdefault((trial, method), {}).setdefault(level, [0, 0])
            counts[0] += len(event["moves"])
            counts[1] += sum(move[3] for move in event["moves"])  # move[3] is the move's gain
    accounts = gatherer().placement.accounts
    return [
        {
            "trial": trial,
            "method": method,
            "means": METHODS.get(method, ""),
            "level": level,
            "vertices": vertices.get((trial, method, level), accounts),
            "moves": move_count,
            "saved": gain // plan["scale"],
        }
        for (trial, method), levels in counts_by_method.items()
        for level, (move_count, gain) in sorted(levels.items(), reverse=True)
    ]


async def shard_map(cells: int) -> dict[str, Any]:
    """The document of ``shard-map/``: owners as ranges, and the figures of each cell of the map."""
    import numpy as np

    traffic = gatherer()
    recent = await traffic.recent()
    placement = traffic.placement
    blocks = placement.blocks  # for each account, the index of its cluster
    per_cell = max(1, math.ceil(placement.accounts / cells))
    cell_starts = np.arange(0, placement.accounts, per_cell)
    heat = np.add.reduceat(recent, cell_starts)
    moving = redistributions().moving()
    sizes = np.bincount(blocks, minlength=len(placement.clusters))
    return {
        "epoch": max(placement.epochs.values(), default=0),
        "moved": len(placement.epochs),
        "accounts": placement.accounts,
        "clusters": [
            {"id": cluster, "accounts": int(sizes[block])} for block, cluster in enumerate(placement.clusters)
        ],
        "ranges": _ranges(blocks, placement.clusters),
        "per_cell": per_cell,
        "cells": [placement.clusters[block] for block in blocks[cell_starts].tolist()],
        "heat": heat.tolist(),
        "recent_s": RECENT_S,
        "moving": [{"account": account, "from": source, "to": target} for account, source, target in moving],
    }


def _ranges(blocks: Any, clusters: list[int]) -> list[list[int]]:
    """Rows of first account, last account, cluster."""
    import numpy as np

    owner_changes = np.flatnonzero(np.diff(blocks)) + 1
    starts = [0, *owner_changes.tolist()]
    ends = [*owner_changes.tolist(), len(blocks)]
    # Indexes count from 0 and accounts from 1, so the slice start:end holds the accounts start + 1 to end.
    return [[start + 1, end, clusters[int(blocks[start])]] for start, end in zip(starts, ends, strict=True)]
