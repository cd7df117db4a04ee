"""Keys belong to a user's id instead of the name, and keys and batches know their incarnation."""

from typing import Any

from django.conf import settings
from django.db import migrations, models


def give_keys_to_ids(apps: Any, schema_editor: Any) -> None:
    claims = apps.get_model("ledger", "Claim").objects
    users = apps.get_model(settings.AUTH_USER_MODEL).objects.exclude(username=settings.BANK_ACTOR)
    for pk, name in users.values_list("pk", "username"):
        claims.filter(actor=name).update(actor=f"#{pk}")


def give_keys_to_names(apps: Any, schema_editor: Any) -> None:
    claims = apps.get_model("ledger", "Claim").objects
    for pk, name in apps.get_model(settings.AUTH_USER_MODEL).objects.values_list("pk", "username"):
        claims.filter(actor=f"#{pk}").update(actor=name)


def date_single_answers(apps: Any, schema_editor: Any) -> None:
    """A single transaction's own row has had its incarnation since release 0.2."""
    kept = apps.get_model("ledger", "Kept").objects.exclude(incarnation=None)
    incarnation_by_ids = {}
    for tx, incarnation in kept.values_list("tx", "incarnation").iterator():
        session, _, number = tx.partition("-")
        incarnation_by_ids[f'[["{session}",{number},{number}]]'] = incarnation
    claims = apps.get_model("ledger", "Claim").objects
    for pk, tx_ids in list(claims.values_list("pk", "tx_ids")):
        if tx_ids in incarnation_by_ids:
            claims.filter(pk=pk).update(incarnation=incarnation_by_ids[tx_ids])


class Migration(migrations.Migration):
    dependencies = (("ledger", "0004_kept_legs"), migrations.swappable_dependency(settings.AUTH_USER_MODEL))

    operations = (
        migrations.AddField(model_name="batch", name="incarnation", field=models.IntegerField(null=True)),
        migrations.AddField(model_name="claim", name="incarnation", field=models.IntegerField(null=True)),
        migrations.RunPython(give_keys_to_ids, give_keys_to_names),
        migrations.RunPython(date_single_answers, migrations.RunPython.noop),
    )
