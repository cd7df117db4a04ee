"""Paginated lists: ``{"results": […], "next": URL or null}``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, TypeVar

from django.db.models import Model
from django.http import HttpRequest

from bankweb.rest.fields import Param, read_query

Row = TypeVar("Row", bound=Model)

PAGE_DEFAULT: Final = 100
PAGE_MAX: Final = 1_000

CURSOR: Final = Param("cursor", "int", "Start of the page, from `next` of the page before.")
LIMIT: Final = Param("limit", "int", "Entries of a page.", PAGE_DEFAULT, 1, PAGE_MAX)


def listed(request: HttpRequest, results: list[Any], cursor: int | None = None) -> dict[str, Any]:
    """The body of a page. ``cursor`` None: it is the last page."""
    if cursor is None:
        return {"results": results, "next": None}
    query = request.GET.copy()
    query["cursor"] = str(cursor)
    return {"results": results, "next": f"{request.path}?{query.urlencode()}"}


async def newest_page(
    request: HttpRequest,
    newest: Callable[[int, int | None], Awaitable[Sequence[Row]]],
    shown: Callable[[Row], dict[str, Any]],
) -> dict[str, Any]:
    """A page of rows, newest first, from ``cursor`` and ``limit`` in the query of ``request``.

    Args:
        newest: reads up to a number of rows with keys below the cursor.
        shown: converts a row for REST.
    """
    query = read_query(request, CURSOR, LIMIT)
    limit = query["limit"]
    rows = await newest(limit + 1, query["cursor"])
    last = rows[limit - 1].pk if len(rows) > limit else None
    return listed(request, [shown(row) for row in rows[:limit]], last)
