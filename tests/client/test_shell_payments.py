"""The shell's ``load`` pays a plain list of transfers on the bank that ``send`` uses."""

import asyncio
import random
import subprocess
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus.cli.shell import payments
from consensus.cli.shell.backend import BackendError, Balance
from consensus.cli.shell.rest import to_csv
from consensus.client.results import STATUS_NAMES, BulkResult
from consensus.course.testset.parser import parse
from tests.client.test_shell import PROJECT, Session

CODES = {name: code for code, name in STATUS_NAMES.items()}


def result_of(*statuses, **fields):
    return BulkResult(bytes(CODES[status] for status in statuses), **fields)


async def no_money(account):
    return Balance(account, 0, 0, 0, 0.0)


def record_with(transfer_many):
    """A record that knows no file."""

    async def look_up(file, size):
        return ["not_run"] * size

    async def overlaps(columns, rows):
        return []

    record = SimpleNamespace(open=look_up, overlaps=overlaps, pay=lambda columns, *_: transfer_many(*columns))
    return lambda name: nullcontext(record)


async def pay(rows, transfer_many, statuses, read_balance):
    indexes = list(range(len(rows)))
    listed = payments.Payments(*map(list, zip(*rows, strict=True)), indexes, indexes, [], "", len(rows))
    await payments.pay(listed, lambda part: transfer_many(*part[:3]), statuses, read_balance)


def session_with(*answers):
    """Its bank gives these answers to the first bulks, or raises them. Later bulks commit.

    No balance covers a row, so that no rounds are joined.
    """
    session, answers = Session(), list(answers)

    async def transfer_many(*columns):
        session.backend.calls.append(list(zip(*columns, strict=True)))
        answer = answers.pop(0) if answers else result_of(*["committed"] * len(columns[0]))
        if isinstance(answer, BaseException):
            raise answer
        return answer

    session.backend.file_record = record_with(transfer_many)
    session.backend.balance = no_money
    return session


async def load(tmp_path, text, *answers, fails=False):
    """The shell's output, and its calls of the bank."""
    session = session_with(*answers)
    (tmp_path / "test.csv").write_text(text)
    return await session.type(f"load {tmp_path}/test.csv", fails=fails), session.backend.calls


@pytest.mark.parametrize(
    "text",
    [
        "from,to,amount\n1,2,5\n2,3,4\n",
        "1;2;5\n2;3;4\n",
        "(1,2,5)\n(2,3,4)\n",
        "id,transaction,from,to,amount,active\n1,a,1,2,5,yes\n2,a,2,3,4,yes\n",
        "12 2027\nTop-up: N26\nfrom,to,amount\n1,2,5\n2,3,4\n",
        "(1) Rent\nfrom,to,amount\n1,2,5\n2,3,4\n",
        "# March\nA B 5\nB C 4\n",
        "id,transaction,payer,payee,amount\n1,(a),1,2,5\n2,(a),2,3,4\n",
        "from,to,amount,status\n7,8,9,committed\n1,2,5,not_run\n7,8,9,unknown\n2,3,4,\n",
    ],
)
async def test_a_list_is_paid_and_nothing_is_reset(tmp_path, text):
    output, calls = await load(tmp_path, text)
    assert calls == [[(1, 2, 5)], [(2, 3, 4)]]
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
        ("Set Number,from,to,amount\n1,1,2,5\n", "test sets"),
        ('Test Case,Sender,Receiver,Amount,Active Nodes\n1,1,2,3,"[n1, n2]"\n', "test sets"),
        ("Live nodes: [n2, n3]\nfrom,to,amount\n1,2,5\n", "line 1"),
        ("(9,8,7)\nfrom,to,amount\n1,2,5\n", "not a command"),
        ("(A, C 5)\n(B, D, 3)\n", "line 1"),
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


async def test_sets_are_not_paid_although_they_have_the_columns_of_transfers(tmp_path):
    text = "Test Case,Transactions,Active Nodes,from,to,amount\n1,(1,2,3),[n1],1,2,3\n2,(4,5,6),[n1],4,5,6\n"
    output, calls = await load(tmp_path, text)
    assert "2 sets" in output and not calls


@pytest.mark.parametrize("body", ["(1,2,5)\n", "(1,2,5)\n(1)\n", "from,to,amount\n1,2,5\n"])
async def test_a_title_is_named_without_its_control_characters(tmp_path, body):
    output, _ = await load(tmp_path, f"Rent\x1b[2J\x9b\u202e [/b]\n{body}")
    assert "line 1 (Rent [2J [/b])" in output and output.replace("\n", "").isprintable()


