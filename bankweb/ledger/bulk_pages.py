"""The pages of a bulk request: upload, preview, progress and result."""

import asyncio
import hashlib
import math
from collections import Counter
from itertools import pairwise
from typing import Any, Final

from django.contrib import messages
from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.views.decorators.http import require_http_methods

from bankweb import store
from bankweb.identity.action_log import actor_of
from bankweb.ledger.files import bulk_files, bulk_judge, bulk_previews, bulk_starts, bulks, undone_bulks
from bankweb.ledger.files.bulk_starts import Guard
from bankweb.ledger.files.bulk_statuses import NOT_RUN, RUNNING
from bankweb.ledger.forms import BulkForm
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.models import Bulk
from bankweb.ledger.pages import render_transactions
from bankweb.ledger.paying import keys
from bankweb.ledger.schemas import BulkResult
from bankweb.orchestration import births
from bankweb.rest.problems import Problem
from bankweb.rest.views import attachment
from consensus.client.results import COMMITTED, UNKNOWN
from consensus.files.marks import MAY_BE_PAID
from consensus.files.paid_sheet import Sheet, as_csv, decode, remarks_of
from consensus.files.payable import Choice, Column

FORM_WAIT_S: Final = 0.5
ROWS_SHOWN: Final = 20
PREVIEW_ROWS: Final = 5
REPEATS_SHOWN: Final = 5
LISTED_MAX: Final = 50
CELLS_MAX: Final = 120
CELL_WORDS: Final = {"bad": "unpaid", "warn": "to check", "open": "to go", "good": "paid"}
"""The word for each kind of transfer status, in the picture of a file's progress.

The kinds are ordered from worst to best, because a cell that covers several transfers shows the worst.
"""
OUTDATED: Final = (
    "Nothing was paid: the bank may have been reset or restored since the preview. Check it again."
)
FAILURES: Final = {"unknown_account": "no such account", "insufficient_funds": "its payer lacks the amount"}
"""Why a preview leaves a row out, by the status that the row then gets."""
OVERTAKEN: Final = "Nothing was paid: some of these transfers have been sent meanwhile."


@require_http_methods(["GET", "HEAD", "POST"])
async def upload(request: HttpRequest) -> HttpResponse:
    """``/transactions/bulk/``: lists the requests. A POST reads a file, and redirects to its preview."""
    if request.method != "POST":
        return await _listing(request)
    form = BulkForm(request.POST, request.FILES)
    if form.is_valid():
        file = form.cleaned_data["file"]
        data, name = file.read(), file.name[:100]
        try:
            row = await _draft(request, form.cleaned_data["key"], name, data, Choice())
        except Problem as problem:
            form.add_error("file", f"{name}: {problem.cause}")
        except store.StoreError as error:
            form.add_error("file", f"{name}: {error}")
        else:
            return redirect("bulk", row.id)
    return await render_transactions(request, {"bulk_form": form}, status=422)


async def _listing(request: HttpRequest) -> HttpResponse:
    skip = int(text) if (text := request.GET.get("skip", "")[:9]).isdecimal() else 0
    rows = await bulks.newest(Q(size__gt=0), LISTED_MAX + 1, skip)
    tags = await asyncio.gather(*map(undone_bulks.tag_of, rows[:LISTED_MAX]))
    tagged = [
        (row, "unfinished" if bulks.is_unfinished(row) else tag) for row, tag in zip(rows, tags, strict=False)
    ]
    older = skip + LISTED_MAX if rows[LISTED_MAX:] else None
    return render(request, "bulks.html", {"bulks": tagged, "older": older})


async def _draft(request: HttpRequest, key: str, name: str, data: bytes, choice: Choice) -> Bulk:
    """Read an uploaded file, and store it as a draft: a bulk request that is not paid until confirmed.

    ``key`` is the form's hidden Idempotency-Key, which is unchanged after the browser's Back button. So a
    hash of the file and of the chosen rows (``choice``) is added to it. Another file or choice then makes a
    new request, while the same ones find the earlier request.
    """
    transfers, file = await asyncio.to_thread(bulk_files.read, data, choice, has_preview=True)
    key = f"{key}-{hashlib.sha256(data + repr(choice).encode()).hexdigest()[:32]}"
    return await bulks.draft(actor_of(request), keys.owner_of(request), key, transfers, name, file)


