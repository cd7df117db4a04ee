"""Paginated lists: ``{"results": […], "next": URL or null}``.

The URL of the next page has a *cursor* in its query string: an integer that marks where that page starts.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, TypeVar

from django.db.models import Model
from django.http import HttpRequest

from bankweb.rest.fields import Param, read_query

Row = TypeVar("Row", bound=Model)

PAGE_DEFAULT: Final = 100
PAGE_MAX: Final = 1_000

CURSOR: Final = Param("cursor", "int", "Start of the page, taken from `next` of the previous page.")
LIMIT: Final = Param(
    "limit", "int", "Maximum number of entries on a page.", default=PAGE_DEFAULT, least=1, most=PAGE_MAX
)


def page_body(request: HttpRequest, results: list[Any], cursor: int | None = None) -> dict[str, Any]:
    """The body of a page. ``cursor`` is the start of the next page, or None on the last page."""
    if cursor is None:
        return {"results": results, "next": None}
    query = request.GET.copy()
    query["cursor"] = str(cursor)
    return {"results": results, "next": f"{request.path}?{query.urlencode()}"}


async def newest_page(
    request: HttpRequest,
    fetch_newest: Callable[[int, int | None], Awaitable[Sequence[Row]]],
    to_document: Callable[[Row], dict[str, Any]],
) -> dict[str, Any]:
    """One page of rows, newest first. The query parameters ``cursor`` and ``limit`` select the page.

    Args:
        fetch_newest: called with a count and the cursor. It returns up to that many rows whose primary keys
            are below the cursor.
        to_document: converts a row to its REST body.
    """
    query = read_query(request, CURSOR, LIMIT)
    limit = query["limit"]
    rows = await fetch_newest(limit + 1, query["cursor"])  # an extra row reveals a next page
    next_cursor = rows[limit - 1].pk if len(rows) > limit else None
    return page_body(request, [to_document(row) for row in rows[:limit]], next_cursor)
