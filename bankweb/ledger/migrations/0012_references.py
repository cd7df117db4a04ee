"""References, the legs of batches, and the transactions that belong to each bulk request."""

import zlib

import msgspec
from django.db import migrations, models

from consensus.client.bulks.shared import decode_progress


def name_parts_of_stored_bulks(apps, schema_editor):
    bulks, part = apps.get_model("ledger", "Bulk").objects, apps.get_model("ledger", "BulkPart")
    for bulk_id in list(bulks.filter(progress__isnull=False).values_list("id", flat=True)):
        data, former = bulks.values_list("progress", "decisions").get(id=bulk_id)
        progress = decode_progress(zlib.decompress(data))
        txs = {str(each.id) for each in (*progress.flights, *progress.decisions)}
        if former is not None:  # of release 0.3
            txs |= {tx for tx, *_ in msgspec.msgpack.decode(zlib.decompress(former))}
        part.objects.bulk_create([part(tx=tx, bulk_id=bulk_id) for tx in txs], ignore_conflicts=True)


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0011_banks"),
    ]

    operations = [
        migrations.AddField("kept", "is_keyed", models.BooleanField(null=True)),
        migrations.AddField("batch", "legs", models.BinaryField(null=True)),
        migrations.CreateModel(
            name="Referenced",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("tx", models.CharField(max_length=64, unique=True)),
                ("outcome", models.CharField(max_length=16)),
                ("body", models.BinaryField()),
                ("legs", models.TextField()),
                ("source", models.CharField(max_length=8)),
                ("actor", models.CharField(max_length=150)),
                ("created", models.DateTimeField()),
                ("incarnation", models.BigIntegerField(null=True)),
                ("bank", models.TextField(null=True)),
                ("is_keyed", models.BooleanField(null=True)),
                ("reference", models.CharField(max_length=140)),
            ],
            options={
                "indexes": [
                    models.Index(fields=("reference", "id"), name="referenced_reference"),
                    models.Index(
                        fields=("id",), condition=models.Q(outcome="unknown"), name="referenced_unknown"
                    ),
                ],
            },
        ),
        migrations.CreateModel(
            name="BulkPart",
            fields=[
                ("tx", models.CharField(max_length=64, primary_key=True, serialize=False)),
                ("bulk", models.ForeignKey("ledger.Bulk", models.CASCADE)),
            ],
        ),
        migrations.RunPython(name_parts_of_stored_bulks, migrations.RunPython.noop),
    ]
