"""The shell's ``load`` without a site, which keeps its record in memory."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import local_backend
from consensus.client.bank import BankClient
from tests.client.test_shell import Session
from tests.virtual.bank import SECRET, Setup, on_virtual_bank

SMALL = Setup(accounts=60, balance=10)
CHAIN = "1,31,10\n31,2,20\n2,32,30\n"
"""Each row needs the money of the one above, so each is a part of its own."""


@asynccontextmanager
async def shell_on(bank):
    """Yields a function that types lines, and returns the output of the last."""

    async def type_in(*lines, fails=False):
        return [await session.type(line, fails=fails) for line in lines][-1]

    session = Session()
    async with local_backend(bank.topology, SECRET) as backend:
        session.shell = Shell(backend, session.shell._console)
        yield type_in


def load_of(folder, text=CHAIN):
    (folder / "pay.csv").write_text(text)
    return f"load {folder}/pay.csv"


@on_virtual_bank(SMALL)
async def test_a_paid_file_is_refused_until_again_or_a_reset(bank, tmp_path):
    async with shell_on(bank) as type_in:
        load = load_of(tmp_path, "1,31,4\n")
        await type_in(load)
        assert "--again" in await type_in(load, fails=True)
        assert "1: 2 " in await type_in(f"{load} --again", "balance 1")
        assert "1: 6 " in await type_in("flush", load, "balance 1")


@on_virtual_bank(SMALL)
async def test_rows_that_another_file_has_paid_are_refused_until_allowed_or_a_reset(bank, tmp_path):
    async with shell_on(bank) as type_in:
        await type_in(load_of(tmp_path, "1,31,4\n2,32,99\n"))
        load = load_of(tmp_path, "2,32,9\n1,31,4\n")
        output = " ".join((await type_in(load, fails=True)).split())
        assert "of line 2 were paid" in output and "'pay.csv'" in output
        assert "1: 2 " in await type_in(f"{load} --allow-repeats", "balance 1")
        assert "1 insufficient" in await type_in(load_of(tmp_path, "2,32,99\n"))
        assert "1: 6 " in await type_in("flush", load_of(tmp_path, "1,31,4\n"), "balance 1")


@pytest.mark.parametrize("saves", range(1, 6))
@on_virtual_bank(SMALL)
async def test_a_load_that_ends_at_any_save_is_completed_by_the_next(bank, tmp_path, monkeypatch, saves):
    async with shell_on(bank) as type_in:
        load, client_class = load_of(tmp_path), BankClient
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
                await type_in(load)
        output = await type_in(load, fails=saves == 5)
        assert "insufficient_funds" not in output
        assert "32: 40 " in await type_in("balance 32")


@on_virtual_bank(SMALL)
async def test_a_load_again_whose_rows_abort_is_completed_by_the_next_load(bank, tmp_path):
    async with shell_on(bank) as type_in:
        load = load_of(tmp_path, "1,31,6\n")
        assert "insufficient" in await type_in(load, f"{load} --again")
        assert "31: 22 " in await type_in("send 2 1 5", load, "balance 31")


@pytest.mark.parametrize("is_heard_of", [True, False])
@on_virtual_bank(SMALL)
async def test_a_reset_between_two_parts_ends_the_load(bank, tmp_path, monkeypatch, is_heard_of):
    async with shell_on(bank) as type_in:
        load, transfer_many, parts = load_of(tmp_path), BankClient.transfer_many, []

        async def reset():
            async with shell_on(bank) as type_elsewhere:
                await type_elsewhere("flush")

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
            patch.setattr(BankClient, "transfer_many", interrupted)
            output = " ".join((await type_in(load, fails=True)).split())
        assert "reset" in output and "1 of 3 committed" not in output
        assert "32: 40 " in await type_in(load, "balance 32")
