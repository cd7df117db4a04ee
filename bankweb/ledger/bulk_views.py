"""The REST routes and the pages of bulk requests, and the reading of their transfers from JSON or CSV."""

from __future__ import annotations

import asyncio
import csv
import hashlib
import io
import itertools
import math
from collections import Counter
from typing import Any, Final, NamedTuple

from django.contrib import messages
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods, require_POST
from drf_spectacular.utils import OpenApiParameter

from bankweb.identity.action_log import actor_of
from bankweb.ledger import bulks, keys, requests, schemas
from bankweb.ledger.bulks import COMPLETE, NOT_RUN, RUNNING, Transfers
from bankweb.ledger.forms import BulkForm
from bankweb.ledger.pages import render_transactions
from bankweb.ledger.transactions import KEY
from bankweb.rest.bodies import checked
from bankweb.rest.parsers import MEDIA_TYPE, decode, read_bytes
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer
from consensus import text_files
from consensus.client.arguments import check_columns
from consensus.client.results import COMMITTED, UNKNOWN
from consensus.protocol.types import TransferError
from consensus.spreadsheets import NoTextError, whole_number
from consensus.text_files import tables

CSV_TYPE: Final = "text/csv"
TEXT_CHARS_MAX: Final = 16 << 20
LINES_MAX: Final = 10 * schemas.BULK_MAX
"""Spreadsheets also write empty rows."""
REST_WAIT_S: Final = 20.0
FORM_WAIT_S: Final = 0.5
ROWS_SHOWN: Final = 20
BARS_MAX: Final = 100
_COLUMN_NAMES: Final = (("sender", "from"), ("receiver", "to"), ("amount",))
_REQUIRED_KEY: Final = OpenApiParameter(
    KEY.name,
    KEY.type,
    KEY.location,
    required=True,
    description=(
        "For 24 hours, a repeat with the same key and transfers runs only those that have not run. The same "
        "key with other transfers returns 422."
    ),
)


# --- reading transfers ---------------------------------------------------------------------------


def from_json(data: bytes) -> Transfers:
    body = checked(decode(data), schemas.Bulk)
    try:
        return Transfers(*check_columns(body.senders, body.receivers, body.amounts))
    except TransferError as error:
        raise invalid(error.field, error.detail) from error
    except ValueError as error:
        raise invalid("body", str(error)) from error


def from_csv(data: bytes) -> Transfers:
    """A header names the columns, and others are then ignored. Without one, there are just these three."""
    rows = _rows_of(data)
    places, width = [0, 1, 2], 3
    if rows and whole_number(rows[0][1][0].strip()) is None:
        line, header = rows.pop(0)
        places, width = _places_in(line, header), len(header)
    if not 1 <= len(rows) <= schemas.BULK_MAX:
        found = "more" if rows else "none"
        raise invalid("file", f"must have 1 to {schemas.BULK_MAX:,} transfers, but has {found}")
    columns: tuple[list[int], ...] = ([], [], [])
    for line, cells in rows:
        if len(cells) != width:
            raise _at_line(line, f"has {len(cells)} cells instead of {width}")
        for column, place, names in zip(columns, places, _COLUMN_NAMES, strict=True):
            cell = cells[place]
            number = int(cell) if cell.isdecimal() and len(cell) < 20 else whole_number(cell.strip())
            if number is None:
                raise _at_line(line, f"{names[0]}: must be a whole number, not {brief(cell)}")
            column.append(number)
    try:
        return Transfers(*check_columns(*columns))
    except TransferError as error:
        name, _, index = error.field.removesuffix("]").partition("s[")
        raise _at_line(rows[int(index)][0], f"{name}: {error.detail}") from error


def _rows_of(data: bytes) -> list[tuple[int, list[str]]]:
    """The rows that are not empty, each with its line; at most two more than a request may have."""
    try:
        text = text_files.as_text(io.BytesIO(data)).read(TEXT_CHARS_MAX + 1)
        if len(text) > TEXT_CHARS_MAX:
            raise NoTextError(f"unpacks to more than {TEXT_CHARS_MAX:,} characters")
        if text.count("\n") > LINES_MAX:
            raise NoTextError(f"has more than {LINES_MAX:,} lines")
        separator, offset = tables.dialect_of(text)
        rows = tables.numbered_rows(text[offset:], separator, lines_before=bool(offset))
        filled_rows = ((line, cells) for cells, line in rows if any(cells) and "".join(cells).strip())
        return list(itertools.islice(filled_rows, schemas.BULK_MAX + 2))
    except tables.QuoteError as error:
        raise Problem("invalid", str(error), "file", extra={"line": error.line}) from error
    except NoTextError as error:
        raise invalid("file", str(error)) from error
    except (*text_files.DECOMPRESSION_ERRORS, csv.Error) as error:
        raise invalid("file", f"is damaged: {error}") from error


