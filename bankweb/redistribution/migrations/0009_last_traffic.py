"""The map keeps a sample of the last real traffic, and a move says what it does to that."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0008_drains"),)

    operations = (
        migrations.AddField("redistribution", "last_traffic", models.JSONField(null=True)),
        migrations.CreateModel(
            "LastTraffic",
            fields=[
                ("incarnation", models.BigIntegerField(primary_key=True, serialize=False)),
                ("bank", models.TextField()),
                ("origin", models.CharField(max_length=8)),
                ("ended", models.DateTimeField()),
                ("transactions", models.BigIntegerField()),
                ("arrays", models.BinaryField()),
            ],
        ),
    )
