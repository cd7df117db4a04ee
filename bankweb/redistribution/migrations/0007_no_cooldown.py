"""By default, an automatic plan may follow another at once. Stored settings stay."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0006_wide_incarnation"),)

    operations = (migrations.AlterField("trigger", "cooldown_s", models.FloatField(default=0.0)),)
