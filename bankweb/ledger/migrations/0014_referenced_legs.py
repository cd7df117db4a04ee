"""Indexes for the search of a reference that many transactions share."""

from django.db import migrations, models


def index_stored_legs(apps, schema_editor):
    account, legs = {
        "sqlite": ("json_extract(value, '$[0]')", "json_each(legs)"),
        "postgresql": ("(value ->> 0)::bigint", "json_array_elements(legs::json)"),
    }[schema_editor.connection.vendor]
    schema_editor.execute(
        "INSERT INTO ledger_referencedleg (reference, account, referenced_id) "
        f"SELECT DISTINCT reference, {account}, earlier.id FROM ledger_referenced earlier, {legs}"
    )


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0013_spent_keys"),
    ]

    operations = [
        migrations.AddIndex(
            "referenced",
            models.Index(
                fields=("reference", "id"),
                condition=~models.Q(outcome="committed"),
                name="referenced_uncommitted",
            ),
        ),
        migrations.CreateModel(
            name="ReferencedLeg",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("reference", models.CharField(max_length=140)),
                ("account", models.BigIntegerField()),
                (
                    "referenced",
                    models.ForeignKey("ledger.Referenced", models.DO_NOTHING, db_constraint=False),
                ),
            ],
            options={
                "constraints": [
                    models.UniqueConstraint(
                        fields=("reference", "account", "referenced"), name="leg_reference"
                    )
                ],
            },
        ),
        migrations.RunPython(index_stored_legs, migrations.RunPython.noop),
    ]
