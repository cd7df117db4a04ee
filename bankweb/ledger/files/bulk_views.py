"""The REST routes of bulk requests."""

import asyncio
import datetime
import secrets
from typing import Final

from django.db.models import Q
from django.http import HttpRequest
from django.urls import reverse
from drf_spectacular.utils import OpenApiParameter
from msgspec.structs import replace

from bankweb.identity.action_log import actor_of
from bankweb.ledger import schemas
from bankweb.ledger.files import bulk_files, bulk_judge, bulk_loads, bulk_statuses, bulks
from bankweb.ledger.files.bulk_statuses import COMPLETE, DROPPED
from bankweb.ledger.files.bulks import Transfers
from bankweb.ledger.models import UNFINISHED, Bulk
from bankweb.ledger.paying import keys, lost_keys, requests
from bankweb.ledger.paying.requests import KEY
from bankweb.ledger.undone import RESTORED
from bankweb.rest.bodies import Answer, checked
from bankweb.rest.cursors import CURSOR, LIMIT, next_url
from bankweb.rest.fields import Param, read_query
from bankweb.rest.parsers import MEDIA_TYPE, decode, read_bytes
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.client.arguments import check_columns
from consensus.files.paid_sheet import remarks_of
from consensus.files.payable import Choice
from consensus.files.transfer_table import MEDIA_TYPES, WORKBOOK_TYPE
from consensus.protocol.types import TransferError

CSV_TYPE: Final = "text/csv"
REST_WAIT_S: Final = 20.0
_EPOCH: Final = datetime.datetime.fromtimestamp(0, datetime.UTC)
_MICROSECOND: Final = datetime.timedelta(microseconds=1)
_CURSOR_MAX: Final = 2**57
"""The upper limit of a page's cursor, which is a time in microseconds since 1970.

It is later than any bulk request, but still fits into a ``datetime``.
"""
_REQUIRED_KEY: Final = OpenApiParameter(
    KEY.name,
    KEY.type,
    KEY.location,
    required=True,
    description=(
        "A repeat with the same key and transfers runs only those that have not run. From 24 hours after "
        "the end, or 90 days for a table, it returns 409. The same key with other transfers "
        "returns 422."
    ),
)
WHERE: Final = Param(
    "where",
    "texts",
    "`COLUMN=VALUE`: pay only a table's rows with this value. Repeat it for further values or columns.",
    default=(),
)
ALLOW_COPIES: Final = Param("allow_copies", "bool", "Pay exact copies of a row with a reference.", False)
RENEWED: Final = Param("renewed", "bool", "Only requests since the newest `load --again`.", False)
ALL_ROWS: Final = Param(
    "all_rows",
    "bool",
    "Pay a table's rows even if they look doubtful. Rows marked `committed` or `unknown` are still left out.",
    default=False,
)
SIZE: Final = Param("size", "int", "Its number of rows.", least=1, most=schemas.BULK_MAX, is_required=True)


def from_json(data: bytes) -> tuple[Transfers, schemas.FilePart | None]:
    body = checked(decode(data), schemas.Bulk)
    if body.part and len(body.part.rows) != len(body.senders):
        raise invalid("part.rows", "must have an index for each transfer")
    try:
        return Transfers(*check_columns(body.senders, body.receivers, body.amounts)), body.part or None
    except TransferError as error:
        raise invalid(error.field, error.detail) from error
    except ValueError as error:
        raise invalid("body", str(error)) from error


class BulkTransfers(BankView):
    @documented(
        f"Run up to {schemas.BULK_MAX:,} transfers",
        body={
            MEDIA_TYPE: schemas.Bulk,
            CSV_TYPE: {"type": "string", "example": "from,to,amount\n1,2,3\n"},
            WORKBOOK_TYPE: {"type": "string", "format": "binary"},
        },
        params=(_REQUIRED_KEY, WHERE, ALLOW_COPIES, ALL_ROWS),
        errors=(409, 422, 503),
        statuses=(200, 202),
    )
    async def post(self, request: HttpRequest) -> Answer[schemas.BulkResult]:
        """Runs many transfers as one bulk request.

        Each transfer commits or aborts by itself, exactly once. Much faster than a batch.

        The body is JSON with three columns, or a table with the columns `sender` (or `from`), `receiver` (or
        `to`) and `amount`. If a value is malformed, nothing is sent. The transfers do not run in the order
        given, except for those with the same sender and receiver.

        * 200: every transfer has committed or aborted.
        * 202: the request is still `running` after 20 s, so poll the URL in `Location`. Or it is
          `incomplete`, for example because a cluster is down: send it again to run the rest.
        * 409: it is incomplete, and was dropped, or the bank was reset, restored or replaced since. `id`
          names it.
        * 503: repeat the request with its key.
        """
        choice, file, part = Choice(*read_query(request, WHERE, ALLOW_COPIES, ALL_ROWS).values()), None, None
        key = await requests.key_of(request, is_bulk=True)
        if not key:
            raise invalid("Idempotency-Key", "is missing; only with it can an interrupted request continue")
        if request.content_type == MEDIA_TYPE:
            if choice.where:
                raise invalid("where", "chooses rows of a table, not of JSON")
            transfers, part = await asyncio.to_thread(from_json, read_bytes(request))
        elif request.content_type in MEDIA_TYPES:
            transfers, file = await asyncio.to_thread(
                bulk_files.read, read_bytes(request), choice, has_preview=False
            )
        else:
            detail = f"send the body as {MEDIA_TYPE}, {' or '.join(MEDIA_TYPES)}"
            raise Problem("unsupported_media_type", detail, "Content-Type")
        actor, owner = actor_of(request), keys.owner_of(request)
        if part:
            row = await bulk_loads.send(actor, key, transfers, part, REST_WAIT_S)
        else:
            row = await bulks.send(actor, owner, key, transfers, "", REST_WAIT_S, file)
        body = await _with_remarks(row, file.stored if file else None)
        if body.state == COMPLETE:
            return Answer(body)
        location = reverse("api-bulk", args=[row.id])
        if body.reason in (RESTORED, DROPPED) and not part:
            detail = f"{body.detail}; {location} has its statuses"
            raise Problem("conflict", detail, "Idempotency-Key", {"Location": location}, {"id": row.id})
        return Answer(body, 202, {"Location": location, "Retry-After": "1"})

    @documented("List the unfinished bulk requests", params=(CURSOR, LIMIT), errors=(503,))
    async def get(self, request: HttpRequest) -> schemas.BulkPage:
        """All users' requests that are `running` or `incomplete`, newest first, until they are dropped."""
        query, which = read_query(request, CURSOR, LIMIT), UNFINISHED
        if query["cursor"] is not None:
            which &= Q(created__lte=_EPOCH + _MICROSECOND * min(max(query["cursor"], 0), _CURSOR_MAX))
        rows = await bulks.newest(which, query["limit"] + 1)
        cursor = (rows.pop().created - _EPOCH) // _MICROSECOND if len(rows) > query["limit"] else None
        results = [bulk_statuses.summary(row, is_running=bulks.is_running(row)) for row in rows]
        return schemas.BulkPage(results, next_url(request, cursor))


