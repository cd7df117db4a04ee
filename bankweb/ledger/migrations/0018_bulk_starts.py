"""The starts of bulk requests are numbered."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0017_stored_sessions"),
    ]

    operations = [
        migrations.CreateModel(
            "BulkStart",
            [
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("bulk", models.ForeignKey("ledger.bulk", models.CASCADE)),
            ],
        ),
    ]
