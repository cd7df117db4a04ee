"""Computes the figures that the map shows for the bank's present traffic."""

import asyncio
import datetime
import time
from functools import cache
from typing import TYPE_CHECKING, Final

from msgspec import UNSET

from bankweb.orchestration import growth, processes
from bankweb.redistribution import records, schemas
from bankweb.redistribution.clusters import states
from bankweb.redistribution.clusters.resizing import resizing
from bankweb.redistribution.latency import watch
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import documents, present
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.planning.last_traffic import LastTraffic
from bankweb.redistribution.records import DONE, PLAN, REFUSED
from bankweb.redistribution.traffic import (
    STRAGGLERS_S,
    are_ambient,
    gatherer,
    loads,
)

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Sample

TIES_NOW_MAX: Final = 200
SHARED_S: Final = 0.4
"""How long the map's computed figures are reused for the requests of other browsers.

It is shorter than a browser's polling interval, so each poll of one browser still gets new figures.
"""
_LIMITS: Final = frozenset({"max_moves", "price", "epsilon", "load_epsilon"})


def _did_its_best(row: Redistribution) -> bool:
    """Whether ``row`` shows the best that the partitioner can do, so that planning again would not help.

    That is so if the user set no limits, and the plan made all its moves or found none worth making.
    """
    is_planners = row.purpose == PLAN and row.origin == "hand" and row.method != "uploaded"
    is_free = not (row.options.keys() & _LIMITS) and row.options.get("traffic") != "few"
    is_complete = (row.status == DONE and row.moved == row.total) or (row.status == REFUSED and not row.cause)
    return is_planners and is_free and is_complete


async def _is_planned_for(last: LastTraffic) -> bool:
    stragglers = datetime.timedelta(seconds=STRAGGLERS_S)
    return any(
        row.ended and row.ended + stragglers >= last.ended and _did_its_best(row)
        for row in await records.newest(1)
    )


async def _last_traffic_row(last: LastTraffic, *, is_flowing: bool) -> schemas.LastTraffic:
    from consensus.redistribution.picture import verdict_of  # it needs NumPy

    blocks = gatherer().placement.blocks
    verdict = verdict_of(last.sample, blocks, last.grouping)
    return schemas.LastTraffic(
        origin=last.origin,
        ended=last.ended.isoformat(),
        age_s=round(last.age_s, 1),
        transactions=last.grouping.transactions,
        cross_shard_pct=last.share_pct(blocks),
        verdict=verdict,
        newer_ties=[] if is_flowing else sorted(gatherer().ties_of(last.newer(), TIES_NOW_MAX)),
        is_planned_for=verdict == "scattered" and await _is_planned_for(last),
    )


async def _answer() -> schemas.TrafficNow:
    traffic, service = gatherer(), redistributions()
    await traffic.gather()
    await processes.refresh()
    standings = await states.standings()
    recent, incarnation = present.recent(), traffic.incarnation
    kind, counted, last = await present.subject_of(recent)
    blocks = traffic.placement.blocks
    last_row = None if last is None else await _last_traffic_row(last, is_flowing=kind == "flowing")
    expected = await last.expected_pct(blocks) if last and kind == "last_traffic" else None
    if traffic.incarnation != incarnation:  # the samples may have accounts that the reset has taken away
        return await _answer()
    blocks = traffic.placement.blocks  # the bank may have opened more
    few = None if recent.has_load else traffic.few_transfers()
    crossing = 0 if few is None else int(few.crosses(blocks).sum())

    def share_pct(sample: Sample) -> float | None:
        return round(sample.cross_shard_pct(blocks), 2) if sample.count else None

    return schemas.TrafficNow(
        ties=traffic.ties_of(recent.first_span, TIES_NOW_MAX),
        cross_shard_pct=share_pct(recent.sample),
        transactions=recent.sample.count,
        span_s=recent.span_s,
        throughput_tps=watch().tps(recent.span_s),
        source=recent.source,
        own_window=loads().is_own,
        clusters=list(standings),
        adding=growth.progress(),
        change=resizing().change(),
        sizes=[standing.accounts for standing in standings.values()],
        states=[standing.state for standing in standings.values()],
        epoch=traffic.move_count,
        few={"transfers": few.transactions(), "crossing": crossing} if few and crossing else None,
        redistribution=documents.summary(service.active) if service.active else None,
        headline=schemas.Headline(
            kind, counted.count, share_pct(counted), UNSET if expected is None else expected
        ),
        last_traffic=last_row,
        ambient_ties=traffic.ties_of(recent.first_span.select(are_ambient(recent.first_span)), TIES_NOW_MAX),
        needs_trial=traffic.needs_trial(),
    )


class _Answers:
    """Computes the map's present figures, and lets requests share a recent answer.

    Answers are made one at a time, so a shared answer is never older than one that was given before.
    """

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._newest: schemas.TrafficNow | None = None
        self._shared_until = 0.0

    async def get(self, *, shared: bool) -> schemas.TrafficNow:
        asked_at = time.monotonic()
        async with self._lock:
            if not shared or self._newest is None or asked_at > self._shared_until:
                self._newest = await _answer()
                self._shared_until = time.monotonic() + SHARED_S
            return self._newest


@cache
def answers() -> _Answers:
    return _Answers()
