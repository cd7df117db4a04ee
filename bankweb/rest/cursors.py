"""Paginated lists: ``{"results": […], "next": URL or null}``.

The URL of the next page has a *cursor* in its query string, which marks where that page starts.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from django.db.models import Model
from django.http import HttpRequest

from bankweb.prefix import path_of
from bankweb.rest.fields import Param, read_query

PAGE_DEFAULT: Final = 100
PAGE_MAX: Final = 1_000

CURSOR: Final = Param("cursor", "int", "Start of the page, taken from `next` of the previous page.")
LIMIT: Final = Param(
    "limit", "int", "Maximum number of entries on a page.", default=PAGE_DEFAULT, least=1, most=PAGE_MAX
)


def next_url(request: HttpRequest, cursor: int | str | None) -> str | None:
    """The member ``next`` of a page. ``cursor`` is the start of the next page, or None on the last page."""
    if cursor is None:
        return None
    query = request.GET.copy()
    query["cursor"] = str(cursor)
    return f"{path_of(request)}?{query.urlencode()}"


async def newest_rows[Row: Model](
    request: HttpRequest, fetch_newest: Callable[[int, int | None], Awaitable[Sequence[Row]]]
) -> tuple[Sequence[Row], str | None]:
    """The rows of the page that ``cursor`` and ``limit`` select, newest first, and the next page's address.

    ``fetch_newest`` is called with a count and the cursor. It returns up to that many rows whose primary keys
    are below the cursor.
    """
    query = read_query(request, CURSOR, LIMIT)
    limit = query["limit"]
    rows = await fetch_newest(limit + 1, query["cursor"])  # an extra row reveals a next page
    return rows[:limit], next_url(request, rows[limit - 1].pk if len(rows) > limit else None)
