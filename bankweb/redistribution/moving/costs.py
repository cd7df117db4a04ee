"""Measures what a redistribution's moves cost: how long accounts are blocked, and how transfers are delayed.

An account is *frozen* while it migrates, and its transfers must wait. The batches record how long that took.
The numbers of delayed transfers and their latency come from the leaders' exact counts in the live feed.
"""

import math
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final

import msgspec
from cachetools import FIFOCache

from bankweb.benchmarks.marks import Marker
from bankweb.benchmarks.schemas import MarkKind
from bankweb.observatory.live import live_feed, now_us
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import records, schemas
from bankweb.redistribution.latency import latency_ms, p99_ms_of, quantile
from bankweb.redistribution.models import Redistribution
from consensus.redistribution.mover import MoveBatch
from consensus.trace.events import TraceEvent

BEFORE_US: Final = 5_000_000
"""The latency before the moves is measured over this long before the first batch."""
SPANS_MAX: Final = 600
"""The most points in the curve of the latency over time.

When there are more, neighbouring points are merged, so that each covers twice the time.
"""
MARKS_MAX: Final = 200
REMEMBERED_MAX: Final = 100_000
"""How many refused transfers are remembered, so that one that is refused again is counted only once."""

type Histogram = dict[int, int]


class _Stored(msgspec.Struct):
    """The counts in :attr:`Redistribution.timeline`. A resumed redistribution continues from them."""

    format: int = 1
    span_us: int = 1_000_000
    spans: dict[int, Histogram] = {}
    """A histogram of latencies for each interval of ``span_us``, by the interval's start time."""
    periods: dict[str, Histogram] = {}
    """A histogram of the transfers' latencies for each of ``before``, ``during`` and ``after`` the moves."""
    marks: list[schemas.TimelineMark] = []
    transfers: int = 0
    turned_away: dict[str, int] = {}


def _stored(row: Redistribution) -> _Stored:
    return msgspec.json.decode(records.inflated(row.timeline), type=_Stored) if row.timeline else _Stored()


class CostMeter:
    def __init__(
        self, row: Redistribution, batches: Iterable[MoveBatch], is_paused: Callable[[], bool]
    ) -> None:
        self._counts = _stored(row)
        self._is_paused = is_paused
        self._began_us, self._ended_us = 0, math.inf
        self._reason_by_transfer: FIFOCache[int, str] = FIFOCache(REMEMBERED_MAX)
        self._accounts_by_frozen_ms: Counter[float] = Counter()
        self._batches_by_phase: Counter[str] = Counter()
        self.marker = Marker(self, marks_plans=False, marks_present=False)
        for batch in batches:
            self.count(batch)

    @asynccontextmanager
    async def measuring(self) -> AsyncIterator[None]:
        """Measure the costs within the ``with`` block, in which the accounts move."""
        feed, self._began_us = live_feed(), now_us()
        if not self._batches_by_phase and not self._counts.periods:
            for second in feed.state["series"]:
                if second["ts"] >= self._began_us - BEFORE_US:
                    self._add_latencies(second["ts"], "before", second["hist"])
        connections().listeners.append(self.marker)
        try:
            with feed.followed_by(self._on_events):
                yield
        finally:
            connections().listeners.remove(self.marker)

    def end_moves(self) -> None:
        self._ended_us = now_us()

    def count(self, batch: MoveBatch) -> None:
        if batch.phase:
            self._batches_by_phase[batch.phase] += 1
        if batch.frozen_s is not None:  # otherwise ``took_ms`` is only how long the site has waited
            self._accounts_by_frozen_ms[batch.took_ms] += len(batch.taken)

    def mark(self, at: float, kind: MarkKind, text: str) -> None:
        if len(self._counts.marks) < MARKS_MAX:
            self._counts.marks.append(schemas.TimelineMark(round(at * 1e6), kind, text))

    def unmark(self, at: float, text: str) -> None:
        wrong = round(at * 1e6), text
        self._counts.marks = [mark for mark in self._counts.marks if (mark.at_us, mark.text) != wrong]

    def _on_events(self, events: list[TraceEvent]) -> None:
        for event in events:
            if event["k"] != "agg" or "tx" not in event:
                continue
            period = self._period_of(event["ts"] - 1_000 * event["window"], event["ts"])
            self._add_latencies(event["ts"], period, event.get("hist", {}))
            if period == "during":
                self._counts.transfers += sum(event["tx"].values())
            if period != "before":
                for reason, transfers in event.get("turned", {}).items():
                    self._add_turned_away(reason, transfers)

    def _period_of(self, from_us: float, to_us: int) -> str:
        if to_us < self._began_us:
            return "before"
        if from_us > self._ended_us:
            return "after"
        return "paused" if self._is_paused() else "during"

    def _add_latencies(self, at_us: int, period: str, reported: Mapping[str, int]) -> None:
        counts, histogram = self._counts, {int(bucket): count for bucket, count in reported.items()}
        if not histogram:
            return
        _add(counts.periods.setdefault(period, {}), histogram)
        _add(counts.spans.setdefault(at_us - at_us % counts.span_us, {}), histogram)
        while len(counts.spans) > SPANS_MAX:
            counts.span_us *= 2
            wider: defaultdict[int, Histogram] = defaultdict(dict)
            for start_us, narrow in counts.spans.items():
                _add(wider[start_us - start_us % counts.span_us], narrow)
            counts.spans = dict(wider)

    def _add_turned_away(self, reason: str, transfers: list[int]) -> None:
        """Count ``transfers`` as refused by a node for ``reason``. Each transfer is counted only once.

        A transfer may be refused both because its account is migrating and because the account has moved
        away. It then counts only under the first reason.
        """
        totals, known = self._counts.turned_away, self._reason_by_transfer
        for transfer in transfers:
            earlier = known.get(transfer)
            if earlier in (reason, "migrating"):
                continue
            if earlier is not None:
                totals[earlier] -= 1
            known[transfer] = reason
            totals[reason] = totals.get(reason, 0) + 1

    def fields(self) -> dict[str, Any]:
        """The values to store in the redistribution's fields ``costs`` and ``timeline``."""
        counts, frozen = self._counts, self._accounts_by_frozen_ms
        costs = schemas.Costs(
            batches=self._batches_by_phase.total(),
            rolled_back=self._batches_by_phase["rolled_back"],
            frozen_median_ms=quantile(frozen, 0.5) if frozen else None,
            frozen_longest_ms=max(frozen, default=None),
            transfers=counts.transfers,
            waited=counts.turned_away.get("migrating", 0),
            rerouted=counts.turned_away.get("wrong_owner", 0),
            p99_before_ms=p99_ms_of(counts.periods.get("before", {})),
            p99_during_ms=p99_ms_of(counts.periods.get("during", {})),
            p99_after_ms=p99_ms_of(counts.periods.get("after", {})),
        )
        return {"costs": msgspec.to_builtins(costs), "timeline": records.packed(counts)}


async def timeline(row: Redistribution) -> schemas.Timeline:
    counts = _stored(row)
    return schemas.Timeline(
        span_us=counts.span_us,
        latency=[
            schemas.TimelineLatency(start_us, latency_ms(histogram, 0.5), latency_ms(histogram, 0.99))
            for start_us, histogram in sorted(counts.spans.items())
        ],
        marks=sorted(counts.marks, key=lambda mark: mark.at_us),
        clips=await records.clips_of(row),
    )


def _add(histogram: Histogram, more: Histogram) -> None:
    for bucket, count in more.items():
        histogram[bucket] = histogram.get(bucket, 0) + count
