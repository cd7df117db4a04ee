"""The incarnation after a restore is a UNIX time, which outgrows 32 bits in 2038."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0005_picture"),)

    operations = (
        migrations.AlterField("redistribution", "incarnation", models.BigIntegerField(null=True)),
        migrations.AlterField(
            "reset", "incarnation", models.BigIntegerField(primary_key=True, serialize=False)
        ),
    )
