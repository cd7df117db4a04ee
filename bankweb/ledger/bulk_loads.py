"""The site's record of the files that the shell's ``load`` has paid (:mod:`consensus.client.loaded_files`).

Each part is a bulk request. Its key is the file's digest and its number, and belongs to all users together.
"""

import heapq
from operator import attrgetter
from typing import Final

import msgspec
from django.db.models import Q

from bankweb.ledger import bulks, schemas, scope, spent_keys, undone
from bankweb.ledger.bulk_statuses import LOADS, NOT_RUN, is_outlived
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.models import Bulk
from bankweb.rest.problems import Problem
from bankweb.store import read
from consensus.client.loaded_files import Part, statuses_of
from consensus.client.results import UNKNOWN
from consensus.files import paid_sheet

PARTS_MAX: Final = 1 << 20


class _Stored(msgspec.Struct):
    """Stored as further fields of the request's sheet. ``sent_under`` is the caller's own key."""

    part: schemas.FilePart | None = None
    sent_under: str = ""


def parts_of(digest: str) -> Q:
    return Q(owner=LOADS, key__startswith=f"{digest}-")


async def send(
    actor: str, key: str, transfers: bulks.Transfers, part: schemas.FilePart, wait_s: float
) -> Bulk:
    sheet = msgspec.structs.asdict(paid_sheet.of_columns(transfers))
    file = msgspec.msgpack.encode({**sheet, "part": part, "sent_under": key})
    shared_key = f"{part.file}-{part.number}"
    row = await bulks.send(actor, LOADS, shared_key, transfers, part.name, wait_s, file, part.incarnation)
    if (await _stored(row)).sent_under != key:
        raise Problem("key_reused", "another load has sent this part of the file", "part")
    return row


async def record_of(digest: str, size: int) -> schemas.LoadedFile:
    """Uploads and REST requests with exactly the file's transfers count too."""
    if refusal := await scope.refusal_of_new_keys():  # this database would call a paid file unpaid
        raise refusal
    as_of = incarnation()  # first, so that a restore during the rest makes the answer outdated
    numbered = sorted(await bulks.newest(parts_of(digest), PARTS_MAX), key=_number_of)
    whole = await bulks.newest(Q(body_hash=digest, size=size) & ~Q(owner=LOADS), PARTS_MAX)
    rows = list(heapq.merge(whole[::-1], numbered, key=attrgetter("created")))
    next_number = await read(_first_unspent, digest, _number_of(numbered[-1]) + 1 if numbered else 0)
    parts = [await _part_of(await bulks.find(row.id)) for row in rows]
    has_whole_expired = bool(await read(spent_keys.among, [spent_keys.of_bulk(LOADS, digest)]))
    statuses = statuses_of(size, parts, has_gaps=has_whole_expired or len(numbered) < next_number)
    return schemas.LoadedFile(statuses, next_number, as_of, any(row.ended is None for row in rows))


def _number_of(row: Bulk) -> int:
    return int(row.key.rpartition("-")[2])


def _first_unspent(digest: str, number: int) -> int:
    while spent_keys.among([spent_keys.of_bulk(LOADS, f"{digest}-{number}")]):
        number += 1
    return number


async def _part_of(row: Bulk) -> Part:
    may_go_on = row.ended is None or (bulks.is_unfinished(row) and not is_outlived(row))
    statuses = (await bulks.describe(row)).statuses
    if await undone.is_unrelated(row.bank) and not undone.is_any_cluster_silent():
        return Part(())
    statuses = [UNKNOWN if may_go_on and status == NOT_RUN else status for status in statuses]
    part = (await _stored(row)).part if row.owner == LOADS else None
    place = Part(part.rows, part.renews, part.is_again) if part else Part(range(row.size))
    return place._replace(statuses=statuses)


async def _stored(row: Bulk) -> _Stored:
    return msgspec.msgpack.decode(await bulks.file_of(row) or b"", type=_Stored)
