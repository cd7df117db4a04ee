"""The shell's ``load`` without a site, which keeps its record in the bank's data folder."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from consensus.cli.shell import folder_record
from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import local_backend
from consensus.client.loaded_files import Part, statuses_of
from tests.client.test_shell import Session
from tests.virtual.bank import SECRET, Setup, on_virtual_bank

SMALL = Setup(accounts=60, balance=10)
CHAIN = "1,31,10\n31,2,20\n2,32,30\n"
"""Each row needs the money of the one above, so each is a part of its own."""


async def type_in_new_shell(bank, folder, *lines, fails=False):
    session = Session()
    async with local_backend(bank.topology, SECRET, folder=folder) as backend:
        session.shell = Shell(backend, session.shell._console)
        return [await session.type(line, fails=fails) for line in lines][-1]


def load_of(folder, text=CHAIN):
    (folder / "pay.csv").write_text(text)
    return f"load {folder}/pay.csv"


@on_virtual_bank(SMALL)
async def test_a_paid_file_is_refused_until_again_or_a_reset(bank, tmp_path):
    load = load_of(tmp_path, "1,31,4\n")
    await type_in_new_shell(bank, tmp_path, load)
    assert "--again" in await type_in_new_shell(bank, tmp_path, load, fails=True)
    assert "1: 2 " in await type_in_new_shell(bank, tmp_path, f"{load} --again", "balance 1")
    assert "1: 6 " in await type_in_new_shell(bank, tmp_path, "flush", load, "balance 1")


@on_virtual_bank(SMALL)
async def test_rows_that_another_file_has_paid_are_refused_until_allowed_or_a_reset(bank, tmp_path):
    await type_in_new_shell(bank, tmp_path, load_of(tmp_path, "1,31,4\n2,32,99\n"))
    load = load_of(tmp_path, "2,32,9\n1,31,4\n")
    output = " ".join((await type_in_new_shell(bank, tmp_path, load, fails=True)).split())
    assert "of line 2 were paid" in output and "'pay.csv'" in output
    assert "1: 2 " in await type_in_new_shell(bank, tmp_path, f"{load} --allow-repeats", "balance 1")
    assert "1 insufficient" in await type_in_new_shell(bank, tmp_path, load_of(tmp_path, "2,32,99\n"))
    assert "1: 6 " in await type_in_new_shell(
        bank, tmp_path, "flush", load_of(tmp_path, "1,31,4\n"), "balance 1"
    )


@pytest.mark.parametrize("saves", range(1, 6))
@on_virtual_bank(SMALL)
async def test_a_load_that_ends_at_any_save_is_completed_by_the_next(bank, tmp_path, monkeypatch, saves):
    load, client_class = load_of(tmp_path), folder_record.BankClient
    transfer_many, left = client_class.transfer_many, [saves]

    async def until_killed(client, *columns, save):
        def counted(progress):
            if left[0] > 0:
                save(progress)
            left[0] -= 1
            if left[0] < 0:  # what the last progress names has been sent by now
                raise asyncio.CancelledError

        return await transfer_many(client, *columns, save=counted)

    with monkeypatch.context() as patch:
        patch.setattr(client_class, "transfer_many", until_killed)
        with pytest.raises(asyncio.CancelledError):
            await type_in_new_shell(bank, tmp_path, load)
    output = await type_in_new_shell(bank, tmp_path, load, fails=saves == 5)
    assert "insufficient_funds" not in output
    assert "32: 40 " in await type_in_new_shell(bank, tmp_path, "balance 32")


@pytest.mark.parametrize("saves", range(2))
@on_virtual_bank(SMALL)
async def test_the_next_load_pays_what_a_load_again_has_left_unpaid(bank, tmp_path, monkeypatch, saves):
    await type_in_new_shell(bank, tmp_path, load_of(tmp_path, "1,31,1\n"))
    load = load_of(tmp_path, "1,31,1\n31,2,2\n")
    await type_in_new_shell(bank, tmp_path, f"{load} --allow-repeats")
    transfer_many, left = folder_record.BankClient.transfer_many, [saves]

    async def until_full(client, *columns, save):
        def counted(progress):
            left[0] -= 1
            if left[0] < 0:
                raise sqlite3.OperationalError("database or disk is full")
            save(progress)

        return await transfer_many(client, *columns, save=counted)

    with monkeypatch.context() as patch:
        patch.setattr(folder_record.BankClient, "transfer_many", until_full)
        output = await type_in_new_shell(bank, tmp_path, f"{load} --again", fails=True)
    assert "without --again" in " ".join(output.split())
    await type_in_new_shell(bank, tmp_path, load)
    await type_in_new_shell(bank, tmp_path, load, fails=True)
    assert "1: 7 " in await type_in_new_shell(bank, tmp_path, "balance 1")
    assert "2: 14 " in await type_in_new_shell(bank, tmp_path, "balance 2")


@on_virtual_bank(SMALL)
async def test_a_load_again_whose_rows_abort_is_completed_by_the_next_load(bank, tmp_path):
    load = load_of(tmp_path, "1,31,6\n")
    assert "insufficient" in await type_in_new_shell(bank, tmp_path, load, f"{load} --again")
    assert "31: 22 " in await type_in_new_shell(bank, tmp_path, "send 2 1 5", load, "balance 31")


@pytest.mark.parametrize("is_heard_of", [True, False])
@on_virtual_bank(SMALL)
async def test_a_reset_between_two_parts_ends_the_load(bank, tmp_path, monkeypatch, is_heard_of):
    load, transfer_many, parts = load_of(tmp_path), folder_record.BankClient.transfer_many, []

    async def reset():
        await type_in_new_shell(bank, tmp_path, "flush")

    async def interrupted(client, *columns, save):
        async def reset_after(progress):
            save(progress)
            if len(parts) == 2 and not is_heard_of:
                parts.append(await reset())

        parts.append(columns)
        result = await transfer_many(client, *columns, save=reset_after)
        if len(parts) == 1 and is_heard_of:
            await reset()
            await client.wait_for_incarnation(2)
        return result

    with monkeypatch.context() as patch:
        patch.setattr(folder_record.BankClient, "transfer_many", interrupted)
        output = " ".join((await type_in_new_shell(bank, tmp_path, load, fails=True)).split())
    assert "reset or restored" in output and "1 of 3 committed" not in output
    assert "32: 40 " in await type_in_new_shell(bank, tmp_path, load, "balance 32")


@on_virtual_bank(SMALL)
async def test_the_record_has_a_bound_a_format_and_one_user(bank, tmp_path, monkeypatch):
    monkeypatch.setattr(folder_record, "FILES_MAX", 2)
    for receiver in (2, 3, 4):
        await type_in_new_shell(bank, tmp_path, load := load_of(tmp_path, f"1,{receiver},1\n"))
    with folder_record.locked(tmp_path) as database:
        assert database.execute("SELECT count(DISTINCT file) FROM part").fetchone() == (2,)
        assert "another load" in await type_in_new_shell(bank, tmp_path, load, fails=True)
    with closing(sqlite3.connect(tmp_path / folder_record.FILE_NAME)) as database:
        database.execute("PRAGMA user_version = 2")
    assert "newer" in " ".join((await type_in_new_shell(bank, tmp_path, load, fails=True)).split())


@pytest.mark.parametrize(
    ("again", "first_row"), [("undone", "committed"), ("committed", "not_run"), ("not_run", "not_run")]
)
def test_earlier_payments_count_only_if_a_restore_has_undone_a_load_again(again, first_row):
    first = Part([0, 1], statuses=["committed", "insufficient_funds"])
    renewal = [Part([], [0, 1, 2]), Part([2], statuses=[again])]
    rest = Part([1], statuses=["committed"])
    assert statuses_of(3, [first, *renewal, rest])[:2] == [first_row, "committed"]
