"""Keys leave a hash when their answers expire, and the database gets an identity."""

from django.db import migrations, models


def _id():
    return "id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")


class Migration(migrations.Migration):
    dependencies = [
        ("ledger", "0012_references"),
    ]

    operations = [
        migrations.RemoveField("claim", "position"),
        migrations.CreateModel("SpentKey", [_id(), ("hash", models.BinaryField(unique=True))]),
        migrations.CreateModel(
            "Database",
            [
                _id(),
                ("random_id", models.CharField(max_length=32)),
                ("first_site", models.TextField(default="")),
            ],
        ),
    ]