@given(st.lists(st.permutations(range(1, 7)).map(lambda accounts: tuple(accounts[:2])), max_size=30))
def test_rounds_keep_the_order_of_each_account_however_a_bulk_orders_its_pairs(pairs):
    rounds = payments.rounds([sender for sender, _ in pairs], [receiver for _, receiver in pairs])
    for is_reversed in (False, True):
        paid = [row for rows in rounds for row in sorted(rows, key=pairs.__getitem__, reverse=is_reversed)]
        for account in range(1, 7):
            assert [row for row in paid if account in pairs[row]] == [
                row for row, pair in enumerate(pairs) if account in pair
            ]


async def test_rows_wait_only_for_rows_that_share_an_account(tmp_path):
    _, calls = await load(tmp_path, "(61,31,10)\n(31,1,20)\n(1,2,30)\n(7,8,1)\n(7,8,2)\n")
    assert calls == [[(61, 31, 10), (7, 8, 1), (7, 8, 2)], [(31, 1, 20)], [(1, 2, 30)]]


@pytest.mark.parametrize(("count", "bulks"), [(10_000, 2), (10_001, 1), (50_001, 3)])
async def test_a_longer_list_loses_its_order_and_the_shell_says_so(tmp_path, count, bulks):
    output, calls = await load(tmp_path, "3,1,1\n" + "1,2,1\n" * (count - 1))
    assert len(calls) == bulks and ("order is not kept" in output) == (count > 10_000)


class PaperBank:
    """Pays a bulk in the least welcome order that is allowed: its pairs of accounts from last to first."""

    def __init__(self, balances):
        self.balances, self.bulks, self.reads = dict(balances), 0, 0

    async def balance(self, account):
        self.reads += 1
        if account not in self.balances:
            raise BackendError("no such account")
        return Balance(account, self.balances[account], 0, 0, 0.0)

    def transfer(self, sender, receiver, amount):
        if not {sender, receiver} <= self.balances.keys():
            return "unknown_account"
        if self.balances[sender] < amount:
            return "insufficient_funds"
        self.balances[sender] -= amount
        self.balances[receiver] += amount
        return "committed"

    async def transfer_many(self, *columns):
        self.bulks += 1
        rows = list(zip(*columns, strict=True))
        pairs = [row[:2] for row in rows]
        order = sorted(range(len(rows)), key=lambda index: -pairs.index(pairs[index]))
        statuses = {index: self.transfer(*rows[index]) for index in order}
        return result_of(*(statuses[index] for index in range(len(rows))))

    async def pay(self, rows):
        statuses = ["not_run"] * len(rows)
        await pay(rows, self.transfer_many, statuses, self.balance)
        return statuses


async def test_joined_rounds_end_as_if_the_rows_were_paid_one_by_one():
    rng = random.Random(1)
    for _ in range(300):
        balances = {account: rng.choice([0, 5, 20, 99]) for account in range(1, 6)}
        rows = [(*rng.sample(range(1, 7), 2), rng.randint(1, 9)) for _ in range(rng.randint(1, 20))]
        bank, in_order = PaperBank(balances), PaperBank(balances)
        assert await bank.pay(rows) == [in_order.transfer(*row) for row in rows]


@pytest.mark.parametrize(("money", "bulks"), [(150, 1), (140, 11)])
async def test_a_payroll_is_one_bulk_as_far_as_the_balance_covers_it(tmp_path, money, bulks):
    bank, session = PaperBank(dict.fromkeys(range(2, 152), 0) | {1: money}), Session()
    session.backend.file_record, session.backend.balance = record_with(bank.transfer_many), bank.balance
    (tmp_path / "pay.csv").write_text("".join(f"1,{receiver},1\n" for receiver in range(2, 152)))
    assert f"{money} of 150 committed" in await session.type(f"load {tmp_path}/pay.csv")
    assert (bank.bulks, bank.reads) == (bulks, 1)


async def test_a_balance_is_read_anew_for_each_bulk():
    bank = PaperBank({1: 9, 2: 0, 3: 0, 4: 0, 5: 0})
    transfer_many = bank.transfer_many

    async def beside_another_payment(*columns):
        result = await transfer_many(*columns)
        bank.balances[1] = min(bank.balances[1], 1)
        return result

    bank.transfer_many = beside_another_payment
    statuses = await bank.pay([(1, 2, 1), (1, 3, 1), (3, 4, 1), (4, 1, 1), (1, 2, 1), (1, 5, 1)])
    assert statuses == ["committed"] * 6


