"""Indexes by which the transactions of programs are deleted apart from those that were sent by hand."""

from django.db import migrations
from django.db.models import Index


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0009_indexes"),
    ]

    operations = [
        migrations.AddIndex("kept", Index(fields=("source", "id"), name="kept_source")),
        migrations.AddIndex("keptleg", Index(fields=("kept",), name="leg_kept")),
    ]
