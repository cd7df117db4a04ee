"""Stored runs of the preset ``communities`` had no shared bills, which that preset now includes."""

from django.db import migrations


def without_bills(apps, schema_editor):
    rows = apps.get_model("benchmarks", "Benchmark").objects.using(schema_editor.connection.alias)
    for key, given in list(rows.filter(parameters__preset="communities").values_list("pk", "parameters")):
        if not (given.get("bulk") or given.get("replay")):  # those never have any
            rows.filter(pk=key).update(parameters={"bills": 0, **given})


class Migration(migrations.Migration):
    dependencies = [("benchmarks", "0003_refusals_and_across")]

    operations = [migrations.RunPython(without_bills, migrations.RunPython.noop)]
