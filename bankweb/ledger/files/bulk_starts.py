"""Keeps two payments of one file, which were judged at the same time, from both going ahead.

Each start of a bulk request takes the next number. Whoever judges a file notes the last number first, and
pays under a :class:`Guard` with that number. The transaction that starts the payment refuses it if a *rival*
has started in between. These transactions run one at a time, also across sites, so exactly one rival wins.
"""

from typing import Final, NamedTuple

from django.db import connection
from django.db.models import Max, Q, QuerySet

from bankweb import store
from bankweb.ledger.models import Bulk, BulkStart

LOCK: Final = int.from_bytes(b"bulks")


class Guard(NamedTuple):
    """The file ``digest`` was judged after the start ``last_start``. ``own`` selects the payer's requests."""

    last_start: int
    digest: str
    own: Q


async def last() -> int:
    return (await store.read(BulkStart.objects.aggregate, Max("id")))["id__max"] or 0


def wait_for_other_sites() -> None:
    """Take a PostgreSQL lock that keeps other sites from starting a request until this transaction ends.

    SQLite needs no lock, since it has only one writer.
    """
    if connection.vendor == "postgresql":
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_xact_lock(%s)", [LOCK])


def add(row: Bulk) -> None:
    BulkStart.objects.create(bulk=row)


def since(guard: Guard) -> QuerySet[Bulk]:
    """The requests of others that have started since."""
    started = BulkStart.objects.filter(id__gt=guard.last_start).values("bulk")
    return Bulk.objects.filter(id__in=started).exclude(guard.own)