def _places_in(line: int, header: list[str]) -> list[int]:
    titles = [cell.strip().lower() for cell in header]
    places = []
    for names in _COLUMN_NAMES:
        found = [place for place, title in enumerate(titles) if title in names]
        if len(found) != 1:
            wanted = " or ".join(f"'{name}'" for name in names)
            raise _at_line(line, f"the header needs one column {wanted}, but has {len(found)}")
        places += found
    return places


def _at_line(line: int, cause: str) -> Problem:
    return Problem("invalid", f"line {line}: {cause}", "file", extra={"line": line})


# --- REST ----------------------------------------------------------------------------------------


class BulkTransfers(BankView):
    @documented(
        f"Run up to {schemas.BULK_MAX:,} transfers",
        schemas.BulkResult,
        body={MEDIA_TYPE: schemas.Bulk, CSV_TYPE: {"type": "string", "example": "from,to,amount\n1,2,3\n"}},
        params=(_REQUIRED_KEY,),
        errors=(409, 422, 503),
        more={202: schemas.BulkResult},
    )
    async def post(self, request: HttpRequest) -> HttpResponse:
        """Each transfer commits or aborts by itself, exactly once. Much faster than a batch.

        The body is JSON with three columns, or CSV with the columns `sender` (or `from`), `receiver` (or
        `to`) and `amount`. If a value is malformed, nothing is sent. Transfers with the same sender and
        receiver run in the order given.

        * 200: every transfer has committed or aborted.
        * 202: the request is still `running` after 20 s, so poll the URL in `Location`. Or it is
          `incomplete`, for example because a cluster is down: send it again to run the rest.
        * 409: it is incomplete, and the bank was reset or restored since.
        """
        key = requests.idempotency_key(request.META.get("HTTP_IDEMPOTENCY_KEY"))
        if not key:
            raise invalid("Idempotency-Key", "is missing; only with it can an interrupted request continue")
        parse = {MEDIA_TYPE: from_json, CSV_TYPE: from_csv}.get(request.content_type)
        if parse is None:
            detail = f"send the body as {MEDIA_TYPE} or {CSV_TYPE}"
            raise Problem("unsupported_media_type", detail, "Content-Type")
        transfers = await asyncio.to_thread(parse, read_bytes(request))
        row = await bulks.send(actor_of(request), keys.owner_of(request), key, transfers, "", REST_WAIT_S)
        body = await bulks.describe(row)
        if body["state"] == COMPLETE:
            return answer(body)
        location = f"/api/transactions/bulk/{row.id}/"
        if body["detail"] == bulks.OUTLIVED:
            raise Problem("conflict", f"{bulks.OUTLIVED}; {location} has its statuses", "Idempotency-Key")
        return answer(body, 202, {"Location": location, "Retry-After": "1"})


class BulkDetail(BankView):
    @documented("The statuses of a bulk request", schemas.BulkResult, errors=(404, 503))
    async def get(self, request: HttpRequest, bulk_id: str) -> HttpResponse:
        """While it is `running`, `not_run` means not yet, and `unknown` means in flight."""
        return answer(await bulks.describe(await bulks.find(bulk_id)))


# --- pages ---------------------------------------------------------------------------------------


class Bar(NamedTuple):
    """A part of the picture: the share of one kind of status in a stretch of the file, in percent."""

    x: int
    y: float
    height: float
    kind: str
    title: str


@require_POST
async def upload(request: HttpRequest) -> HttpResponse:
    """``/transactions/bulk/``: sends the transfers of a file, and redirects to their page."""
    form = BulkForm(request.POST, request.FILES)
    if form.is_valid():
        file = form.cleaned_data["file"]
        data = file.read()
        # After Back, the form has its old key. Another file is then a new request, and the same file is not.
        key = f"{form.cleaned_data['key']}-{hashlib.sha256(data).hexdigest()[:32]}"
        try:
            transfers = await asyncio.to_thread(from_csv, data)
            owner, name = keys.owner_of(request), file.name[:100]
            row = await bulks.send(actor_of(request), owner, key, transfers, name, FORM_WAIT_S)
        except Problem as problem:
            form.add_error("file", f"{file.name[:100]}: {problem.detail.removeprefix('file: ')}")
        else:
            return redirect("bulk", row.id)
    return await render_transactions(request, {"bulk_form": form}, status=422)


