"""An index by which the last reset is found without reading the whole action log."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("identity", "0003_personal_tokens"),
    ]

    operations = [
        migrations.AlterField("action", "command", models.CharField(max_length=64, db_index=True)),
    ]
