from itertools import batched

import django.db.models.deletion
from django.db import migrations, models

ROWS = 5_000


def add_legs(apps, schema_editor):
    """Index the accounts of existing transactions; ``touched`` has them as ``,21,700,``."""
    kept, leg = apps.get_model("ledger", "Kept"), apps.get_model("ledger", "KeptLeg")
    rows = kept.objects.order_by("pk").values_list("pk", "touched").iterator(chunk_size=ROWS)
    for some in batched(rows, ROWS):
        leg.objects.bulk_create(
            leg(account=int(account), kept_id=pk)
            for pk, touched in some
            for account in touched.split(",")
            if account
        )


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0003_switch"),
    ]

    operations = [
        migrations.CreateModel(
            name="KeptLeg",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("account", models.BigIntegerField()),
                (
                    "kept",
                    models.ForeignKey(
                        db_constraint=False,
                        db_index=False,
                        on_delete=django.db.models.deletion.DO_NOTHING,
                        to="ledger.kept",
                    ),
                ),
            ],
            options={
                "constraints": [models.UniqueConstraint(fields=("account", "kept"), name="leg_account_kept")],
            },
        ),
        migrations.RunPython(add_legs, migrations.RunPython.noop),
        migrations.RemoveField(model_name="kept", name="touched"),
        migrations.AddField(model_name="kept", name="incarnation", field=models.IntegerField(null=True)),
    ]