class BulkDetail(BankView):
    @documented("The statuses of a bulk request", errors=(404, 503))
    async def get(self, request: HttpRequest, bulk_id: str) -> schemas.BulkResult:
        """Returns the present status of each transfer of a bulk request.

        A status is `unknown` until the bank can be asked.

        While the request is `running`, `not_run` means not yet, and `unknown` means in flight.
        """
        return await look_up(bulk_id)

    @documented("Drop the rest of a bulk request", errors=(404, 409, 503))
    async def delete(self, request: HttpRequest, bulk_id: str) -> schemas.BulkResult:
        """Ends a bulk request, so that its remaining transfers never run. Committed ones stay committed.

        The request no longer appears in the list of unfinished requests.
        """
        row = await bulks.drop_rest(await _find_sent(bulk_id), actor_of(request))
        return await _with_remarks(row, await bulks.file_of(row))


class LoadedFile(BankView):
    @documented("What the bank has paid of a file", params=(SIZE,), errors=(404, 409, 503))
    async def get(self, request: HttpRequest, digest: str) -> schemas.LoadedFile:
        """Tells which rows of the file any user has paid. The shell's `load` asks this before it pays."""
        size = read_query(request, SIZE)["size"]
        if refusal := await lost_keys.refusal_of_files():  # this database would call a paid file unpaid
            raise refusal
        return (await bulk_judge.record_of(digest, size)).file

    @documented(
        "Find other requests with transfers of a file",
        body=schemas.Bulk,
        params=(RENEWED,),
        errors=(404, 503),
    )
    async def post(self, request: HttpRequest, digest: str) -> schemas.Overlaps:
        """Finds earlier requests with transfers equal to those in the body. This changes nothing.

        Each transfer is listed under the newest request that has an equal one.
        """
        is_renewed = read_query(request, RENEWED)["renewed"]
        transfers, _ = await asyncio.to_thread(from_json, read_bytes(request))
        return schemas.Overlaps(await bulk_judge.overlaps(digest, transfers, is_renewed=is_renewed))


class Renewals(BankView):
    @documented("Begin to pay a file anew", body=schemas.FilePart, errors=(404, 409, 422, 503))
    async def post(self, request: HttpRequest, digest: str) -> schemas.LoadedPart:
        """Records that rows of the file are to be paid again, so that their earlier payments no longer count.

        `load --again` calls this before it pays anything. `renews` lists the rows, and `rows` must be empty.
        """
        read_query(request)
        part = checked(decode(read_bytes(request)), schemas.FilePart)
        if part.file != digest:
            raise invalid("file", "must be the digest in the path")
        if part.rows:
            raise invalid("rows", "must be empty")
        await bulk_loads.send(actor_of(request), secrets.token_hex(16), Transfers([], [], []), part, 0.0)
        return schemas.LoadedPart(part.number)


async def look_up(bulk_id: str) -> schemas.BulkResult:
    row = await _find_sent(bulk_id)
    # A running request is described from memory, so that it can be polled while the database is away.
    return await _with_remarks(row, None if bulks.is_running(row) else await bulks.file_of(row))


async def _with_remarks(row: Bulk, sheet: bytes | None) -> schemas.BulkResult:
    return replace(await bulks.describe(row), remarks=remarks_of(sheet))


async def _find_sent(bulk_id: str) -> Bulk:
    row = await bulks.find(bulk_id)
    if row.is_draft:
        raise bulks.not_found_problem()
    return row
