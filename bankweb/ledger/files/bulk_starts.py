"""Keeps a file from being paid twice when two requests find it unpaid at the same time.

Each start of a bulk request takes the next number of a counter. A request reads the counter before it checks
whether its file is unpaid, and keeps the number in a :class:`Guard`. The database transaction that starts the
payment refuses it if a *rival*, a request with the same transfers, has started since. These transactions run
one at a time, also across sites, so exactly one rival wins.
"""

from typing import NamedTuple

from django.db.models import Max, Q, QuerySet

from bankweb import store
from bankweb.ledger.models import Bulk, BulkStart


class Guard(NamedTuple):
    """Lets the file ``digest`` be paid only if no other request has begun to pay it since it was checked.

    ``last_start`` is the number of the latest bulk request to start before that check. ``own`` selects the
    caller's own requests, which do not count.
    """

    last_start: int
    digest: str
    own: Q


async def last() -> int:
    return (await store.read(BulkStart.objects.aggregate, Max("id")))["id__max"] or 0


def since(guard: Guard) -> QuerySet[Bulk]:
    """The bulk requests that have started after ``guard.last_start``, except for the caller's own."""
    started = BulkStart.objects.filter(id__gt=guard.last_start).values("bulk")
    return Bulk.objects.filter(id__in=started).exclude(guard.own)
