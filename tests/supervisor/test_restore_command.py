"""The steps of the command ``restore`` around the nodes' own, with a site that only notes what it gets."""

import argparse
import contextlib
import zipfile
from types import SimpleNamespace

import msgspec
import pytest

from consensus.backups import chunks, restoring, site_books
from consensus.backups.restoring import UnconfirmedError
from consensus.cli import restore


@pytest.fixture
def run(tmp_path, monkeypatch):
    """The backup has one chunk, which brings the user ann back, and a damaged history."""

    async def ask(body=None, incarnation=0, cursor=""):
        if cursor == "lost":
            return site_books._Answer(b"true" if run.are_keys_lost else b"false", "")
        added = b'["ann"]' if not bodies else b"[]"
        bodies.append(body)
        return site_books._Answer(b'{"has_disputes": false, "added_people": %s}' % added, "")

    async def run(*flags):
        restore.add_arguments(parser := argparse.ArgumentParser())
        return await restore._run(vars(parser.parse_args([str(path), *flags])))

    run.are_keys_lost = False
    path, bodies = tmp_path / "backup.zip", []
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr(site_books.HEAD_MEMBER, msgspec.json.encode(chunks.Head(1, "", [], [])))
        archive.writestr(site_books.CHUNKS_MEMBER, msgspec.json.encode(chunks.Keys([])))
        archive.writestr(site_books.END_MEMBER, msgspec.json.encode(chunks.End([])))
        archive.writestr("history/1/1-9", "intact")
    path.write_bytes(path.read_bytes().replace(b"intact", b"broken"))
    admin = SimpleNamespace(exclusive=lambda title: contextlib.nullcontext(2))
    monkeypatch.setattr(restore.target_bank, "connected", lambda *_, **__: contextlib.nullcontext(admin))
    monkeypatch.setattr(restore.target_bank, "site", lambda options: SimpleNamespace(exists=True, ask=ask))
    return run


async def test_the_keys_can_be_added_although_the_history_is_damaged(run, capsys):
    assert await run("--only-keys") == 0
    assert ": ann\n" in capsys.readouterr().out


async def test_a_restore_that_fails_lists_the_users_whom_a_repeat_will_not_add(run, monkeypatch, capsys):
    async def fail(admin, path, report, books, **_):
        await restoring.restore_only_keys(admin, path, books)
        raise UnconfirmedError("the restore is not confirmed")

    monkeypatch.setattr(restore.restoring, "restore", fail)
    assert await run() == restore.EXIT_UNCONFIRMED
    assert ": ann\n" in capsys.readouterr().out


@pytest.mark.parametrize("are_keys_lost", [False, True])
@pytest.mark.parametrize("flags", [(), ("--only-keys",)])
async def test_a_restore_says_that_keys_are_still_missing(run, monkeypatch, capsys, flags, are_keys_lost):
    async def succeed(admin, path, report, books, **_):
        await restoring.restore_only_keys(admin, path, books)
        return SimpleNamespace(made_at="Monday", total=10)

    monkeypatch.setattr(restore.restoring, "restore", succeed)
    run.are_keys_lost = are_keys_lost
    assert await run(*flags) == (1 if flags and are_keys_lost else 0)
    said = capsys.readouterr().err
    assert ("keys are still missing" in said) == ("/lost-keys/" in said) == are_keys_lost
