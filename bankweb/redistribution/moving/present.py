"""Finds out which traffic the bank has now, for the map and for the previews of moves.

The map's *source* is whoever is sending traffic now. Its *subject* is the transfers from which the headline
is computed. That is the first of these that exists: a running load, the stored sample of the last traffic, a
few transfers that were sent by hand, or the ambient transfers.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from bankweb.redistribution import schemas
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.planning.last_traffic import LastTraffic, keeper
from bankweb.redistribution.planning.observing import current_load
from bankweb.redistribution.traffic import (
    FEW_MAX,
    are_ambient,
    gatherer,
    loads,
    now_ms,
    without_ambient,
)

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Sample

SPANS_S: Final = (2.0, 10.0)
"""The lengths of the two periods over which the map may measure the present traffic.

The longer is used only if the shorter has fewer than ``SPAN_TRANSACTIONS_MIN`` transactions.
"""
SPAN_TRANSACTIONS_MIN: Final = 200
LAST_TRANSFERS: Final = {
    "trial": "the last trial transfers",
    "load": "the last load's transfers",
    "user": "your last transfers",
}


class Recent(NamedTuple):
    """The transactions of the last ``span_s`` seconds, and who has sent them (``source``).

    ``first_span`` has only the newest of them, from the last ``SPANS_S[0]`` seconds.
    """

    sample: Sample
    first_span: Sample
    span_s: float
    source: schemas.Source

    @property
    def has_load(self) -> bool:
        """Whether a load is running: one that the site started, or many transfers from another program."""
        is_many = self.span_s == SPANS_S[0] and without_ambient(self.sample).count > FEW_MAX
        return self.source in ("own", "load") or is_many

    @property
    def is_flowing(self) -> bool:
        count = without_ambient(self.sample).count
        is_still_sent = count > FEW_MAX and without_ambient(self.first_span).count > 0
        return is_still_sent or (self.has_load and count > 0)


class Subject(NamedTuple):
    kind: schemas.Subject
    sample: Sample
    last: LastTraffic | None


def recent() -> Recent:
    traffic, service = gatherer().traffic, redistributions()
    ended_ago_s = (now_ms() - loads().ended_ms) / 1_000
    span_s, longer_span_s = SPANS_S
    sample = first_span = traffic.since(now_ms(), span_s)
    if sample.count < SPAN_TRANSACTIONS_MIN and ended_ago_s > longer_span_s:  # an ended load is not "now"
        span_s, sample = longer_span_s, traffic.since(now_ms(), longer_span_s)
    source: schemas.Source
    stage = service.planning or service.resting or service.execution
    if stage is not None and stage.load.is_running:
        source = "own"
    elif current_load() is not None:
        source = "load"
    elif ended_ago_s < span_s:
        source = "own" if loads().is_own else "load"
    else:
        source = "other" if without_ambient(sample).count else "ambient" if sample.count else "none"
    return Recent(sample, first_span, span_s, source)


async def subject_of(recent: Recent) -> Subject:
    if recent.is_flowing:
        return Subject("flowing", without_ambient(recent.sample), await keeper().stored())
    if last := await keeper().renewed():
        return Subject("last_traffic", last.sample, last)
    if (few := gatherer().few_transfers()).count:
        return Subject("few", few, None)
    ambient = recent.sample.select(are_ambient(recent.sample))
    return Subject("ambient" if ambient.count else "none", ambient, None)


async def subject() -> Subject:
    await gatherer().gather()
    return await subject_of(recent())
