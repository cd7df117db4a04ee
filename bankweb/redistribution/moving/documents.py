"""The REST documents of redistributions and of the shard map."""

import math
from typing import Any, Final, cast

from msgspec.structs import asdict

from bankweb.redistribution import records, schemas
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.execution import Execution, is_outlived, recent_measurements
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.planning.conditions import ascribed_speedup
from bankweb.redistribution.planning.making import Planning
from bankweb.redistribution.planning.remarks import remarks
from bankweb.redistribution.records import DONE, PLANNED, PLANNING
from bankweb.redistribution.traffic import RECENT_S, gatherer

CELLS_MAX: Final = 20_000
"""The most cells that a client may request from :func:`shard_map`."""


def summary(row: Redistribution) -> schemas.Redistribution:
    """A redistribution as a list item, without its moves and the details of the partitioner's search."""
    service = redistributions()
    active = service.active
    is_active = active is not None and active.key == row.key
    planning, execution = (service.planning, service.execution) if is_active else (None, None)
    mover = execution.mover if execution else None
    traffic_wait = planning.observing if planning else None
    state, step = _state_and_step(row, planning, execution)
    figures = records.figures(row)
    return schemas.Redistribution(
        id=row.key,
        plan=row.digest,
        status=row.status,
        reason=row.reason or (execution.delay if execution else "") or None,
        origin=row.origin,
        undoes=row.undoes or None,
        purpose="undo" if row.undoes else cast("schemas.Purpose", row.purpose),
        cluster=None if row.undoes else row.cluster,
        actor=row.actor,
        created=row.created.isoformat(),
        started=row.started.isoformat() if row.started else None,
        ended=row.ended.isoformat() if row.ended else None,
        options=row.options,
        observing=traffic_wait.document() if traffic_wait is not None else None,
        progress=schemas.MoveProgress(
            moved=len(mover.moved) if mover is not None else row.moved,
            total=row.total,
            eta_s=mover.eta_s if mover is not None else None,
        ),
        before=figures.before,
        predicted=figures.predicted,
        observed=figures.observed,
        speedup=None
        if "benchmark" in row.options
        else ascribed_speedup(row.before, row.predicted, row.observed),
        costs=figures.costs,
        state=state,
        step=step,
        continues=is_active and row.status == PLANNED,
        own_traffic=row.own_traffic or (planning is not None and planning.load.is_running),
        method=row.method or None,
        cause=row.cause or None,
        ours=figures.ours,
        remarks=remarks(row, figures),
        last_traffic=figures.last_traffic,
        outlived=is_outlived(row),
    )


def _state_and_step(
    row: Redistribution, planning: Planning | None, execution: Execution | None
) -> tuple[schemas.State, schemas.Step]:
    if row.status == PLANNING:
        is_observing = planning is not None and planning.picture is None
        return ("traffic", "observing") if is_observing else ("groups", "searching")
    if row.status == PLANNED:
        return "plan", "waiting"
    if row.ended is None:
        return "move", "measuring" if execution is not None and execution.is_measuring else "moving"
    if row.started is not None:
        return "result" if row.status == DONE else "move", "over"
    return "groups" if row.before and row.cause not in ("too_little", "down") else "traffic", "over"


def detail(row: Redistribution) -> schemas.RedistributionDetail:
    plan = records.unpacked(row.plan)
    return schemas.RedistributionDetail(
        **asdict(summary(row)),
        moves=[move[:3] for move in plan["moves"]] if plan else [],
        names=plan.get("names", {}) if plan else {},
        table=plan["table"] if plan else [],
        series=recent_measurements() if row.status in (PLANNING, PLANNED) else row.series,
    )


def moves(row: Redistribution) -> list[schemas.Move]:
    """The moves in order, with the figures that explain each."""
    plan = records.unpacked(row.plan)
    if not plan:
        return []
    names = plan.get("names", {})
    return [
        schemas.Move(account, names.get(str(account)), source, target, saved, here, there, load)
        for account, source, target, saved, here, there, load in plan["moves"]
    ]


async def shard_map(cells: int) -> schemas.ShardMap:
    """The response of ``/api/shard-map/``: which cluster owns each account, and which accounts are busy.

    The map is drawn as a grid of at most ``cells`` cells, each of which covers adjacent accounts. For each
    cell, the result has the owner of its first account (``cells``) and its recent accesses (``heat``).
    """
    import numpy as np

    from consensus.redistribution.partitioner.traffic import resized

    traffic = gatherer()
    recent_accesses = await traffic.recent_access_counts()
    placement = traffic.placement
    blocks = placement.blocks  # for each account, its block: the index of its cluster
    accounts_per_cell = max(1, math.ceil(placement.accounts / cells))
    cell_starts = np.arange(0, placement.accounts, accounts_per_cell)
    heat = np.add.reduceat(resized(recent_accesses, placement.accounts, 0), cell_starts)
    moves_in_progress = redistributions().moving()
    account_counts = np.bincount(blocks, minlength=len(placement.clusters))
    return schemas.ShardMap(
        epoch=placement.highest_epoch,
        moved=len(placement),
        accounts=placement.accounts,
        clusters=[
            {"id": cluster, "accounts": int(account_counts[block])}
            for block, cluster in enumerate(placement.clusters)
        ],
        ranges=_owner_ranges(blocks, placement.clusters),
        per_cell=accounts_per_cell,
        cells=[placement.clusters[block] for block in blocks[cell_starts].tolist()],
        heat=heat.tolist(),
        recent_s=RECENT_S,
        moving=[
            {"account": account, "from": source, "to": target}
            for account, source, target in moves_in_progress
        ],
    )


def _owner_ranges(blocks: Any, clusters: list[int]) -> list[list[int]]:
    """A row [first account, last account, cluster] for each run of accounts with the same owner."""
    import numpy as np

    owner_changes = np.flatnonzero(np.diff(blocks)) + 1
    starts = [0, *owner_changes.tolist()]
    ends = [*owner_changes.tolist(), len(blocks)]
    # Indexes count from 0 and accounts from 1, so the slice start:end holds the accounts start + 1 to end.
    return [[start + 1, end, clusters[int(blocks[start])]] for start, end in zip(starts, ends, strict=True)]
