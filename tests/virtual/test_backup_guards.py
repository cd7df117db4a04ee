"""A backup replaces nothing that is worth more, and a restore refuses before it changes anything."""

import argparse
import gzip
import os
import zipfile
from functools import partial
from types import SimpleNamespace

import msgspec
import pytest

from consensus.backups import backup, backup_archive, chunks, restoring, site_books
from consensus.backups.backup_archive import BackupError
from consensus.cli import restore as restore_command
from tests.virtual.bank import Setup, on_virtual_bank
from tests.virtual.test_export_positions import restart
from tests.virtual.test_other_banks import form_anew, have_identity, operate

SETUP = Setup(clusters=2, nodes=1, accounts=20)


def site(*, is_down=False, has_lost_keys=False):
    async def ask(body=None, cursor="", **_):
        if is_down:
            raise site_books.SiteError("the site does not run")
        answers = {"lost": has_lost_keys, "head": chunks.Head(1, "", [], []), "end": chunks.End([])}
        return site_books._Answer(msgspec.json.encode(answers.get(cursor, chunks.SpentKeys([b"k"], 1))), "")

    return SimpleNamespace(exists=True, ask=ask)


async def pay(bank):
    async with bank.client(raises=True) as client:
        await client.transfer(1, 11, 5)


async def open_account(bank):
    async with bank.client(raises=True) as client:
        await client.open_accounts(1)


async def save(bank, name="backup", **options):
    await have_identity(bank)
    async with bank.admin() as admin:
        return await backup.save(admin, bank.folder / name, len, **options)


def incarnations(bank):
    return {node.incarnation for node in bank.nodes.values()}


@pytest.mark.parametrize("use", [pay, open_account])
@on_virtual_bank(SETUP)
async def test_another_banks_backup_replaces_a_bank_in_use_only_on_request(bank, use):
    await save(bank)
    await form_anew(bank)
    await use(bank)
    with pytest.raises(restoring.OtherBankError, match="--overwrite"):
        await operate(bank, restoring.restore)
    assert incarnations(bank) == {1}
    await operate(bank, partial(restoring.restore, overwrite=True))
    assert incarnations(bank) == {2}


@on_virtual_bank(SETUP)
async def test_a_new_bank_takes_another_banks_backups_again_and_again(bank):
    await save(bank, "older")
    await pay(bank)
    await save(bank, "newer")
    await form_anew(bank)
    for name in ("newer", "newer", "older", "own", "newer"):
        await operate(bank, restoring.restore, name)
        await pay(bank)
        await save(bank, "own")
    assert incarnations(bank) == {6}


@on_virtual_bank(SETUP)
async def test_a_fixture_needs_no_option_after_resets_until_another_bank_takes_its_place(bank):
    await save(bank, "other")
    await form_anew(bank)
    await save(bank, "fixture")
    await form_anew(bank)
    await operate(bank, restoring.restore, "fixture")
    for _ in range(2):
        async with bank.admin() as admin:
            await admin.reset()
        await pay(bank)
    await restart(bank, lambda *_: None)
    await operate(bank, restoring.restore, "fixture")
    await operate(bank, partial(restoring.restore, overwrite=True), "other")
    await pay(bank)
    with pytest.raises(restoring.OtherBankError):
        await operate(bank, restoring.restore, "fixture")


@pytest.mark.parametrize("trouble", ["is_down", "has_lost_keys"])
@on_virtual_bank(SETUP)
async def test_a_backup_that_lacks_keys_leaves_the_whole_one(bank, trouble):
    whole = await save(bank, "03.zip", site=site())
    before = whole.path.read_bytes()
    await pay(bank)
    saved = await save(bank, "03.zip", site=site(**{trouble: True}))
    assert saved.lack and not whole.lack and whole.path.read_bytes() == before
    assert saved.path.name == "03-without-keys.zip"
    await operate(bank, restoring.restore, saved.path.name)


@on_virtual_bank(SETUP)
async def test_a_backup_is_written_through_a_link_and_refuses_a_pipe(bank):
    (bank.folder / "disk").mkdir()
    (bank.folder / "link").symlink_to("disk/backup")
    await save(bank, "link")
    assert (bank.folder / "link").is_symlink() and zipfile.is_zipfile(bank.folder / "disk/backup")
    os.mkfifo(pipe := bank.folder / "disk/pipe")
    with pytest.raises(BackupError, match="not a regular file"):
        await save(bank, "disk/pipe")
    assert pipe.is_fifo()
    pipe.unlink()


async def check(path):
    restore_command.add_arguments(parser := argparse.ArgumentParser())
    return await restore_command._run(vars(parser.parse_args([str(path), "--check"])))


@on_virtual_bank(SETUP)
async def test_a_check_says_what_a_backup_holds(bank, capsys):
    await pay(bank)
    await open_account(bank)
    for options, history, keys in (({"site": site()}, "complete", "1"), ({"history": False}, "none", "none")):
        saved = await save(bank, **options)
        assert await check(saved.path) == 0
        facts = {line[:10].strip(): line[12:] for line in capsys.readouterr().out.splitlines()[1:]}
        assert facts == {
            "made at": saved.metadata.made_at,
            "bank": bank.nodes[1].label.bank,
            "clusters": "1 and 2",
            "accounts": "21",
            "total": "2,000",
            "history": history,
            "keys": keys,
        }


def changed(member, change):
    return lambda members: {
        name: change(data) if name.startswith(member) else data for name, data in members.items()
    }


SPOILINGS = {
    "says 2,001": changed("bank.json", lambda data: data.replace(b"2000", b"2001")),
    "bank.json has more than": changed("bank.json", lambda data: data + b" " * (1 << 20)),
    "is damaged": changed(site_books.CHUNKS_MEMBER, lambda data: data.replace(b"rows", b"r0ws")),
    "wrong checksum": changed("history/", lambda data: data[:-1] + bytes([data[-1] ^ 1])),
    "zipped again with its folder monday": lambda members: {f"monday/{n}": d for n, d in members.items()},
    "holds monday.zip": lambda members: {"monday.zip": b""},
    "gzip": None,
}


@pytest.mark.parametrize("cause", SPOILINGS)
@on_virtual_bank(SETUP)
async def test_a_check_and_a_restore_refuse_alike(bank, cause, capsys, monkeypatch):
    monkeypatch.setattr(backup_archive, "READ_BYTES_MAX", 1 << 20)
    await pay(bank)
    path = (await save(bank, site=site())).path
    with zipfile.ZipFile(path) as archive:
        members = {name: archive.read(name) for name in archive.namelist()}
    if spoil := SPOILINGS[cause]:
        with zipfile.ZipFile(path, "w") as archive:
            for name, data in spoil(members).items():
                archive.writestr(name, data)
    else:
        path.write_bytes(gzip.compress(path.read_bytes()))
    assert await check(path) == 1 and cause in capsys.readouterr().err
    with pytest.raises(BackupError, match=cause):
        await operate(bank, restoring.restore)
    assert incarnations(bank) == {1}