@require_http_methods(["GET", "HEAD", "POST"])
async def bulk(request: HttpRequest, bulk_id: str) -> HttpResponse:
    """``/transactions/bulk/<id>/``: progress and result; with ``?format=csv``, every transfer's status.

    A POST sends the transfers that have not run.
    """
    try:
        row = await bulks.find(bulk_id)
        if request.method == "POST":
            await bulks.send_rest(row, actor_of(request), FORM_WAIT_S)
            return redirect("bulk", row.id)
        result = await bulks.describe(row)
    except Problem as problem:
        if problem.code == "not_found":
            raise Http404(problem.detail) from problem
        if request.method == "POST":
            messages.error(request, problem.detail)
            return redirect("bulk", bulk_id)
        return render(request, "503.html", {"reason": problem.detail, "page": "error"}, status=503)
    if request.GET.get("format") == "csv":
        text = await asyncio.to_thread(_as_csv, await bulks.transfers_of(row), result["statuses"])
        headers = {"Content-Disposition": f'attachment; filename="statuses-{row.id}.csv"'}
        return HttpResponse(text, CSV_TYPE, headers=headers)
    is_running = result["state"] == RUNNING
    context = {
        "bulk": result,
        "figures": [(_kind_of(name, is_running), _label(name), count) for name, count in _counts(result)],
        "bars": _bars(result["statuses"], is_running),
        "bar_count": min(BARS_MAX, row.size),
        "can_continue": result["detail"] != bulks.OUTLIVED,
        "others": [] if is_running else _others(await bulks.transfers_of(row), result["statuses"]),
        "other_count": row.size - result["counts"].get(COMMITTED, 0),
    }
    return render(
        request, "partials/bulk.html" if request.headers.get("HX-Request") else "bulk.html", context
    )


def _label(status: str) -> str:
    # Pages explain the word "unknown" as an outcome.
    return "no such account" if status == "unknown_account" else status.replace("_", " ")


def _kind_of(status: str, is_running: bool) -> str:
    if status == NOT_RUN or (status == UNKNOWN and is_running):
        return "open"
    return {COMMITTED: "good", UNKNOWN: "warn", "undone": "warn"}.get(status, "bad")


def _counts(result: dict[str, Any]) -> list[tuple[str, int]]:
    counts = Counter({COMMITTED: 0, **result["counts"]})
    if result["state"] == RUNNING:
        counts[NOT_RUN] += counts.pop(UNKNOWN, 0)
    return sorted(counts.items(), key=lambda item: (item[0] != COMMITTED, item[0] == NOT_RUN, item[0]))


def _bars(statuses: list[str], is_running: bool) -> list[Bar]:
    count, bars = min(BARS_MAX, len(statuses)), []
    for x in range(count):
        start, stop = x * len(statuses) // count, (x + 1) * len(statuses) // count
        kinds: Counter[str] = Counter()
        for status, number in Counter(statuses[start:stop]).items():
            kinds[_kind_of(status, is_running)] += number
        # One abort among a thousand commits must still be seen.
        heights = {kind: max(0.06, number / (stop - start)) for kind, number in kinds.items()}
        y, total = 0.0, math.fsum(heights.values())
        for kind in ("open", "warn", "bad", "good"):
            if kind in heights:
                height = 100 * heights[kind] / total
                title = (
                    f"transfer {stop:,}"
                    if start + 1 == stop
                    else f"{kinds[kind]:,} of transfers {start + 1:,} to {stop:,}"
                )
                bars.append(Bar(x, round(y, 2), round(height, 2), kind, title))
                y += height
    return bars


def _others(transfers: Transfers, statuses: list[str]) -> list[tuple[Any, ...]]:
    """The first transfers that did not commit: number, sender, receiver, amount, status, kind."""
    indexes = (index for index, status in enumerate(statuses) if status != COMMITTED)
    return [
        (
            index + 1,
            *(column[index] for column in transfers),
            _label(statuses[index]),
            _kind_of(statuses[index], False),
        )
        for index in itertools.islice(indexes, ROWS_SHOWN)
    ]


def _as_csv(transfers: Transfers, statuses: list[str]) -> str:
    text = io.StringIO()
    csv.writer(text).writerows(
        [("sender", "receiver", "amount", "status"), *zip(*transfers, statuses, strict=True)]
    )
    return text.getvalue()
