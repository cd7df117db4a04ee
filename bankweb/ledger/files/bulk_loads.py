"""Stores the parts in which the shell's ``load`` pays a file (:mod:`consensus.client.loaded_files`).

Each part is a bulk request, whose Idempotency-Key consists of the file's digest and the part's number. All
users share these keys, so a part is paid once even if two users load the file.
"""

import zlib
from collections.abc import Sequence

import msgspec
from django.db.models import Q

from bankweb.ledger import schemas
from bankweb.ledger.files import bulks
from bankweb.ledger.files.bulk_starts import Guard
from bankweb.ledger.files.bulk_statuses import LOADS
from bankweb.ledger.models import Bulk
from bankweb.ledger.storage import spent_keys
from bankweb.rest.problems import Problem
from consensus.client.loaded_files import Part
from consensus.files import paid_sheet


class _Stored(msgspec.Struct):
    """What is stored about a bulk request that pays one part of a file for the shell's ``load``.

    ``part`` says which rows of the file the request pays. ``sent_under`` is the Idempotency-Key that the
    caller sent; the request itself is stored under a key made from the file's digest and the part's number.
    """

    part: schemas.FilePart
    sent_under: str


def parts_of(digest: str) -> Q:
    return Q(owner=LOADS, key__startswith=f"{digest}-")


def number_of(row: Bulk) -> int:
    return int(row.key.rpartition("-")[2])


def first_unspent(digest: str, number: int) -> int:
    while spent_keys.among([spent_keys.of_bulk(LOADS, f"{digest}-{number}")]):
        number += 1
    return number


async def places_of(rows: Sequence[Bulk]) -> dict[str, Part]:
    """For each request, by its id, the rows of its file that it pays, or that it marks to be paid again.

    The result has no statuses. Requests that have expired meanwhile are missing from it.
    """
    parts = await bulks.files_by_id([row for row in rows if row.owner == LOADS], _decoded)
    chosen = await bulks.files_by_id([row for row in rows if row.owner != LOADS], paid_sheet.indexes_of)
    places = {bulk_id: Part(each.part.rows, each.part.renews) for bulk_id, each in parts.items()}
    return places | {bulk_id: Part(indexes) for bulk_id, indexes in chosen.items()}


def digest_in(compressed: bytes) -> str:
    return _decoded(zlib.decompress(compressed)).part.file


def _decoded(file: bytes) -> _Stored:
    return msgspec.msgpack.decode(file, type=_Stored)


async def send(
    actor: str, key: str, transfers: bulks.Transfers, part: schemas.FilePart, wait_s: float
) -> Bulk:
    """Pay one part of a file, and return its row. A part without transfers is only stored.

    Raises Problem (422) if another request has sent this part, or has begun to pay the file.
    """
    sheet = msgspec.structs.asdict(paid_sheet.of_columns(transfers))
    file = bulks.File(part.file, msgspec.msgpack.encode({**sheet, "part": part, "sent_under": key}))
    guard = None if part.last_start is None else Guard(part.last_start, part.file, parts_of(part.file))
    shared_key = f"{part.file}-{part.number}"
    try:
        row = await bulks.send(
            actor, LOADS, shared_key, transfers, part.name, wait_s, file, part.incarnation, guard=guard
        )
    except bulks.RivalError as error:
        raise Problem("key_reused", "another request has begun to pay this file", "part") from error
    if _decoded(await bulks.file_of(row) or b"").sent_under != key:
        raise Problem("key_reused", "another load has sent this part of the file", "part")
    return row
