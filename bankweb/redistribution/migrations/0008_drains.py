"""Clusters can be drained, and a redistribution says what it is for. Stored ones are the planner's plans."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0007_no_cooldown"),)

    operations = (
        migrations.AddField(
            "redistribution", "purpose", models.CharField(max_length=8, default="plan", db_default="plan")
        ),
        migrations.AddField("redistribution", "cluster", models.IntegerField(null=True)),
        migrations.CreateModel(
            "Drain",
            fields=[
                ("cluster", models.IntegerField(primary_key=True, serialize=False)),
                ("incarnation", models.BigIntegerField()),
                ("bank", models.TextField()),
            ],
        ),
    )
