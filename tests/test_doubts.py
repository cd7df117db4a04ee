"""The gate asks where rows differ in a way that it does not understand, and nowhere else."""

import re
import shlex
from contextlib import nullcontext

import pytest
from openpyxl.styles import Font

from consensus.cli.shell import loading, payments
from consensus.files import paid_sheet
from consensus.files.payable import Choice, decide
from consensus.files.transfer_table import TableError, read
from tests.site.loop_watch import count_lines
from tests.test_payable import ticking
from tests.test_transfer_table import HEADER, changed
from tests.test_workbooks import workbook

ALL = Choice(all_rows=True)


def text_with(title, cells):
    rows = (f"1;{receiver};5;{cell}\n" for receiver, cell in enumerate(cells.split("|"), 2))
    return f"from;to;amount;{title}\n{''.join(rows)}"


def table_of(data):
    return read(data.encode() if isinstance(data, str) else data, 20_000, is_whole=False)


def question_on(data):
    return next(iter(decide(table_of(data), Choice()).doubts), None)


def pairs(text):
    return [line.strip().split(" = ") for line in text.strip().splitlines()]


@pytest.mark.parametrize(
    ("title", "cells"),
    pairs("""
        approved = t|f
        Approved = yes|Ask Ann
        Approved (Y/N) = Y|N
        Approved for payment = yes|later
        Approval status = Approved|Pending
        approved_at = 2027-01-04 10:00:00+00|NULL
        Status = Open|OnHold
        Status = Open|Parked
        Status = Queued|Parked
        Status = open|open?
        Status = Approved|Pending
        Status = open|No, cancelled
        Status = open|to be cancelled
        Status = open|not cleared
        Status = open|N/A
        Dispute = |open
        Hold = |*
        Status = 1|2
        Status = |invalid
        Zahlungsstatus = offen|zurückgestellt
        State = Queued|Parked
        Paid (Y/N) = N|Y
        Paid Status = No|Yes
        Amount paid = 0|5
        Pagado = No|Sí
        HOLD FLAG = |X
        Hold reason = |wrong IBAN
        Cancelled by = |Ann
        Include = TRUE|FALSE
        Freigabe = J|N
        Stage = pending|odd|failed
        Unnamed: 3 = |later
        CurrencyIsoCode = USD|MXN
        Currency of payment = 840|484
        Code = USD|MXN
        Currency = USD|MXN at 17.2
        Asset = ETH|MATIC
        datepaid = |2027-01-04
        managerapproval = |Ann
        paymentstate = queued|parked
        txresult = queued|parked
        estadopago = abierto|en espera
        Notes = |CANCELLED - do not pay
        Comment = fine|ask Ann first
        Unit = BRL|MXN
        Unit = €|$
        Checked by = Ann|Bob
        Complaint = |open
        iserror = |open
        Reversal ID = |77
        Status name = queued|parked
        Due date = |withdrawn
        Invoice = |later
        Stato = aperto|annullato
        Country;State = DE;queued|DE;cancelled
        Email address;Payment state = a;queued|a;parked
    """),
)
def test_rows_that_differ_are_asked_about(title, cells):
    table = table_of(text_with(title, cells))
    assert decide(table, Choice()).doubts[0].line == 3
    whole = decide(table, ALL)
    assert len(whole.rows) == len(table.rows) and title.split(";")[-1] in " ".join(whole.remarks)


@pytest.mark.parametrize(
    ("title", "value"),
    pairs("""
        approved = f
        Approved = No - wrong amount
        Approved by manager = Pending review
        Paid (Y/N) = Y
        Paid = $5.00
        Paid on = 4 Jan 2027
        on_hold = true
        Status = ONHOLD
        Status = PendingApproval
        Status = Payment failed
        Status = expired
        Status = Do not release
        Status = nicht genehmigt
        Statut = ANNULE
        Statut = PAYE
        Paid on = 2027-01-04 10:00 CET
        Paid on = Monday, 4 January
        Paid = yes, by card
        Paid = cash
        Do not pay = *
        alreadypaid = x
        bezahltam = 04.01.2027
        receiptstatus = 0
        Void = true
        Status = Remitted
        Notes = cancelled
        Approved = NULL
    """),
)
def test_rows_that_plainly_agree_on_a_stop_are_asked_about(title, value):
    question = question_on(text_with(title, f"{value}|{value}"))
    assert (question.line, [offer.is_harmless for offer in question.offers]) == (2, [False])


