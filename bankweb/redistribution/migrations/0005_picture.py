"""A redistribution keeps its picture, and says how its plan was made."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("redistribution", "0004_incarnation"),)

    operations = (
        migrations.AddField("redistribution", "picture", models.BinaryField(null=True)),
        migrations.AddField("redistribution", "method", models.CharField(max_length=32, default="")),
        migrations.AddField("redistribution", "cause", models.CharField(max_length=16, default="")),
        migrations.AddField("redistribution", "own_traffic", models.BooleanField(default=False)),
        migrations.AddField("redistribution", "ours", models.JSONField(null=True)),
    )
