"""Drafts and the files of bulk requests, 64 bits for incarnations, and keys without their quotes."""

import re

import django.db.models.deletion
from django.db import migrations, models


def unquote_keys(apps, schema_editor):
    """A quoted key whose owner has also used it without quotes stays as it is, and is looked up so."""
    for name, owner in (("Claim", "actor"), ("Bulk", "owner")):
        rows = apps.get_model("ledger", name).objects
        for pk, its_owner, key in list(rows.filter(key__startswith='"').values_list("pk", owner, "key")):
            if (
                re.fullmatch(r'"[^"\\]+"', key)
                and not rows.filter(key=key[1:-1], **{owner: its_owner}).exists()
            ):
                rows.filter(pk=pk).update(key=key[1:-1])


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0006_bulks"),
    ]

    operations = [
        *(
            migrations.AlterField(model, "incarnation", models.BigIntegerField(null=True))
            for model in ("kept", "batch", "claim", "bulk")
        ),
        migrations.AddField("bulk", "is_draft", models.BooleanField(default=False)),
        migrations.AddField("bulk", "is_dropped", models.BooleanField(default=False)),
        migrations.AddField("bulktransfers", "file", models.BinaryField(null=True)),
        migrations.CreateModel(
            name="BulkChanges",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("bulk", models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, to="ledger.bulk")),
                ("block", models.BigIntegerField(db_index=True)),
                ("changes", models.BinaryField()),
            ],
        ),
        migrations.RunPython(unquote_keys, migrations.RunPython.noop),
    ]
