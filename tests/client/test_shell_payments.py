"""The shell's ``load`` pays a plain list of transfers on the bank that ``send`` uses."""

import asyncio
import subprocess
import sys

import pytest

from consensus.cli.shell.rest import to_csv
from consensus.client.results import STATUS_NAMES, BulkResult
from consensus.course.testset.parser import parse
from tests.client.test_shell import PROJECT, Session

CODES = {name: code for code, name in STATUS_NAMES.items()}


def result_of(*statuses, **fields):
    return BulkResult(bytes(CODES[status] for status in statuses), **fields)


async def load(tmp_path, text, result=None, *, fails=False):
    """The shell's output, and its calls of the bank."""
    session = Session()

    async def transfer_many(*columns):
        session.backend.calls.append(list(zip(*columns, strict=True)))
        return result or result_of(*["committed"] * len(columns[0]))

    session.backend.transfer_many = transfer_many
    (tmp_path / "test.csv").write_text(text)
    return await session.type(f"load {tmp_path}/test.csv", fails=fails), session.backend.calls


@pytest.mark.parametrize(
    "text",
    [
        "from,to,amount\n1,2,5\n2,3,4\n",
        "1;2;5\n2;3;4\n",
        "(1,2,5)\n(2,3,4)\n",
        "id,transaction,payer,payee,amount\n1,(a),1,2,5\n2,(b),2,3,4\n",
        "from,to,amount,status\n7,8,9,committed\n1,2,5,not_run\n7,8,9,unknown\n2,3,4,\n",
    ],
)
async def test_a_list_is_paid_and_nothing_is_reset(tmp_path, text):
    output, calls = await load(tmp_path, text)
    assert calls == [[(1, 2, 5), (2, 3, 4)]]
    assert "2 of 2 committed" in output
    assert ("Left out: 2" in output) == ("status" in text)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("from,to,amount\n1,2,5\n3,3,4\n", "line 3: receiver"),
        ("(1,2,5)\n\n(2,3,0)\n", "line 3: amount"),
        (
            "from,to,amount,memo\n1,2,5,rent\n2,3,4,food\n3,5,9,Total\n",
            "line 4, column 1: is a row of totals",
        ),
        ("from,to,amount,status\n1,2,5,committed\n", "nothing is left to pay"),
        ("Set Number,from,to,amount\n1,1,2,5\n", "lacks the column"),
    ],
)
async def test_a_faulty_list_is_refused_as_a_whole(tmp_path, text, cause):
    output, calls = await load(tmp_path, text, fails=True)
    assert cause in output and not calls


async def test_a_list_with_other_commands_is_loaded_as_a_set(tmp_path):
    text = "(1,2,5)\nF(n3)\n(2)\n"
    output, calls = await load(tmp_path, text)
    assert "next runs the first" in output and not calls
    [sent_to_a_site] = parse(to_csv(parse(text.encode())[0]).encode())
    assert sent_to_a_site.all_live and [each.text for each in sent_to_a_site.commands] == text.split()


async def test_a_file_of_sets_is_not_paid_whatever_its_title(tmp_path):
    output, calls = await load(tmp_path, "From,To\nSet Number,Transactions,Live Nodes\n1,(1,2,5),[n1]\n")
    assert "next runs the first" in output and not calls


async def test_the_lines_that_were_not_paid_are_named(tmp_path):
    result = result_of("committed", "insufficient_funds", "unknown", *["not_run"] * 3, detail="no leader")
    output, _ = await load(tmp_path, "from,to,amount\n" + "1,2,5\n" * 6, result, fails=True)
    assert output.splitlines()[1:5] == [
        "1 of 6 committed",
        "1 insufficient_funds: line 3",
        "1 unknown: line 4",
        "3 not_run: lines 5–7",
    ]
    assert "no leader" in output


async def test_an_interrupted_load_says_how_far_it_came(tmp_path):
    session, interruption = Session(), asyncio.CancelledError()
    interruption.result = result_of("committed", "not_run")

    async def transfer_many(*_):
        raise interruption

    session.backend.transfer_many = transfer_many
    (tmp_path / "test.csv").write_text("(1,2,5)\n(2,3,4)\n")
    with pytest.raises(asyncio.CancelledError):
        await session.type(f"load {tmp_path}/test.csv")
    assert "1 not_run: line 2" in session.output.getvalue()


@pytest.mark.long
def test_a_real_bank_pays_two_lists_and_runs_a_third_as_a_set(tmp_path):
    files = {"a.csv": "from,to,amount\n1,2,5\n1,2,50\n", "b.txt": "(1,7,1)\n", "c.txt": "(1,7,2)\n(7)\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    lines = "send 1 3 1\nload a.csv\nload b.txt\nbalance 1 ryw\nload c.txt\nnext\nbalance 7\n"
    command = [
        sys.executable,
        PROJECT / "manage.py",
        "bankshell",
        "--clusters=2",
        "--nodes=1",
        "--accounts=10",
    ]
    done = subprocess.run(command, input=lines, cwd=tmp_path, text=True, capture_output=True, check=True)
    assert "1 insufficient_funds: line 3" in done.stdout
    assert "\n1: 3 (" in done.stdout and "\n7: 12 (" in done.stdout
