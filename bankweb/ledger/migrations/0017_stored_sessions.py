"""The database notes how far it has got in each session that pays under keys."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("ledger", "0016_ordered_legs"),)

    operations = (
        migrations.CreateModel(
            name="StoredSession",
            fields=[
                ("id", models.CharField(max_length=32, primary_key=True, serialize=False)),
                ("last", models.BigIntegerField()),
                ("lost_from", models.BigIntegerField(default=0)),
                ("lost_to", models.BigIntegerField(default=0)),
            ],
        ),
    )