@pytest.mark.parametrize(
    "value",
    re.split(
        r",\s+",
        """CANC, dup, dupe, remove, ignore, exclude, omit, omitted, withhold, charge back, approval required,
        approval needed, not to send, no transfer, cannot process, can't release, eliminado, doppelt,
        gelöscht, doublon, supprimé, supprimée""",
    ),
)
def test_a_status_that_plainly_stops_every_row_is_asked_about(value):
    assert question_on(text_with("Status", f"{value}|{value}"))


@pytest.mark.parametrize(
    ("title", "cells"),
    pairs("""
        paid = f|f
        cancelled_at = NULL|NULL
        Paid = $ -|0.00|not yet
        Paid hours = 160|160
        Statut = pas payé|pas encore payé|A PAYER
        Status = Open|Awaiting payment|Approved for payment
        Approved on = 2027-01-04|01/05/2027 3:04 PM|Jan 4, 2027
        Needs approval = no|no
        Account holder = Ann|Bob
        Department = Sales|Returned
        Urgent = no|no
        Memo = yes|no
        Status = to be transferred|to be transferred
        Status = not yet transferred|not yet transferred
        Approval required = yes|yes
        ispaid = 0|0
        iserror = f|NULL
        Branch = Skipton|Skipton
        Remarks = checked|checked
        Approved by = Ann|Ann
        Notes = open|unpaid
        Unit = LKR
        Memo = rent
        City;State = Austin;TX|Albany;NY
        Employee ID;Name;Department;Due date;Memo = E1;Ann;Sales;2027-01-31;wages|E2;Bob;IT;2027-02-01;bonus
    """),
)
def test_harmless_columns_are_paid(title, cells):
    assert question_on(text_with(title, cells)) is None


@pytest.mark.parametrize(
    "data",
    [
        "from,to,amount,\n1,2,5,\n1,3,7,wait\n",
        "from,to,,amount\n1,2,,5\n1,3,wait,7\n",
        workbook([HEADER, [1, 2, 5], [1, 3, 7, None, None, "wait"]]),
    ],
    ids=["last", "between", "far beside"],
)
def test_a_column_without_a_title_counts(data):
    question = question_on(data)
    assert (question.line, "'wait'" in question.cause) == (3, True)
    assert decide(table_of(data), ticking(question, 0)).rows == [0]


@pytest.mark.parametrize("numbers", ["01", "73"])
def test_row_numbers_need_no_title(numbers):
    assert question_on(",from,to,amount\n{},1,2,5\n{},1,3,7\n".format(*numbers)) is None


@pytest.mark.parametrize("encoding", ["mac-roman", "cp850"])
@pytest.mark.parametrize("cells", ["ouvert|payé", "payé|payé", "annulé|annulé"])
def test_a_garbled_status_still_stops(encoding, cells):
    assert question_on(text_with("Statut", cells).encode(encoding))


def restyled(**styles):
    def change(sheet):
        for cell, style in styles.items():
            setattr(sheet[cell], "font" if isinstance(style, Font) else "number_format", style)

    return changed([[*HEADER, "Invoice"], [1, 2, 5, "A1"], [1, 3, 7, "A2"], [1, 3, 7, "A2"]], change)


@pytest.mark.parametrize("cell", ["C3", "D3"])
def test_a_struck_out_row_can_be_left_out_and_is_no_original(cell):
    table = table_of(restyled(**{cell: Font(strike=True)}))
    (question,) = decide(table, Choice()).doubts
    assert (question.line, "strikes out" in question.cause) == (3, True)
    chosen = decide(table, ticking(question, 0))
    assert (chosen.rows, chosen.doubts) == ([0, 2], [])


