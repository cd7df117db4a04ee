"""Which rows of a table may be paid: the decision that the page, REST and ``load`` share."""

import pytest

from consensus.files.payable import Choice, decide
from consensus.files.transfer_table import TableError, read


def table_with(title, cells):
    rows = "".join(f"1,2,5,{cell}\n" for cell in cells.split("|"))
    return read(f"from,to,amount,{title}\n{rows}".encode(), 100)


def ticking(column, *numbers):
    return Choice(filters=(column.filter(numbers),))


def decision(title, cells, *where):
    return decide(table_with(title, cells), Choice(where))


@pytest.mark.parametrize(
    ("title", "cells", "line"),
    [
        ("Status", "open|paid", 3),
        ("Payment status", "PAYMENT_FAILED|new", 2),
        ("State", "CA|Cancelled by customer", 3),
        ("Outcome", "pending|Reverted", 3),
        ("Status", "approved|Awaiting approval", 3),
        ("Status", "not paid|not approved", 3),
        ("Status", "Completed|Completed", 2),
        ("Zustand", "offen|storniert", 3),
        ("Stage", "pending|failed", 3),
        *(
            ("Status", f"open|{mark}", 3)
            for mark in (
                *(
                    "Do not pay",
                    "Don't pay",
                    "DON’T PAY",
                    "Not to be paid",
                    "must not be paid",
                    "nicht zahlen",
                ),
                *("Duplicate", "Deleted", "Skip", "Disputed", "Withdrawn"),
            )
        ),
        ("Paid on", "|2027-01-04", 3),
        ("Date Paid", "2027-01-04|", 2),
        ("cancelled_at", "|2027-01-04 10:00", 3),
        ("Do not pay", "|x", 3),
        ("Approved", "yes|no", 3),
        ("Approved?", "✓||✓", 3),
        ("is_approved", "TRUE|FALSE", 3),
        ("Paid", "no||x", 4),
        ("isError", "0|1", 3),
        ("Ccy", "EUR||eur|BRL", 5),
        ("unit", "€|$", 3),
        ("Invoice", "R1|R2|||R1", 6),
        ("Status", "|Invalid|", 3),
        ("Status", "|Undone|", 3),
        ("Status", "approved||approved", 3),
        ("Curr. Status", "|parked|", 3),
        ("Curr. Status", "parked|parked", 2),
        ("Currency mismatch", "|x|", 3),
        ("Due", "5.00|0.00", 3),
        ("Issued", "0|1", 3),
        ("Needs CFO approval", "yes", 2),
        ("Finance approval", "pending|pending", 2),
    ],
)
def test_a_doubt_names_its_column_and_line_and_each_offer_settles_it(title, cells, line):
    (doubt,) = decision(title, cells).doubts
    assert doubt.line == line and f"column {title!r}" in doubt.cause
    for number, offer in enumerate(doubt.offers):
        chosen = decide(table_with(title, cells), ticking(doubt, number))
        assert (chosen.doubts, len(chosen.rows)) == ([], offer.size)


@pytest.mark.parametrize(
    ("title", "cells"),
    [
        ("State", "NY|CA|OK|PA"),
        ("Status", "pending|unpaid|Not paid|to be paid|not yet sent|"),
        ("status", "insufficient_funds|unknown_account|invalid|not_run|undone"),
        ("Approved", "yes|Y|TRUE|1|2027-01-04"),
        ("Approved", "|"),
        ("Paid", "no|FALSE|0|0.00|-|"),
        ("Currency", "EUR|eur|"),
        ("memo", "cancelled|paid"),
        ("memo", "committed|unknown"),
        ("Name", "Paid|Unknown"),
        ("Date", "2027-01-04|2027-01-04"),
        ("Paid on", "|"),
        ("Due", "2027-01-04|4 Feb 2027|"),
        ("Finance approval", "approved|Approved"),
        ("Status", "pay|to pay|ready to send|open pay|payable"),
        ("Reference", "R1|R2||"),
    ],
)
def test_an_ordinary_column_raises_no_question(title, cells):
    result = decision(title, cells)
    assert (result.doubts, len(result.rows)) == ([], len(cells.split("|")))


def test_the_safe_offers_keep_every_row_that_is_still_to_pay():
    table = table_with("Status", "new|paid||NEW|Do not pay|due")
    (doubt,) = decide(table, Choice()).doubts
    safe = [number for number, offer in enumerate(doubt.offers) if offer.is_harmless]
    assert decide(table, ticking(doubt, *safe)).rows == [0, 2, 3, 5]


@pytest.mark.parametrize("title", ["Missing receipt", "To be approved", "Waiting on approval"])
def test_yes_is_not_suggested_under_a_title_that_may_mean_the_opposite(title):
    (doubt,) = decision(title, "yes|no").doubts
    assert not any(offer.is_harmless for offer in doubt.offers)


def test_a_remark_says_which_rows_are_chosen():
    remarks = decision("Status,Ccy", "new,EUR|,EUR|paid,EUR", "Status=new", "Status=", "Ccy=EUR").remarks
    assert remarks == ["Left out: 1. A row is paid only if 'Status' is 'new' or empty, and 'Ccy' is 'EUR'."]


def test_an_offer_finds_the_second_of_two_columns_with_one_title():
    cells = "new,paid|new,due"
    assert "'5=due'" in str(decision("State,State", cells).refusal("{}", "", ""))
    assert decision("State,State", cells, "5=due").rows == [1]


@pytest.mark.parametrize("title", ["status", "Transfer Status", "first try"])
def test_no_choice_pays_a_committed_row(title):
    cells = "committed|not_run|unknown"
    assert decision(title, cells, f"{title}=committed", f"{title}=not_run").rows == [1]
    with pytest.raises(TableError, match="nothing is left"):
        decision(title, cells, f"{title}=committed")


@pytest.mark.parametrize(
    ("where", "cause"),
    [
        (["Status"], "must be COLUMN=VALUE"),
        (["Stat=new"], "no such column"),
        (["Status=new", "Status=deu"], "no row of the file has 'deu'"),
        (["Status=new", "Ccy=USD"], "no row has all"),
    ],
)
def test_a_choice_that_is_probably_mistyped_is_refused(where, cause):
    with pytest.raises(TableError, match=cause):
        decision("Status,Ccy", "new,EUR|due,USD", *where)


@pytest.mark.parametrize(("value", "is_warned"), [("cancelled", True), ("open", False)])
def test_choosing_only_the_doubtful_rows_keeps_the_warning(value, is_warned):
    chosen = decision("Status", "open|cancelled|cancelled", f"Status={value}")
    assert not chosen.doubts
    assert any("despite line 3" in remark for remark in chosen.remarks) == is_warned


@pytest.mark.parametrize(
    ("title", "cells", "is_remarked"),
    [
        ("Net pay", "4|5", True),
        ("GrossSalary", '"$1,200.50"|', True),
        ("Nettobetrag", "4 EUR|3 EUR", True),
        ("Net pay", "5|5", False),
        ("Payment date", "20270108|20270109", False),
        ("Payment id", "17|18", False),
        ("Pay", "yes|yes", False),
        ("Floor", "4|3", False),
    ],
)
def test_another_column_of_amounts_is_named(title, cells, is_remarked):
    assert any(f"not {title!r}" in remark for remark in decision(title, cells).remarks) == is_remarked
