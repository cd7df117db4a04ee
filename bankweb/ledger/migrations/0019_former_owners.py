"""Keys that come with a backup keep their owner, whose id may differ in this database."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("ledger", "0018_bulk_starts"),)

    operations = (
        migrations.CreateModel(
            name="FormerOwner",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("database", models.CharField(max_length=64)),
                ("former", models.CharField(max_length=150)),
                ("owner", models.CharField(db_index=True, max_length=150)),
                ("merged", models.JSONField(default=dict)),
            ],
            options={
                "constraints": [models.UniqueConstraint(fields=("database", "former"), name="former_owner")],
            },
        ),
    )
