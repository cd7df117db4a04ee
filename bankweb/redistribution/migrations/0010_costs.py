"""A redistribution keeps what its moves have cost, the phases of each batch, and clips of a few."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0009_last_traffic"),)

    operations = (
        migrations.AddField("redistribution", "costs", models.JSONField(null=True)),
        migrations.AddField("redistribution", "timeline", models.BinaryField(null=True)),
        migrations.AddField("part", "frozen_s", models.FloatField(null=True)),
        migrations.AddField("part", "phases_ms", models.JSONField(null=True)),
        migrations.CreateModel(
            "Clip",
            fields=[
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("redistribution", models.ForeignKey("redistribution.Redistribution", models.CASCADE)),
                ("number", models.IntegerField()),
                ("role", models.CharField(max_length=16)),
                ("data", models.BinaryField()),
            ],
        ),
    )
