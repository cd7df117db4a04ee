"""The documents from which the map is drawn. :mod:`..schemas` describes their fields."""

import asyncio
import time
from functools import cache
from typing import TYPE_CHECKING, Final

import msgspec

from bankweb.observatory.live import now_us
from bankweb.redistribution import records, schemas
from bankweb.redistribution.clusters import states
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import documents, present
from bankweb.redistribution.moving.reasons import transactions_of
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.names import names
from bankweb.redistribution.records import PLANNING
from bankweb.redistribution.traffic import coverage_of, gatherer, loads
from consensus.protocol.types import AccountId

if TYPE_CHECKING:
    from consensus.redistribution.picture import PictureMembers

REUSE_MIN_S: Final = 2.0
REUSE_FACTOR: Final = 5
"""The live map's picture is cached for this many times as long as it took to compute.

That limits the site's work for a large bank.
"""
REUSE_PER_TRANSACTION_S: Final = 30e-6
"""The least time for which the live map's picture is cached, per transaction that it was computed from.

A picture of many transactions changes slowly, and computing it slows the load that it shows.
"""
BATCHES_MAX: Final = 2_000


class _Pictures:
    """Makes the pictures of the present bank, and reuses each until its subject changes."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._recent: tuple[object, PictureMembers] | None = None
        self._reused_until = 0.0
        self._last: tuple[object, PictureMembers] | None = None

    async def of_recent_traffic(self) -> PictureMembers:
        from consensus.redistribution.picture import Picture  # it needs NumPy

        traffic = gatherer()
        async with self._lock:
            await traffic.gather()
            few = traffic.few_transfers()
            subject = (_placement_version(), few.count, loads().began_ms)
            if not self._recent or self._recent[0] != subject or time.monotonic() > self._reused_until:
                began = time.monotonic()
                blocks, clusters = traffic.placement.blocks.copy(), traffic.placement.clusters
                window = await traffic.window()
                is_few = few.count > 0 and (few.crosses(blocks).any() or not coverage_of(window).is_enough)
                drawn = few if is_few else window
                document = await asyncio.to_thread(
                    lambda: Picture(drawn, blocks, clusters, is_few=drawn is few, names=names()).document()
                )
                took_s = time.monotonic() - began
                reuse_s = max(REUSE_MIN_S, REUSE_FACTOR * took_s, REUSE_PER_TRANSACTION_S * window.count)
                self._recent, self._reused_until = (subject, document), began + reuse_s
            return self._recent[1]

    async def of_last_traffic(self) -> PictureMembers | None:
        async with self._lock:
            if (last := (await present.subject()).last) is None:
                return None
            subject = (_placement_version(), last)
            if not self._last or self._last[0] != subject:
                placement = gatherer().placement.frozen()
                document = await asyncio.to_thread(lambda: last.picture(placement, names()).document())
                self._last = subject, document
            return self._last[1]


def _placement_version() -> object:
    traffic = gatherer()
    return traffic.incarnation, traffic.move_count, traffic.placement.accounts, traffic.placement.clusters


@cache
def _pictures() -> _Pictures:
    return _Pictures()


async def live(*, last_traffic: bool = False) -> schemas.Picture:
    document = await _pictures().of_last_traffic() if last_traffic else None
    picture = msgspec.convert(document or await _pictures().of_recent_traffic(), schemas.Picture)
    standings = await states.standings()
    picture.states = [standings[cluster].state for cluster in picture.clusters]
    return picture


def _unstored(picture: PictureMembers) -> schemas.StoredPicture:
    return msgspec.convert({**picture, "search": []}, schemas.StoredPicture)


async def of(row: Redistribution) -> schemas.StoredPicture:
    from consensus.redistribution.partitioner.traffic import Sample
    from consensus.redistribution.picture import Picture

    service = redistributions()
    planning = service.planning or service.resting
    if row.picture is None and planning is not None and planning.row.key == row.key:
        row = planning.row
        if row.picture is None:
            return _unstored(planning.picture or await _pictures().of_recent_traffic())
    if row.picture is not None:
        return msgspec.json.decode(records.inflated(row.picture), type=schemas.StoredPicture)
    # It has no plan, or one of an earlier release, of which only the moves are known.
    await gatherer().gather()
    placement = gatherer().placement
    moves = records.unpacked(row.plan)["moves"] if row.total and row.status != PLANNING else None
    blocks = placement.blocks.copy()
    if moves and not {cluster for move in moves for cluster in move[1:3]} <= placement.block_of.keys():
        moves = None  # those of a bank that this one has replaced
    if moves and max(move[0] for move in moves) > placement.accounts:
        moves = None  # a reset has taken accounts away
    for account, source, *_ in moves or ():
        blocks[account - 1] = placement.block_of[source]
    picture = Picture(Sample.of(placement.accounts, []), blocks, placement.clusters)
    return _unstored(await asyncio.to_thread(picture.document, moves))


async def batches(row: Redistribution, after: int = 0, most: int | None = BATCHES_MAX) -> schemas.MoveBatches:
    read_us = now_us()
    parts = await records.parts_of(row, after, most)
    dot_of = {account: dot for dot, account in enumerate((await of(row)).dots)} if parts else {}
    following = parts[-1].number + 1 if parts else after
    return schemas.MoveBatches(
        batches=[
            schemas.MoveBatch(
                number=part.number,
                source=part.source,
                target=part.target,
                phase=part.phase or "moving",
                count=len(part.moved or part.accounts),
                dots=[dot_of[account] for account in part.moved or part.accounts if account in dot_of],
                began_us=round(part.began_s * 1e6),
                took_ms=part.took_ms,
                frozen_us=None if part.frozen_s is None else round(part.frozen_s * 1e6),
                phases_ms=list(part.phases_ms),
            )
            for part in parts
        ],
        now_us=read_us,
        next=next((part.number for part in parts if not part.phase and row.ended is None), following),
        redistribution=documents.summary(row),
    )


async def account(number: AccountId, limit: int, redistribution: str) -> schemas.AccountPartners:
    """An account's most frequent partners. Raises a Problem (404) for an unknown account or plan."""
    from consensus.redistribution.partitioner.traffic import Sample  # they need NumPy
    from consensus.redistribution.picture import heaviest

    traffic = gatherer()
    placement = traffic.placement
    await traffic.gather_for(number)
    plan = (await records.find(redistribution)).plan if redistribution else None
    stored = await asyncio.to_thread(lambda: transactions_of(records.unpacked(plan) or {}, number))
    if stored is None:
        sample = await traffic.recent_transactions_of(number)
    else:  # a reset may have taken accounts away
        sample = Sample.of(placement.accounts, (each for each in stored if max(each) <= placement.accounts))
    partners = await asyncio.to_thread(sample.partners, number - 1, placement.accounts)
    name_of = await asyncio.to_thread(names)
    return schemas.AccountPartners(
        account=number,
        name=name_of.get(number),
        cluster=placement.owner(number),
        is_of_plan=stored is not None,
        partner_count=len(partners),
        transactions=sample.count,
        nets=msgspec.convert(await asyncio.to_thread(heaviest, sample, schemas.NETS_MAX), list[schemas.Net]),
        partners=[
            {
                "account": vertex + 1,
                "name": name_of.get(vertex + 1),
                "cluster": placement.owner(vertex + 1),
                "transactions": count,
            }
            for vertex, count in partners[:limit]
        ],
    )