@pytest.mark.parametrize(("stopped_in", "rest"), [("balance", "not_run"), ("transfer_many", "unknown")])
async def test_ctrl_c_leaves_true_statuses_of_joined_rows(stopped_in, rest):
    bank, statuses = PaperBank({1: 2, 2: 0, 3: 0, 4: 0}), ["not_run"] * 3
    calls = {"balance": bank.balance, "transfer_many": bank.transfer_many}

    async def until_first_bulk_is_paid(*arguments):
        if bank.bulks:
            raise asyncio.CancelledError
        return await getattr(bank, stopped_in)(*arguments)

    calls[stopped_in] = until_first_bulk_is_paid
    with pytest.raises(asyncio.CancelledError):
        await pay([(1, 2, 2), (2, 3, 1), (2, 4, 1)], calls["transfer_many"], statuses, calls["balance"])
    assert statuses == ["committed", rest, rest]


async def test_no_balances_are_read_where_a_second_bulk_is_cheaper():
    bank = PaperBank(dict.fromkeys(range(1, 1_000), 9))
    await bank.pay([(payer, payer + step, 1) for payer in range(1, 900, 3) for step in (1, 2)])
    assert (bank.bulks, bank.reads) == (2, 0)


async def test_a_doubtful_file_is_refused_until_options_answer(tmp_path):
    session, line = session_with(), f"load {tmp_path}/pay.csv"
    (tmp_path / "pay.csv").write_text("from,to,amount,State,ID\n1,2,5,void,1\n3,4,5,to do,2\n3,4,5,to do,2\n")
    for fact, option in (
        ("line 2: the column 'State'", "--where 'State=to do'"),
        ("line 4", "--allow-copies"),
    ):
        output = " ".join((await session.type(line, fails=True)).split())
        assert fact in output and option in output and not session.backend.calls
        line += f" {option}"
    await session.type(line)
    assert session.backend.calls == [[(3, 4, 5), (3, 4, 5)]]
    assert "usage: load" in await session.type(f"{line} --agian", fails=True)
    await session.type(f"load {tmp_path}/pay.csv --all-rows")
    assert len(session.backend.calls[1]) == 3


CHAIN = "(1,2,5)\n(2,3,4)\n(3,4,3)\n(4,5,2)\n"


@pytest.mark.parametrize(
    ("answer", "told"),
    [
        (result_of("unknown", detail="no leader"), ["1 unknown: line 2", "2 not_run: lines 3–4"]),
        (result_of("not_run", detail="no leader"), ["3 not_run: lines 2–4"]),
        (BackendError("no leader"), ["1 unknown: line 2", "2 not_run: lines 3–4"]),
    ],
)
async def test_nothing_is_sent_after_a_row_without_an_outcome(tmp_path, answer, told):
    output, calls = await load(tmp_path, CHAIN, result_of("committed"), answer, fails=True)
    assert len(calls) == 2 and output.splitlines()[1:-1] == ["1 of 4 committed", *told]
    assert "no leader" in output and "load the same file again" in output


async def test_an_abort_does_not_stop_the_rows_below(tmp_path):
    output, _ = await load(tmp_path, CHAIN, result_of("insufficient_funds"))
    assert "3 of 4 committed" in output


@pytest.mark.parametrize(
    ("so_far", "told"), [("not_run", "3 not_run: lines 2–4"), (None, "1 unknown: line 2")]
)
async def test_an_interrupted_load_says_how_far_it_came(tmp_path, so_far, told):
    interruption = asyncio.CancelledError()
    if so_far:
        interruption.result = result_of(so_far)
    session = session_with(result_of("committed"), interruption)
    (tmp_path / "test.csv").write_text(CHAIN)
    with pytest.raises(asyncio.CancelledError):
        await session.type(f"load {tmp_path}/test.csv")
    assert len(session.backend.calls) == 2 and f"1 of 4 committed\n{told}" in session.output.getvalue()


@pytest.mark.long
def test_a_real_bank_pays_two_lists_and_runs_a_third_as_a_set(tmp_path):
    files = {"a.csv": "from,to,amount\n1,2,5\n1,2,50\n", "b.txt": "(1,7,1)\n", "c.txt": "(1,7,2)\n(7)\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    lines = "send 1 3 1\nload a.csv\nload b.txt\nload a.csv\nbalance 1 ryw\nload c.txt\nnext\nbalance 7\n"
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
