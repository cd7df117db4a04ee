"""Stores the verdict beside the result, so that lists need not read results."""

from django.db import migrations, models

from bankweb.lab.service import verdict_of


def fill(apps, schema_editor):
    """Store the verdicts of earlier runs, one result in memory at a time."""
    rows = apps.get_model("lab", "Verdict").objects
    for key in list(rows.filter(result__isnull=False).values_list("pk", flat=True)):
        row = rows.get(pk=key)
        if row.result is not None:
            rows.filter(pk=key).update(verdict=verdict_of(row.kind, row.result))


class Migration(migrations.Migration):
    dependencies = [("lab", "0001_first")]  # noqa: RUF012

    operations = [  # noqa: RUF012
        migrations.AddField(
            model_name="verdict",
            name="verdict",
            field=models.CharField(default="", max_length=10),
        ),
        migrations.RunPython(fill, migrations.RunPython.noop),
    ]