@require_http_methods(["GET", "HEAD", "POST"])
async def bulk(request: HttpRequest, bulk_id: str) -> HttpResponse:
    """``/transactions/bulk/<id>/``: a file's preview, and once that is confirmed, its progress and result.

    ``?format=csv`` downloads the file with the status of each row. With ``&rows=unpaid``, it has only the
    rows that did not run.

    A POST sends the rows that have not run, or with ``do=drop`` gives them up. On a preview,
    ``do=choose`` and ``do=all`` answer which rows to pay, and lead to another preview.
    """
    try:
        row = await bulks.find(bulk_id)
    except Problem as problem:
        raise Http404(problem.detail) from problem
    if request.method == "POST":
        try:
            row = await _act(request, row)
        except Problem as problem:
            messages.error(request, problem.detail)
        except bulks.RivalError:
            messages.error(request, OVERTAKEN)
        return redirect("bulk", row.id)
    if row.is_draft:
        return render(request, "bulk_preview.html", await _preview(row))
    result = await bulks.describe(row)
    if request.GET.get("format") == "csv":
        return await _download(row, result.statuses, is_unpaid_only=request.GET.get("rows") == "unpaid")
    template = "partials/bulk.html" if request.headers.get("HX-Request") else "bulk.html"
    return render(request, template, await _result(row, result))


async def _act(request: HttpRequest, row: Bulk) -> Bulk:
    """Carry out a POST on the page of the bulk request ``row``, and return the request to show next."""
    if request.POST.get("do") == "drop":
        await bulks.drop_rest(row, actor_of(request))
    elif row.is_draft:
        sheet = await _sheet_of(row, await bulks.transfers_of(row))
        if sheet.doubts and "do" not in request.POST:
            raise Problem("conflict", "Nothing was paid: choose the rows first.")
        choice = _choice_in(request.POST, sheet) if {"do", "has_ticks"} & {*request.POST} else sheet.choice
        if "do" in request.POST or choice != sheet.choice:  # also if Pay was pressed beside an unticked row
            try:
                return await _draft(request, row.id, row.name, sheet.source, choice)
            except store.StoreError as error:
                raise Problem("unavailable", str(error)) from error
        shown_in = incarnation()
        if request.POST.get("shown_in") != str(shown_in):
            raise Problem("conflict", OUTDATED)
        await _confirm(row, request, shown_in)
    elif bulks.is_unfinished(row):  # any other may expire now, and its key would then pay all of it again
        guard = Guard(await bulk_starts.last(), row.body_hash, Q(id=row.id))
        if later := await bulk_judge.payer_of_rest(row):
            name = later.name or "a REST request"
            raise Problem("conflict", f"Nothing was sent: {name} has sent some of these rows. Drop the rest.")
        await bulks.send_rest(row, actor_of(request), FORM_WAIT_S, guard=guard)
    return row


def _choice_in(form: QueryDict, sheet: Sheet) -> Choice:
    """Add what the user has ticked in ``form`` to the choice that has led to ``sheet``."""
    if form.get("do") == "all":
        return sheet.choice._replace(all_rows=True)
    filters = list(sheet.choice.filters)
    for column in _choosers(sheet):
        numbers = form.getlist(f"column-{column.place}")
        ticked = [number for number in range(len(column.offers)) if str(number) in numbers]
        if not ticked:
            raise Problem(
                "conflict", f"Nothing was paid: tick some rows under {column.title or 'each column'}."
            )
        if column.cause or len(ticked) < len(column.offers):
            filters.append(column.filter(ticked))
    return sheet.choice._replace(filters=tuple(filters))


