"""The REST route with which a program follows all payments, from cursor to cursor."""

import asyncio
import time
from functools import cache
from typing import Any, Final

from django.http import HttpRequest

from bankweb.identity import sign_in, tokens
from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway
from bankweb.ledger.lookup.statements import references_of
from bankweb.orchestration.node_connections import connections
from bankweb.rest.cursors import LIMIT
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.client.errors import ClientError, OperatorError
from consensus.client.exports.history_page import Cursor, Page
from consensus.client.exports.history_reading import MismatchError
from consensus.client.history import Respondent
from consensus.client.statements.statement import time_of
from consensus.protocol.types import NodeId

READERS_MAX = 50
"""The most requests that read or wait at once."""
PAGES_AT_ONCE: Final = 2
POLL_S: Final = 0.1
CURSOR: Final = Param(
    "cursor", "str", "The `cursor` of the previous page. Without one, the history's start.", most=12_000
)
COMMITS: Final = LIMIT._replace(default=1_000, most=10_000)
WAIT: Final = Param("wait", "int", "Seconds to wait if there is nothing new.", default=0, most=25)


class Commits(BankView):
    @documented("Follow all payments", params=(CURSOR, COMMITS, WAIT), errors=(409, 503))
    async def get(self, request: HttpRequest) -> schemas.CommitPage:
        """The committed transactions after `cursor`, however they were sent, roughly oldest first.

        Read from cursor to cursor, the pages have each transaction once. Any site of the bank takes a cursor.

        * 409: the cursor is of another bank, or a much older state of the bank has been put back.
        * 503: no node answers, or too many programs are reading. Ask again with the same cursor.
        """
        query = read_query(request, CURSOR, COMMITS, WAIT)
        try:
            cursor = Cursor.parse(query["cursor"]) if query["cursor"] else Cursor()
        except ValueError:
            raise invalid("cursor", "must be the whole `cursor` of an earlier page") from None
        page = await readers().next_page(cursor, query["limit"], query["wait"])
        token = tokens.from_header(request.META.get("HTTP_AUTHORIZATION", ""))
        if token and not await sign_in.holder_of(token):
            detail = "the token ended while the request waited"
            raise Problem("unauthenticated", detail, headers={"WWW-Authenticate": "Token"})
        return await _document(page)


class Readers:
    def __init__(self) -> None:
        self._count = 0
        self._pages = asyncio.Semaphore(PAGES_AT_ONCE)

    async def next_page(self, cursor: Cursor, limit: int, wait_s: float) -> Page:
        """The page after ``cursor``. While it waits, it looks only at what the nodes report anyway."""
        if self._count >= READERS_MAX:
            raise Problem("overloaded", f"{READERS_MAX} requests are already following the payments")
        self._count += 1
        until_s = time.monotonic() + wait_s
        try:
            while True:
                while cursor.is_at_end and time.monotonic() < until_s:
                    await asyncio.sleep(POLL_S)
                    if _has_news(cursor):
                        break
                async with self._pages:
                    page = await _read(cursor, limit)
                if page.has_news or time.monotonic() >= until_s:
                    return page
                cursor = page.next
        finally:
            self._count -= 1


@cache
def readers() -> Readers:
    return Readers()


def _has_news(cursor: Cursor) -> bool:
    reports = (view.status for view in connections().nodes.values() if view.connection)
    return any(
        cursor.is_behind(status["incarnation"], status["cluster"], status["last_commit"])
        for status in reports
        if "last_commit" in status and status["state"] == "up"
    )


async def _read(cursor: Cursor, limit: int) -> Page:
    client = await gateway().client()

    def dial(node: NodeId) -> Respondent:
        view = connections().nodes.get(node)
        return _Reporter(node) if view and view.reports else client.operator(node)

    try:
        await (page := Page(client, cursor, limit)).read(dial)
    except MismatchError as error:
        detail = "the cursor is of another bank, or a much older state of this bank has been put back"
        remedy = "read your statements again, and start without a cursor"
        raise Problem("conflict", f"{detail}; {remedy}", "cursor") from error
    except ClientError as error:
        raise Problem("unavailable", f"{error}; ask again with the same cursor") from error
    return page


class _Reporter:
    """Asks a node over the connection on which it reports, so that a page opens none of its own."""

    def __init__(self, node: NodeId) -> None:
        self._node = node

    async def answers(self, timeout_s: float) -> bool:
        return connections().is_up(self._node)

    async def call(self, name: str, *, timeout_s: float, **args: Any) -> Any:
        try:
            return await connections().call(self._node, name, deadline_s=timeout_s, **args)
        except Problem as problem:
            raise OperatorError(problem.detail) from problem

    async def close(self) -> None:
        pass


async def _document(page: Page) -> schemas.CommitPage:
    by_tx, bulks, are_missing = await references_of([commit.id for commit in page.commits])
    results = [
        schemas.Commit(
            each.id,
            f"{each.id}/{each.row}",
            time_of(each.time_ms),
            list(map(list, each.legs)),
            by_tx.get(each.id),
            bulks.get(each.id),
        )
        for each in page.commits
    ]
    gaps = [schemas.CommitGap(gap.cluster, gap.cause, gap.detail, gap.after, gap.before) for gap in page.gaps]
    cursor = str(page.next)
    return schemas.CommitPage(results, cursor, gaps, page.began_anew, page.end.incarnation, are_missing)
