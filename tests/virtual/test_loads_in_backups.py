"""A backup holds the record of the files that a shell without a site has paid."""

import shutil

import pytest

from consensus.cli.shell import folder_record, folder_record_copy
from consensus.cli.shell.backend import BackendError
from consensus.client.admin_client import AdminClient
from consensus.supervisor import backup, backup_archive
from tests.virtual.bank import SECRET, on_virtual_bank
from tests.virtual.test_loads import SMALL, load_of, type_in_new_shell


async def save(bank, folder):
    async with AdminClient(bank.topology, SECRET) as admin:
        await backup.save(
            admin,
            folder / "backup",
            len,
            add_members=lambda draft: folder_record_copy.save(folder, draft, len),
        )


async def add_record(source, target):
    with backup_archive.opened(source / "backup") as archive:
        await folder_record_copy.restore(target, archive, len, wait_s=0)


def parts_in(folder):
    with folder_record.locked(folder) as database:
        return database.execute("SELECT * FROM part").fetchall()


@pytest.mark.parametrize("record", ["lost", "older", "present"])
@on_virtual_bank(SMALL)
async def test_a_file_is_as_paid_after_a_restore_as_at_the_backup(bank, tmp_path, record):
    load, target = load_of(tmp_path, "1,31,2\n"), tmp_path / "target"
    target.mkdir()
    await type_in_new_shell(bank, tmp_path, load)
    if record == "older":
        shutil.copy(tmp_path / folder_record.FILE_NAME, target)
    await type_in_new_shell(bank, tmp_path, f"{load} --again")
    await save(bank, tmp_path)
    parts = parts_in(tmp_path)
    if record == "present":
        shutil.copy(tmp_path / folder_record.FILE_NAME, target)
    for _ in range(2):
        await add_record(tmp_path, target)
        assert parts_in(target) == parts
    later = load_of(target, "2,32,1\n")
    await type_in_new_shell(bank, target, later)
    async with AdminClient(bank.topology, SECRET) as admin:
        await backup.restore(admin, tmp_path / "backup", len)
    assert "--again" in await type_in_new_shell(bank, target, load, fails=True)
    assert "2: 9 " in await type_in_new_shell(bank, target, later, "balance 2")


@on_virtual_bank(SMALL)
async def test_a_backup_waits_for_a_running_load_but_not_for_ever(bank, tmp_path, monkeypatch):
    monkeypatch.setattr(folder_record_copy, "PATIENCE_S", 0.01)
    with folder_record.locked(tmp_path), pytest.raises(BackendError, match="another load"):
        await save(bank, tmp_path)