def _choosers(sheet: Sheet) -> list[Column]:
    return sorted((each for each in sheet.columns if each.offers[1:]), key=lambda each: not each.cause)


def _left_out_in(form: QueryDict, size: int) -> dict[str, list[int]]:
    """The rows that the preview has left out. It sends them back, since they might not fail any more."""
    named = {status: set(form[status].split()) for status in FAILURES if status in form}
    return {
        status: [index for index in range(size) if str(index) in texts] for status, texts in named.items()
    }


async def _confirm(row: Bulk, request: HttpRequest, shown_in: int) -> None:
    """Pay the previewed file ``row``, provided that the bank is still in the incarnation ``shown_in``.

    The field ``seen`` identifies the earlier payments of which the preview has warned. Raises a Problem (409)
    if the file repeats an earlier request that the preview did not show.
    """
    verdict = await bulk_judge.verdict_on(row, await bulks.transfers_of(row))
    if verdict.mark in ("", request.POST.get("seen")):
        guard = Guard(verdict.last_start, row.body_hash, Q(id=row.id))
        left_out = _left_out_in(request.POST, row.size)
        await bulks.send_rest(row, actor_of(request), FORM_WAIT_S, shown_in, guard, left_out)
    elif (await bulks.find(row.id)).is_draft:  # otherwise this is a second click, and has found the first
        raise Problem("conflict", OVERTAKEN)


async def _sheet_of(row: Bulk, transfers: bulks.Transfers) -> Sheet:
    sheet = await asyncio.to_thread(decode, await bulks.file_of(row), transfers)
    if sheet.source and not sheet.columns:
        raise Http404("An earlier release has made this preview, and paid nothing. Upload the file again.")
    return sheet


async def _preview(row: Bulk) -> dict[str, Any]:
    shown_in = incarnation()  # first, so that a restore during the rest makes the page outdated
    transfers = await bulks.transfers_of(row)
    sheet, totals = await _sheet_of(row, transfers), await bulk_previews.totals(transfers)
    verdict = await bulk_judge.verdict_on(row, transfers)
    left_out = {status: indexes for status, indexes in totals["failing"].items() if indexes}
    failing = [(FAILURES[status], indexes[0], len(indexes) - 1) for status, indexes in left_out.items()]
    failing.sort(key=lambda each: each[1])
    named = [sheet.lines.index(each.line) for each in sheet.doubts] or [each[1] for each in failing]
    wanted = {*range(min(row.size, PREVIEW_ROWS - 1)), *named, row.size - 1}
    # A row takes no more room than "1 more" would.
    indexes = sorted(wanted | {index + 1 for index in wanted if index + 2 in wanted})
    rows = _table_rows(sheet, transfers, indexes)
    for shown, (before, index) in zip(rows[1:], pairwise(indexes), strict=True):
        shown["skipped"] = index - before - 1
    return {
        **totals,
        "bulk": row,
        "shown_in": shown_in,
        "remarks": sheet.remarks,
        "doubts": sheet.doubts,
        "choosers": _choosers(sheet),
        "left_out": {status: " ".join(map(str, indexes)) for status, indexes in left_out.items()},
        "sent_count": row.size - sum(map(len, left_out.values())),
        "failing": [(why, sheet.lines[index], more) for why, index, more in failing],
        "repeats": verdict.repeats[:REPEATS_SHOWN],
        "further_repeats": len(verdict.repeats[REPEATS_SHOWN:]),
        "seen": verdict.mark,
        "columns": sheet.shown_columns(),
        "rows": rows,
    }


