from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("benchmarks", "0001_first")]

    operations = [
        migrations.AddField(model_name="benchmark", name="aborts", field=models.JSONField(null=True)),
        migrations.AddField(model_name="benchmark", name="marks", field=models.JSONField(null=True)),
    ]
