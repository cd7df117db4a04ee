"""Indexes that have the transactions of an account in the order of its versions."""

import json

from django.db import migrations, models

from bankweb.ledger.search_keys import place_key

_LEGS = """
    SELECT leg.id, account, kept.outcome, coalesce(kept.bank, ''), incarnation, body, legs
    FROM ledger_keptleg leg JOIN ledger_kept kept ON kept.id = kept_id ORDER BY kept_id
"""


def place_stored_legs(apps, schema_editor):
    highest, placed = {}, []
    with schema_editor.connection.cursor() as cursor:
        cursor.execute(_LEGS)
        for pk, account, outcome, bank, incarnation, body, legs in cursor.fetchall():
            place = highest.get((account, bank), highest.get((account, ""), b""))
            if incarnation and (after := json.loads(bytes(body)).get("accounts", {}).get(str(account))):
                is_change = outcome == "committed" and [account, 0] not in json.loads(legs)
                place = place_key(incarnation, after["version"], is_change)
            highest[account, bank] = max(place, highest.get((account, bank), b""))
            placed.append((outcome, bank, place, pk))
        cursor.executemany(
            "UPDATE ledger_keptleg SET outcome = %s, bank = %s, place = %s WHERE id = %s", placed
        )


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0015_loose_search"),
    ]

    operations = [
        migrations.RemoveConstraint("keptleg", "leg_account_kept"),
        migrations.RemoveIndex("keptleg", "leg_kept"),
        migrations.AddField("keptleg", "outcome", models.CharField(max_length=16, default="")),
        migrations.AddField("keptleg", "bank", models.TextField(default="")),
        migrations.AddField("keptleg", "place", models.BinaryField(default=b"")),
        migrations.RunPython(place_stored_legs, migrations.RunPython.noop),
        migrations.AddConstraint(
            "keptleg", models.UniqueConstraint(fields=("kept", "account"), name="leg_kept_account")
        ),
        migrations.AddIndex(
            "keptleg", models.Index(fields=("account", "bank", "place", "kept"), name="leg_place")
        ),
        migrations.AddIndex(
            "keptleg",
            models.Index(
                fields=("account", "outcome", "bank", "place", "kept"),
                condition=~models.Q(outcome="committed"),
                name="leg_uncommitted",
            ),
        ),
    ]