async def _result(row: Bulk, result: BulkResult) -> dict[str, Any]:
    statuses, is_running = result.statuses, result.state == RUNNING
    others = [] if is_running else [index for index, status in enumerate(statuses) if status != COMMITTED]
    context = {
        "bulk": result,
        "figures": [(_kind_of(name, is_running), _label(name), count) for name, count in _counts(result)],
        "cells": _cells(
            statuses, is_running, await bulks.transfers_of(row) if row.size <= CELLS_MAX else None
        ),
        "is_unfinished": bulks.is_unfinished(row),
        "can_continue": bulks.can_continue(row),
        "remarks": [] if is_running else await asyncio.to_thread(remarks_of, await bulks.file_of(row)),
        "other_count": len(others),
        "unpaid_count": sum(statuses[index] != UNKNOWN for index in others),
    }
    if others:
        transfers = await bulks.transfers_of(row)
        sheet = await _sheet_of(row, transfers)
        rows = _table_rows(sheet, transfers, others[:ROWS_SHOWN])
        for shown, index in zip(rows, others, strict=False):
            shown |= {"status": _label(statuses[index]), "kind": _kind_of(statuses[index], False)}
        context |= {"columns": sheet.shown_columns(), "rows": rows}
    return context


async def _download(row: Bulk, statuses: list[str], *, is_unpaid_only: bool) -> HttpResponse:
    sheet = await _sheet_of(row, await bulks.transfers_of(row))
    # While the request can continue, it may still pay the rows that have not run.
    left_out = (*MAY_BE_PAID, NOT_RUN) if bulks.can_continue(row) else MAY_BE_PAID
    indexes = [index for index, status in enumerate(statuses) if not (is_unpaid_only and status in left_out)]
    text = await asyncio.to_thread(as_csv, sheet, statuses, indexes)
    name = row.name.rpartition(".")[0] or row.name or row.id
    return attachment(text, "text/csv", f"{name}-{'unpaid' if is_unpaid_only else 'statuses'}.csv")


def _table_rows(sheet: Sheet, transfers: bulks.Transfers, indexes: list[int]) -> list[dict[str, Any]]:
    """The rows ``indexes`` of a file for the page's table, each with its line number and its cells.

    A cell is its text, whether its column was read, and the account that it names, if the bank has that.
    """
    rows, last_account = [], births.last_account()
    for index in indexes:
        pair = (transfers.senders[index], transfers.receivers[index])
        accounts = {p: a for p, a in zip(sheet.places, pair, strict=False) if 1 <= a <= last_account}
        cells = [(sheet.rows[index][p], p in sheet.places, accounts.get(p)) for p in sheet.shown_places()]
        rows.append({"line": sheet.lines[index], "cells": cells})
    return rows


def _label(status: str) -> str:
    # Pages explain the word "unknown" as an outcome.
    return "no such account" if status == "unknown_account" else status.replace("_", " ")


def _kind_of(status: str, is_running: bool) -> str:
    if status == NOT_RUN or (status == UNKNOWN and is_running):
        return "open"
    return {COMMITTED: "good", UNKNOWN: "warn", "undone": "warn"}.get(status, "bad")


def _counts(result: BulkResult) -> list[tuple[str, int]]:
    counts = Counter({COMMITTED: 0, **result.counts})
    if result.state == RUNNING:
        counts[NOT_RUN] += counts.pop(UNKNOWN, 0)
    return sorted(counts.items(), key=lambda item: (item[0] != COMMITTED, item[0] == NOT_RUN, item[0]))


def _cells(statuses: list[str], is_running: bool, transfers: bulks.Transfers | None) -> list[tuple[str, str]]:
    """The cells of the picture of a file's progress, each as a kind of status and a text.

    With ``transfers``, a cell is one transfer. Otherwise it stands for several consecutive rows and shows the
    worst of their statuses, so that one abort among a thousand commits is seen.
    """
    size = math.ceil(len(statuses) / CELLS_MAX)
    cells: list[tuple[str, str]] = []
    for start in range(0, len(statuses), size):
        stretch = Counter(statuses[start : start + size])
        kinds = {_kind_of(status, is_running) for status in stretch}
        kind = next(kind for kind in CELL_WORDS if kind in kinds)
        if transfers is not None:
            text = f"{transfers.senders[start]}→{transfers.receivers[start]}"
        else:
            count = sum(n for status, n in stretch.items() if _kind_of(status, is_running) == kind)
            text = f"{count:,} {CELL_WORDS[kind]}"
        cells.append((kind, text))
    return cells
