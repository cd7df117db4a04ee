"""Describes a bulk request, with the status of each transfer in the bank as it is now.

A restore can change a status. If the bank cannot be asked, the status is ``unknown``.
"""

import zlib
from array import array
from collections import Counter
from typing import Final, NamedTuple

import msgspec
from django.urls import reverse
from msgspec.structs import asdict

from bankweb.ledger import schemas, undone
from bankweb.ledger.gateway import gateway, incarnation
from bankweb.ledger.models import Bulk
from bankweb.rest import retry
from consensus.client.bulks.shared import Flight, codes_of, decode_progress, encode_progress
from consensus.client.results import FORGOTTEN, RESUMED, SESSION_EXPIRED, STATUS_NAMES, UNKNOWN
from consensus.protocol.messages import bulk
from consensus.protocol.messages.client import Status
from consensus.protocol.types import parse_tx_id

RUNNING: Final = "running"
COMPLETE: Final = "complete"
INCOMPLETE: Final = "incomplete"
NOT_RUN: Final = "not_run"
DROPPED: Final = "dropped"
LOADS: Final = "\nloads"
"""The pseudo-user who owns the bulk requests of the shell's ``load``.

These requests are marked as dropped from the start, so that nobody continues one.
"""
OUTLIVED: Final = "the bank was reset or restored after this request began, so the rest of it is not sent"
REPLACED: Final = "this request began in another bank, so the rest of it is not sent"
INTERRUPTED: Final = "the site stopped while it sent the transfers"


class _FormerDecision(NamedTuple):
    """Where a transaction of a bulk request was decided, as release 0.3 stored it beside the progress."""

    tx: str
    cluster: int
    slot: int
    rows: bytes


async def describe(row: Bulk, *, is_running: bool) -> schemas.BulkResult:
    as_of, statuses = await _statuses(row)
    if may_rest_have_run(row):
        statuses = [UNKNOWN if status == NOT_RUN else status for status in statuses]
    for status, indexes in row.left_out.items():
        for index in indexes:
            statuses[index] = status
    counts = Counter(statuses)
    body = summary(row, is_running=is_running, is_complete=not (counts[NOT_RUN] or counts[UNKNOWN]))
    return schemas.BulkResult(**asdict(body), counts=dict(counts), incarnation=as_of, statuses=statuses)


def summary(row: Bulk, *, is_running: bool, is_complete: bool = False) -> schemas.BulkSummary:
    reason, detail = (row.reason, row.detail) if row.ended else ("interrupted", INTERRUPTED)
    if is_outlived(row):
        reason, detail = undone.RESTORED, REPLACED if undone.is_other_bank(row.bank) else OUTLIVED
    elif row.is_dropped and row.owner != LOADS:
        reason, detail = DROPPED, "the rest of this request was dropped"
    is_incomplete = not is_running and not is_complete
    has_work_left = is_incomplete and not row.is_dropped and not may_rest_have_run(row)
    return schemas.BulkSummary(
        id=row.id,
        name=row.name,
        state=RUNNING if is_running else COMPLETE if is_complete else INCOMPLETE,
        reason=reason or "no_answer" if is_incomplete else None,
        detail=detail or None if is_incomplete else None,
        retry=retry.after_bulk(reason, is_running=is_running, has_work_left=has_work_left),
        transfers=row.size,
        actor=row.actor,
        created=row.created,
        ended=row.ended,
        url=reverse("bulk", args=[row.id]),
    )


def is_outlived(row: Bulk) -> bool:
    return undone.is_past(row.incarnation, row.bank)


async def _statuses(row: Bulk) -> tuple[int, list[str]]:
    """The bank's present incarnation, and the status that each transfer of ``row`` has in it."""
    saved, is_elsewhere = saved_codes(row), undone.is_other_bank(row.bank)
    if not is_elsewhere and (not row.incarnation or row.incarnation == incarnation()):
        return incarnation(), [STATUS_NAMES[code] for code in saved]
    client = await gateway().client()
    has_answered = await client.wait_for_incarnation(
        max(1 if is_elsewhere else row.incarnation, incarnation())
    )
    if await undone.is_unrelated(row.bank):
        return incarnation(), [UNKNOWN] * row.size
    if not has_answered:
        return 0, [UNKNOWN if code == Status.COMMITTED else STATUS_NAMES[code] for code in saved]
    as_of, codes, progress = client.incarnation, saved, progress_of(row)
    if (as_of != row.incarnation or undone.is_other_bank(row.bank)) and progress is not None:
        codes = (await client.resolve_many(progress)).codes
    return as_of, [
        undone.UNDONE if before == Status.COMMITTED and code == bulk.NOT_RUN else STATUS_NAMES[code]
        for before, code in zip(saved, codes, strict=True)
    ]


def may_rest_have_run(row: Bulk) -> bool:
    """Whether transfers that the bulk request ``row`` lists as not run may have run after all.

    That is possible if its stored progress is out of date. Only ``row.reason`` records this doubt, so callers
    must not overwrite that reason with another.
    """
    return row.reason in (RESUMED, FORGOTTEN, SESSION_EXPIRED)


def saved_codes(row: Bulk) -> bytes:
    """The status code of each transfer, from the progress that the request's runner last saved."""
    if row.progress is None:
        return bytes([bulk.NOT_RUN]) * row.size
    return codes_of(zlib.decompress(row.progress))


def progress_of(row: Bulk) -> bytes | None:
    if row.progress is None:
        return None
    data = zlib.decompress(row.progress)
    progress = decode_progress(data)
    if progress.incarnation or not row.incarnation:
        return data
    from consensus.client.bulks.restored import decision_of  # loads NumPy

    former = []
    if row.decisions is not None:
        former = msgspec.msgpack.decode(zlib.decompress(row.decisions), type=list[_FormerDecision])
    decisions = [
        decision_of(Flight(parse_tx_id(tx), cluster, 0, array("I", rows)), slot)
        for tx, cluster, slot, rows in former
    ]
    return encode_progress(progress._replace(incarnation=row.incarnation, decisions=decisions))
