"""The paying account of each transaction of a batch."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0007_previews_and_wide_incarnations"),
    ]

    operations = [
        migrations.AddField("batch", "payers", models.BinaryField(null=True)),
    ]
