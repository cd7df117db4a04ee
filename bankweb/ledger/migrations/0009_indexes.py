"""Indexes for the queries that read a whole table."""

from django.db import migrations
from django.db.models import Index, Q

UNFINISHED = Q(is_draft=False, is_dropped=False) & (Q(ended__isnull=True) | ~Q(reason=""))


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0008_batch_payers"),
    ]

    operations = [
        migrations.AddIndex("kept", Index(fields=("outcome", "id"), name="kept_outcome")),
        migrations.AddIndex(
            "batch", Index(fields=("id",), condition=Q(is_keyed=False), name="batch_unkeyed")
        ),
        migrations.AddIndex("bulk", Index(fields=("created",), condition=UNFINISHED, name="bulk_unfinished")),
    ]
