"""The group of those who may only pay and open accounts (bankweb/identity/roles.py)."""

from django.db import migrations
from django.utils import timezone


def add(apps, schema_editor):
    """A group that an admin had given this name meant no role. Its members must not begin to pay by it."""
    groups = apps.get_model("auth", "Group").objects.using(schema_editor.connection.alias)
    groups.filter(name="teller").update(name=f"teller until {timezone.now():%F %T}")
    groups.create(name="teller")


class Migration(migrations.Migration):
    dependencies = [("identity", "0004_index_commands")]

    operations = [migrations.RunPython(add, migrations.RunPython.noop)]
