"""A redistribution knows the incarnation in which it started."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0003_reset"),)

    operations = (
        migrations.AddField(
            model_name="redistribution", name="incarnation", field=models.IntegerField(null=True)
        ),
    )