@pytest.mark.parametrize(
    "data",
    [
        restyled(C2="0 [$€-407]", C3='0 "zł"', C4="0 [$€-40C]"),
        "from;to;amount\n1;2;5 €\n1;3;7.50 MXN\n1;3;€7\n",
    ],
    ids=["formats", "texts"],
)
def test_one_currency_of_the_amounts_can_be_chosen(data):
    question = question_on(data)
    assert question.line == 3
    chosen = decide(table_of(data), ticking(question, 0))
    assert (chosen.rows, chosen.doubts) == ([0, 2], [])


@pytest.mark.parametrize(
    "title",
    [
        *("Bill No", "Rechnungsnummer", "Invoice Num", "PO #", "Beleg-Nr.", "N° facture"),
        *("orderid", "payrollid", "invoicecode", "Ref1"),
    ],
)
def test_a_copy_is_asked_about_under_any_title_for_a_number(title):
    table = table_of(f"from;to;amount;{title}\n1;2;5;A17\n1;2;5;A17\n")
    (question,) = decide(table, Choice()).doubts
    assert (question.line, "copy of line 2" in question.cause) == (3, True)
    assert [decide(table, ticking(question, *each)).rows for each in ([0], [1], [0, 1])] == [[0], [1], [0, 1]]


@pytest.mark.parametrize("title", ["Paid (yes/no)", "Valid", "Invoice date"])
def test_equal_rows_without_a_reference_are_two_payments(title):
    assert question_on(f"from;to;amount;{title}\n1;2;5;0\n1;2;5;0\n") is None


def test_all_rows_overrides_every_doubt_and_names_each_but_pays_nothing_twice():
    rows = "1;2;5;void;EUR;7;not_run\n" * 2 + "1;3;5;open;USD;8;not_run\n1;4;5;open;EUR;9;committed\n"
    decision = decide(table_of(f"from;to;amount;State;Ccy;ID;status\n{rows}"), ALL)
    assert (decision.rows, decision.doubts) == ([0, 1, 2], [])
    assert all(fact in " ".join(decision.remarks) for fact in ("'void'", "'USD'", "exact copy"))


def test_the_offers_divide_all_rows_however_many_values_there_are():
    table = table_of(text_with("Status", "|".join(["open"] * 3 + [f"step {n}" for n in range(50)] + ["new"])))
    (doubt,) = decide(table, Choice()).doubts
    chosen = [decide(table, ticking(doubt, number)).rows for number in range(len(doubt.offers))]
    assert len(chosen) < 50 and [*map(len, chosen)] == [offer.size for offer in doubt.offers]
    assert sorted(row for rows in chosen for row in rows) == list(range(54))


def test_the_offers_of_a_wide_table_fit_into_a_form():
    table = table_of(text_with(";".join(["Name"] * 30), "|".join(";".join([str(n)] * 30) for n in range(45))))
    assert sum(len(column.offers) for column in decide(table, Choice()).columns) < 990


def test_the_advice_of_load_works_and_names_what_it_leaves_out(tmp_path):
    file = tmp_path / "pay.csv"
    file.write_text(text_with("Status", "open|open|to do|paid|" + "|".join(f"step {n}" for n in range(9))))
    with pytest.raises(ValueError, match=r"10 of 13.*left out: 'paid'.* 2 more.*--all-rows") as refusal:
        payments.read(file)
    options = payments.parse_options(
        ["f", *shlex.split(re.search("--where .*?(?= to pay)", str(refusal.value))[0])]
    )
    assert payments.read(file, Choice(tuple(options.where))).lines == [2, 3, 4]


@pytest.mark.parametrize("amount", ["", "12.50", "tbd", "0", "-5", "9" * 19])
def test_only_a_chosen_row_refuses_the_file_by_its_amount(tmp_path, amount):
    file = tmp_path / "pay.csv"
    file.write_text(f"from;to;amount;Status\n1;2;{amount};void\n1;3;7;open\n")
    assert payments.read(file, Choice(("Status=open",))).amounts == [7]
    with pytest.raises(TableError, match="line 2: amount"):
        payments.read(file, ALL)


