"""The REST API for an account's statement: a page of it as JSON, or all of it as CSV."""

import asyncio
import datetime
import logging
import re
from collections.abc import AsyncIterator
from typing import Any, Final

import msgspec
from django.db import Error as DatabaseError
from django.http import HttpRequest, StreamingHttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway
from bankweb.ledger.storage import references, stored_sessions
from bankweb.rest.bodies import Answer
from bankweb.rest.cursors import LIMIT, next_url
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from bankweb.store import read
from consensus.client.site_client import STATEMENT_LINES_MAX
from consensus.client.statements.statement import Gap, Line, Statement
from consensus.client.statements.statement_words import describe_gap, remarks, time_text
from consensus.files.downloads import csv_text
from consensus.protocol.types import KEPT_PREFIX, KEYED_MARK, NOTED_MARK

_log = logging.getLogger(__name__)

REFERENCES_WAIT_S: Final = 5.0
"""The longest time that a page waits for the site's database."""
REFERENCES_MISSING: Final = (
    "References are missing: the site's database did not answer or lacks some payments."
)
SINCE: Final = Param(
    "since",
    "str",
    "The first day or time, such as `2027-01-31`, `2027-01-31-05:00` (that day in that zone) or "
    "`2027-01-31T09:00`. The default zone is UTC.",
)
UNTIL: Final = Param("until", "str", "The last day, which is included, or a time, which is not.")
CURSOR: Final = Param("cursor", "str", "Start of the page, taken from `next` of the previous page.")
BOM: Final = Param("bom", "bool", "Begin with a byte order mark, which Excel needs.", default=False)
LINES: Final = LIMIT._replace(most=STATEMENT_LINES_MAX)
CSV_COLUMNS: Final = (
    "kind", "time", "id", "amount", "partner", "version", "balance", "cause", "detail", "reference",
)  # fmt: skip
_DAY_IN_A_ZONE: Final = re.compile(r"(?P<day>\d{4}-?(\d\d-?\d\d|W\d\d-?\d))(?P<zone>Z|[+-]\d\d(:?\d\d){0,2})")
_SPACE_FOR_PLUS: Final = re.compile(r"(?<=\d)([Tt ][\d:.,]+) +(?=\d\d(:?\d\d)?$)")
"""Matches a time whose zone offset begins with a space where a ``+`` was meant.

That happens because a ``+`` that is not escaped in a URL is decoded as a space.
"""
_PLAIN_TEXT: Final = re.compile(r"\w[\w ./#:-]*")
_MARKED: Final = tuple(
    (kept + mark).hex() for kept in (b"", KEPT_PREFIX) for mark in (KEYED_MARK, NOTED_MARK)
)

type Period = tuple[datetime.date | None, datetime.date | None]
type Known = tuple[dict[str, str], dict[str, str], bool]


class AccountStatement(BankView):
    @documented("An account's statement", params=(SINCE, UNTIL, CURSOR, LINES), errors=(404, 409, 503))
    async def get(self, request: HttpRequest, account: int) -> Answer[schemas.Statement]:
        """Every committed transfer of the account, however it was sent, newest first.

        On each page, `opening_balance`, the lines, and the gaps that are not brought forward add up to
        `closing_balance`. New transfers do not shift the later pages. If an end of the period lies in a gap
        or in the future, `opening_known` or `closing_known` is false.

        `references_missing` is true if the site's database does not answer, or lacks a line's payment.

        * 409 with the reason `reset`: the bank was reset or restored after the first page.
        * 503: the account's own cluster does not answer, or the nodes are `busy` with other statements.
        """
        query = read_query(request, SINCE, UNTIL, CURSOR, LINES)
        page = await gateway().statement(account, query["limit"], *_range_of(query), query["cursor"])
        page = await with_references(page)
        # The library's structs have the fields of the schema, and converting them would copy every line.
        return Answer(msgspec.json.encode(msgspec.structs.replace(page, next=next_url(request, page.next))))


class AccountStatementCsv(BankView):
    @documented(
        "An account's whole statement as CSV",
        {(200, "text/csv"): OpenApiTypes.STR},
        params=(SINCE, UNTIL, BOM),
        errors=(404, 503),
    )
    async def get(self, request: HttpRequest, account: int) -> StreamingHttpResponse:
        """Returns an account's statement as CSV, newest first.

        A row's `kind` is `transfer`, `gap` or `brought_forward`, and the last is `opening`.

        If the bank fails halfway, the last row is an `error` instead, and the download is cut off.

        If the site's database does not answer, or lacks some of the payments, the last row's `detail` says
        that references are missing. So does the header `References-Missing: true`, if that concerns the first
        10,000 lines.
        """
        query = read_query(request, SINCE, UNTIL, BOM)
        dates = _range_of(query)
        # A failure of the first page can still be answered with a status.
        first_page = await _page_to_download(account, dates, cursor=None)
        headers = {"Content-Disposition": f'attachment; filename="statement-{account}.csv"'}
        if first_page.references_missing:
            headers["References-Missing"] = "true"
        pieces = _csv_pieces(first_page, dates, "\ufeff" if query["bom"] else "")
        return StreamingHttpResponse(pieces, "text/csv; charset=utf-8", headers=headers)


