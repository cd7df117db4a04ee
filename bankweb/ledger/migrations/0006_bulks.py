"""Bulk requests and their transfers."""

import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0005_keys_outlive_changes"),
    ]

    operations = [
        migrations.CreateModel(
            name="Bulk",
            fields=[
                ("id", models.CharField(max_length=16, primary_key=True, serialize=False)),
                ("owner", models.CharField(max_length=150)),
                ("key", models.CharField(max_length=200)),
                ("body_hash", models.CharField(max_length=64)),
                ("actor", models.CharField(max_length=150)),
                ("name", models.CharField(max_length=100)),
                ("size", models.IntegerField()),
                ("created", models.DateTimeField(db_index=True)),
                ("updated", models.DateTimeField(db_index=True)),
                ("ended", models.DateTimeField(null=True)),
                ("reason", models.CharField(default="", max_length=64)),
                ("detail", models.TextField(default="")),
                ("runner", models.CharField(max_length=16)),
                ("incarnation", models.IntegerField(null=True)),
                ("progress", models.BinaryField(null=True)),
                ("decisions", models.BinaryField(null=True)),
            ],
        ),
        migrations.CreateModel(
            name="BulkTransfers",
            fields=[
                (
                    "bulk",
                    models.OneToOneField(
                        on_delete=django.db.models.deletion.CASCADE,
                        primary_key=True,
                        serialize=False,
                        to="ledger.bulk",
                    ),
                ),
                ("columns", models.BinaryField()),
            ],
        ),
        migrations.AddConstraint(
            model_name="bulk",
            constraint=models.UniqueConstraint(fields=("owner", "key"), name="bulk_owner_key"),
        ),
    ]