def test_a_row_of_totals_is_found_below_an_amount_that_cannot_be_read():
    with pytest.raises(TableError, match=r"line 5: .*totals"):
        table_of("from,to,amount,Status\n1,2,,void\n3,4,5,\n5,6,7,\n9,12,12,Total\n")


@pytest.mark.parametrize(
    "text",
    [
        'from\tto\tamount\tmemo\n1\t2\t5\t"\n1\t4\t9\t"\n',
        'memo,from,to,amount\n"rent,1,2,5\npipe of 2",1,4,9\n',
        'from,memo,to,amount\n1,"a,2,5\n1,b,3,6\n1,c",4,9\n',
    ],
)
def test_two_loose_quotes_do_not_swallow_rows(text):
    with pytest.raises(TableError, match="line 2: two quotes"):
        table_of(text)


@pytest.mark.parametrize("title", ["Notes", "Remarks", "Unit"])
def test_the_only_row_is_asked_about(title):
    assert question_on(text_with(title, "checked")).line == 2


def test_a_choice_by_one_column_does_not_settle_another():
    table = table_of(text_with("Status;Notes", "open;wait|open;wait|paid;"))
    assert [doubt.title for doubt in decide(table, Choice(("Status=open",))).doubts] == ["Notes"]


def test_a_refusal_names_every_column_in_doubt(tmp_path):
    (file := tmp_path / "pay.csv").write_text(text_with("Notes;Unit", "a;BRL|b;MXN"))
    with pytest.raises(ValueError, match=r"'Notes'.*'Unit'.*--all-rows"):
        payments.read(file)


@pytest.mark.parametrize(
    ("answers", "lines"), [(["1", "all"], [2, 3]), (["1, 2", "2"], [3]), ([""], None), (["7"], None)]
)
async def test_at_a_terminal_load_asks_about_each_column(tmp_path, answers, lines):
    async def ask(text, question):
        return left.pop(0)

    left = answers.copy()
    (file := tmp_path / "pay.csv").write_text(text_with("Notes;Unit", ";BRL|;MXN|wait;BRL"))
    with nullcontext() if lines else pytest.raises(ValueError, match="nothing was paid"):
        assert (await loading.read(file, Choice(), ask)).lines == lines
    assert not left


@pytest.mark.parametrize(
    ("rows", "line"),
    [
        ("11,21,120 12,22,75 13,23,310 36,66,505", 4),
        ("5,6,7 11,21,120 12,22,75 13,23,310 36,66,505", 5),
        ("11,21,120 12,22,75 23,43,195", None),
        ("11,21,120 12,22,75 13,23,310 36,67,505", None),
    ],
)
def test_a_last_row_that_sums_three_rows_is_asked_about(rows, line):
    doubt = question_on(rows.replace(" ", "\n"))
    assert (doubt and doubt.line) == line


@pytest.mark.parametrize("accounts", [";2", "1;", "-;-"])
def test_only_a_chosen_row_refuses_the_file_by_an_empty_account(tmp_path, accounts):
    (file := tmp_path / "pay.csv").write_text(f"from;to;amount;Status\n{accounts};5;void\n1;3;7;open\n")
    assert payments.read(file, Choice(("Status=open",))).amounts == [7]
    with pytest.raises(TableError, match=r"line 2: (sender|receiver)"):
        payments.read(file, ALL)


def test_the_preview_shows_the_column_in_doubt_beside_the_amounts():
    table = table_of(text_with("Memo;Status", "a;open|b;parked"))
    decision = decide(table, Choice())
    sheet = paid_sheet.of_table(table, decision)
    sheet.columns = decision.columns
    assert sheet.shown_places() == [0, 1, 2, 4, 3]


def test_a_memo_may_have_several_lines():
    assert table_of('from,to,amount,memo\n1,2,5,"Ann Lee\n12, High Street, 3, Leeds"\n').amounts == [5]


def test_choosing_rows_does_not_cost_rows_times_values():
    def cost(count):
        table = table_of(text_with("Invoice", "|".join(f"R{n}" for n in range(count))))
        return count_lines(lambda: decide(table, Choice(tuple(f"Invoice=R{n}" for n in range(0, count, 5)))))

    assert cost(500) < 12 * cost(50)
