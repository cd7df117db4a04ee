"""The documents from which the map is drawn. :mod:`..schemas` describes their fields."""

import asyncio
import time
from functools import cache
from typing import TYPE_CHECKING, Final

import msgspec

from bankweb.observatory.live import now_us
from bankweb.orchestration.schemas import ClusterState
from bankweb.redistribution import records, schemas
from bankweb.redistribution.clusters import states
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import documents, present
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.names import names
from bankweb.redistribution.records import PLANNING
from bankweb.redistribution.traffic import coverage_of, gatherer, loads
from consensus.protocol.types import AccountId, ClusterId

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
PARTNERS_MAX: Final = 30
BATCHES_MAX: Final = 2_000


class _LivePicture:
    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._document: PictureMembers | None = None
        self._subject: object = None
        self._reused_until = 0.0

    async def document(self) -> PictureMembers:
        from consensus.redistribution.picture import Picture  # it needs NumPy

        traffic = gatherer()
        placement = traffic.placement
        async with self._lock:
            await traffic.gather()
            few = traffic.few_transfers()
            subject = (
                traffic,
                traffic.incarnation,
                traffic.move_count,
                placement.accounts,
                few.count,
                loads().began_ms,
                placement.clusters,
            )
            if subject != self._subject or time.monotonic() > self._reused_until:
                began, blocks = time.monotonic(), placement.blocks.copy()
                window = await traffic.window()
                is_few = few.count > 0 and bool(
                    few.crosses(blocks).any() or not coverage_of(window).is_enough
                )
                self._document = await asyncio.to_thread(
                    lambda: Picture(
                        few if is_few else window, blocks, placement.clusters, is_few=is_few, names=names()
                    ).document()
                )
                took_s = time.monotonic() - began
                reuse_s = max(REUSE_MIN_S, REUSE_FACTOR * took_s, REUSE_PER_TRANSACTION_S * window.count)
                self._subject, self._reused_until = subject, began + reuse_s
        assert self._document is not None
        return self._document


@cache
def _live_picture() -> _LivePicture:
    return _LivePicture()


class _LastPicture:
    """Caches the map of the last stored traffic, until that sample is replaced or an account moves."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._document: PictureMembers | None = None
        self._subject: object = None

    async def document(self) -> PictureMembers | None:
        traffic = gatherer()
        async with self._lock:
            if (last := (await present.subject()).last) is None:
                return None
            placement = traffic.placement
            subject = (last, traffic.move_count, placement.accounts, placement.clusters)
            if subject != self._subject:
                frozen = placement.frozen()
                self._document = await asyncio.to_thread(lambda: last.picture(frozen, names()).document())
                self._subject = subject
            return self._document


@cache
def _last_picture() -> _LastPicture:
    return _LastPicture()


async def live(*, last_traffic: bool = False) -> schemas.Picture:
    document = await _last_picture().document() if last_traffic else None
    picture = msgspec.convert(document or await _live_picture().document(), schemas.Picture)
    picture.states = await _states(picture.clusters)
    return picture


async def _states(cluster_ids: list[ClusterId]) -> list[ClusterState]:
    standings = await states.standings()
    return [standings[cluster].state for cluster in cluster_ids]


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
            return _unstored(planning.picture or await _live_picture().document())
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


async def batches(row: Redistribution, after: int = 0) -> schemas.MoveBatches:
    read_us = now_us()
    parts = await records.parts_of(row, after, BATCHES_MAX)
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


async def account(number: AccountId, limit: int = PARTNERS_MAX) -> schemas.AccountPartners:
    """An account's most frequent recent partners. Raises a Problem (404) if there is no such account."""
    from consensus.redistribution.picture import heaviest  # it needs NumPy

    traffic = gatherer()
    placement = traffic.placement
    await traffic.gather_for(number)
    sample = await traffic.recent_transactions_of(number)
    partners = await asyncio.to_thread(sample.partners, number - 1, placement.accounts)
    name_of = await asyncio.to_thread(names)
    return schemas.AccountPartners(
        account=number,
        name=name_of.get(number),
        cluster=placement.owner(number),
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
