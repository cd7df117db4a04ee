"""Rows name the bank in which they were sent."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0010_kept_by_source"),
    ]

    operations = [
        migrations.AddField(model, "bank", models.TextField(null=True))
        for model in ("kept", "batch", "claim", "bulk")
    ]
