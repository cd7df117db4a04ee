"""Indexes for the search by the end of an id, and by the beginning of a reference in any letter case."""

from django.db import migrations, models

from bankweb.ledger.search_keys import Tail, spelling_key


def spell_stored_references(apps, schema_editor):
    """The databases agree with Python only on the letters of ASCII."""
    key = {
        "sqlite": "CAST(lower(reference) || char(1) || reference AS BLOB)",
        "postgresql": """convert_to(lower(reference COLLATE "C") || chr(1) || reference, 'UTF8')""",
    }[schema_editor.connection.vendor]
    with schema_editor.connection.cursor() as cursor:
        cursor.execute(f"UPDATE ledger_referenced SET spelling = {key}")
        cursor.execute(
            "SELECT DISTINCT reference FROM ledger_referenced WHERE length(spelling) > 2 * length(reference) + 1"
        )
        cursor.executemany(
            "UPDATE ledger_referenced SET spelling = %s WHERE reference = %s",
            [(spelling_key(reference), reference) for (reference,) in cursor.fetchall()],
        )


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0014_referenced_legs"),
    ]

    operations = [
        migrations.AddField("referenced", "spelling", models.BinaryField(null=True)),
        migrations.RunPython(spell_stored_references, migrations.RunPython.noop),
        migrations.AddIndex("referenced", models.Index(fields=("spelling",), name="referenced_spelling")),
        migrations.AddIndex("referenced", models.Index(Tail("tx", 8), name="referenced_tail")),
        migrations.AddIndex("kept", models.Index(Tail("tx", 8), name="kept_tail")),
        migrations.AddIndex("span", models.Index(Tail("session", 2), "first", name="span_tail")),
    ]
