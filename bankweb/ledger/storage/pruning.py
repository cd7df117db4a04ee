"""Deletes expired keys, and the transactions and batches beyond the site's bounds."""

import datetime
from typing import Any, Final

from django.conf import settings
from django.db.models import QuerySet
from django.utils import timezone

from bankweb.ledger.models import Batch, Claim, Kept, KeptLeg
from bankweb.ledger.storage import spent_keys

PRUNE_EVERY: Final = 250
ROWS_PER_BATCH: Final = 25
"""A stored batch counts as this many rows."""


def delete_first(count: int, rows: QuerySet[Any]) -> None:
    # Two queries, because PostgreSQL may read the whole table to join it with a subquery.
    if pks := list(rows.values_list("pk", flat=True)[:count]):
        rows.model.objects.filter(pk__in=pks).only("pk").delete()


_rows_since_prune = 0


def prune_if_due(written_row_count: int) -> None:
    """Count the written rows. After ``PRUNE_EVERY`` of them, delete expired and surplus rows.

    Payments wait while this runs, and after an idle day all keys have expired at once. So one call deletes
    only a limited number of rows. That number exceeds the number written, so a backlog still shrinks.
    """
    global _rows_since_prune  # noqa: PLW0603  (only the writer thread runs this)
    _rows_since_prune += written_row_count
    if _rows_since_prune < PRUNE_EVERY:
        return
    row_portion = 2 * _rows_since_prune
    batch_portion = 1 + row_portion // ROWS_PER_BATCH
    _rows_since_prune = 0
    # The answers under keys expire by age. Other batches and transactions are limited in number.
    cutoff = timezone.now() - datetime.timedelta(hours=settings.KEY_HOURS)
    expired_batches = Batch.objects.filter(is_keyed=True, created__lt=cutoff).order_by("created")
    batch_pks = list(expired_batches.values_list("pk", flat=True)[:batch_portion])
    _spend(Claim.objects.filter(created__lt=cutoff).order_by("created")[:row_portion])
    if batch_pks:
        _spend(Claim.objects.filter(batch__in=batch_pks))
        delete_first(batch_portion, Batch.objects.filter(pk__in=batch_pks))
    delete_first(
        batch_portion, Batch.objects.filter(is_keyed=False).order_by("-pk")[settings.KEPT_BATCHES_MAX :]
    )
    _delete_surplus_transactions(row_portion)


def _spend(claims: QuerySet[Claim]) -> None:
    if rows := list(claims.values_list("pk", "actor", "key")):
        spent_keys.add(row[1:] for row in rows)
        Claim.objects.filter(pk__in=[row[0] for row in rows]).delete()


def _delete_surplus_transactions(portion: int) -> None:
    """Delete up to ``portion`` transactions from programs, and as many from forms, that are over the limit.

    The two kinds are counted separately, so that busy programs do not displace what people sent by hand.
    """
    pks, kept_max = Kept.objects.values_list("pk", flat=True), settings.KEPT_TRANSACTIONS_MAX
    newest_pk = pks.order_by("-pk").first() or 0
    of_programs = pks.filter(source__in=("rest", "batch"), pk__lte=newest_pk - kept_max)
    by_hand = pks.filter(source="form").order_by("-pk")[kept_max:]
    if surplus := [*of_programs[:portion], *by_hand[:portion]]:
        KeptLeg.objects.filter(kept__in=surplus).delete()
        Kept.objects.filter(pk__in=surplus).delete()
