import zlib

import msgspec
from django.db import migrations, models


def name_the_files(apps, _):
    bulks = apps.get_model("ledger", "Bulk").objects
    files = bulks.filter(bulktransfers__file__isnull=False)
    files.exclude(owner="\nloads").update(file_hash=models.F("body_hash"))
    for bulk_id, file in files.filter(owner="\nloads").values_list("id", "bulktransfers__file"):
        part = msgspec.msgpack.decode(zlib.decompress(file))["part"]
        bulks.filter(id=bulk_id).update(file_hash=part["file"])


class Migration(migrations.Migration):
    dependencies = (("ledger", "0019_former_owners"),)

    operations = (
        migrations.AddField("bulk", "file_hash", models.CharField(default="", max_length=64)),
        migrations.AddField("bulk", "left_out", models.JSONField(default=dict)),
        migrations.AddIndex("bulk", models.Index(fields=["file_hash", "updated"], name="bulk_of_file")),
        migrations.AddIndex(
            "bulk", models.Index(fields=["updated"], condition=models.Q(is_draft=True), name="bulk_drafts")
        ),
        migrations.AddIndex(
            "bulk", models.Index(fields=["created"], condition=models.Q(name__gt=""), name="bulk_named")
        ),
        migrations.RunPython(name_the_files, migrations.RunPython.noop),
    )