def _range_of(query: dict[str, Any]) -> Period:
    return _date_or_time("since", query["since"]), _date_or_time("until", query["until"])


def _date_or_time(name: str, text: str | None) -> datetime.date | None:
    if text is None:
        return None
    kind = datetime.date if len(text) <= len("2027-01-31") else datetime.datetime
    try:
        if match := _DAY_IN_A_ZONE.fullmatch(text):
            # The library rounds up to a millisecond, so the day's last microsecond stands for its end.
            time = datetime.time.max if name == "until" else datetime.time.min
            return datetime.datetime.fromisoformat(f"{match['day']}T{time}{match['zone']}")
        return kind.fromisoformat(_SPACE_FOR_PLUS.sub(r"\1+", text))
    except ValueError:
        raise invalid(name, f"must be like 2027-01-31 or 2027-01-31T09:00Z, not {brief(text)}") from None


async def with_references(page: Statement) -> Statement:
    """Add each line's reference and bulk request, which only the site's database knows, to a statement."""
    by_tx, bulks, are_missing = await references_of([line.id for line in page.results])
    page = msgspec.structs.replace(page, references_missing=are_missing)
    if not by_tx and not bulks:
        return page
    lines = [
        msgspec.structs.replace(line, reference=by_tx.get(line.id), bulk=bulks.get(line.id))
        for line in page.results
    ]
    return msgspec.structs.replace(page, results=lines)


async def references_of(txs: list[str]) -> Known:
    """Look up the reference and the bulk request of each of ``txs``, as two dictionaries by transaction id.

    The third value is true if the database does not answer, or has lost any of these payments.
    """
    if not txs:
        return {}, {}, False
    try:
        async with asyncio.timeout(REFERENCES_WAIT_S):
            return await read(_known_of, list(dict.fromkeys(txs)))  # in order, which is faster to read
    except (DatabaseError, TimeoutError) as error:
        _log.warning("a page lacks its references, because of the site's database: %r", error)
        return {}, {}, True


def _known_of(txs: list[str]) -> Known:
    by_tx, bulks = references.of_lines(txs)
    bare = (tx.partition("-") for tx in txs if tx.startswith(_MARKED) and tx not in by_tx and tx not in bulks)
    return by_tx, bulks, stored_sessions.lacks_any([(session, int(number)) for session, _, number in bare])


def newest_first(page: Statement) -> list[Line | Gap]:
    """The lines of a page, with each gap at its place among them."""
    entries: list[Line | Gap] = [*page.results, *page.gaps]
    return sorted(entries, key=lambda each: -(each.version if isinstance(each, Line) else each.last_version))


async def _page_to_download(account: int, dates: Period, cursor: str | None) -> Statement:
    """Read one page of a statement for its CSV file.

    If the account's own cluster is unreachable, this raises a Problem instead of returning a page with a gap.
    """
    page = await gateway().statement(account, STATEMENT_LINES_MAX, *dates, cursor)
    if any(gap.cause == "unreachable" for gap in page.gaps):
        await gateway().statement(account, 1)  # without a cursor, it reads the account
        page = await gateway().statement(account, STATEMENT_LINES_MAX, *dates, cursor)  # it may be back
    return await with_references(page)


async def _csv_pieces(first_page: Statement, dates: Period, mark: str) -> AsyncIterator[str]:
    page, are_missing = first_page, first_page.references_missing
    yield mark + csv_text([CSV_COLUMNS]) + await asyncio.to_thread(_csv_of, page)
    while page.next is not None:
        try:
            page = await _page_to_download(page.account, dates, page.next)
        except Problem as problem:
            yield csv_text([_csv_row(kind="error", detail=f"The older lines are missing: {problem.detail}")])
            raise
        are_missing |= page.references_missing
        yield await asyncio.to_thread(_csv_of, page)
    sentences = [REFERENCES_MISSING] if are_missing else []
    time = page.opening_time and time_text(page.opening_time)
    detail = " ".join(sentences + remarks(first_page, page))
    yield csv_text([_csv_row(kind="opening", time=time, balance=page.opening_balance, detail=detail)])


def _csv_of(page: Statement) -> str:
    return "".join(map(_csv_line, newest_first(page)))


def _csv_line(entry: Line | Gap) -> str:
    if isinstance(entry, Gap):
        kind = "brought_forward" if entry.brought_forward else "gap"
        cells = {"amount": entry.amount, "version": entry.last_version, "cause": entry.cause}
        return csv_text([_csv_row(kind=kind, detail=describe_gap(entry), **cells)])
    # Only a reference can need quotes or be a formula, and checking that takes most of the time.
    time, partner = time_text(entry.time), entry.partner or ""
    cells_before = f"transfer,{time},{entry.id},{entry.amount},{partner},{entry.version},{entry.balance},,"
    is_plain = not entry.reference or _PLAIN_TEXT.fullmatch(entry.reference)
    return cells_before + (f",{entry.reference or ''}\n" if is_plain else csv_text([("", entry.reference)]))


def _csv_row(**cells: object) -> list[object]:
    return [cells.get(column) for column in CSV_COLUMNS]
