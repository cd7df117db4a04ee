"""Tables of transfers to pay, as offices save them."""

import asyncio
import gzip
import io
import random

import openpyxl
import pytest
from openpyxl.formatting.rule import Rule
from openpyxl.styles import Font, PatternFill
from openpyxl.styles.colors import Color
from openpyxl.styles.differential import DifferentialStyle
from openpyxl.styles.numbers import NumberFormat

from consensus.files import apart, workbooks
from consensus.files.headers import COMMON_NAMES, GUESSED_NAMES
from consensus.files.payable import Choice, decide
from consensus.files.transfer_table import TableError, read
from tests.site.loop_watch import count_lines
from tests.sweeps import sweep
from tests.test_workbooks import edited, workbook

HEADER = ["from", "to", "amount"]
ROWS = [[5, 60, 1400], [5, 4100, 9]]


def transfers(data):
    table = read(data.encode() if isinstance(data, str) else data, 100)
    return [list(row) for row in zip(table.senders, table.receivers, table.amounts, strict=True)]


def changed(rows, change):
    book = openpyxl.load_workbook(io.BytesIO(workbook(rows)))
    change(book.worksheets[0])
    file = io.BytesIO()
    book.save(file)
    return file.getvalue()


@pytest.mark.parametrize(
    "data",
    [
        "5,60,1400\n5,4100,9",
        ",5,60,1400,\n,5,4100,9,\n",
        "Payer,Payee,Amount (EUR)\n5,60,1400\n5,4100,9\n",
        "Payer,Payee,Amount (LKR)\n5,60,1400\n5,4100,9 LKR\n",
        "Sum,To Account,From Account No.\n1400,60,5\n9,4100,5\n",
        "source,from,to,value,amount\n1,5,60,2,1400\n1,5,4100,2,9\n",
        "Wages,,\nTotal,2,1409\n,,\nfrom,to,amount\n5,60,1400\n,,\n5,4100,9\n",
        "from,to,amount,,\n5,60,1400,,\n5,4100,9,,late\n",
        'from,to,amount\n5,60,"1,400.00"\n5,4100,9\n',
        'from,to,amount\n5,60,"$1,400"\n5,"4,100",$9.00\n',
        "from;to;amount\n5;60;1.400 €\n5;4100;9,00 €\n".encode("cp1252"),
        "from;to;amount\n5;60;CHF 1'400.00\n5;4100;9.0000\n",
        "from\tto\tamount\r\n5\t60\t1\u202f400\r\n5\t4100\t9.000000000000002\r\n".encode("utf-16"),
        gzip.compress(b"sep=;\n5;60;1400\n5;4100;9\n", mtime=0),
        workbook([["Wages"], [], [None, *HEADER, "note"], *([None, *row] for row in ROWS)]),
        changed(ROWS, lambda sheet: setattr(sheet["XFD1"], "number_format", "0.00")),
        changed(ROWS, lambda sheet: setattr(sheet["A1048576"], "number_format", "0.00")),
        edited(workbook(ROWS), b"<v>1400</v>", b"<v>1400.0000000000002</v>"),
    ],
    ids=lambda data: "workbook" if data[:2] == b"PK" else None,
)
def test_forms_of_the_same_transfers(data):
    assert transfers(data) == ROWS


@pytest.mark.parametrize(
    "amount",
    [
        "12.50", "1,200", "1.200", "0.500", "1.2E+03", "0x10", "12 MIO", "12€50", "2²", "(12)", "12-",
        "1,20,0", "1 20", "12%", "", "#REF!", "9" * 5000,
    ],
    ids=lambda amount: amount[:10],
)  # fmt: skip
def test_amount_that_is_not_plainly_whole_is_refused(amount):
    with pytest.raises(TableError, match="line 3: amount") as refusal:
        transfers(f"from;to;amount\n1;2;3\n1;2;{amount}\n")
    assert refusal.value.line == 3


@pytest.mark.parametrize(
    ("text", "line", "fact"),
    [
        ("1;2;3.00\n1;2;3,00\n1;2;1,200\n", 3, "1200"),
        ("1;2;3.00\n1;2;1.000\n", 2, "1000"),
        ("1;2;$3\n1;2;€3\n", 2, "in €"),
        ("1;2;$3 EUR\n", 1, "whole"),
        ("1;$2;3\n", 1, "receiver"),
        ("from,to,amount\n1,2,1,200.00\n", 2, "4 cells"),
        ("from,to,amount,\n1,2,1,200\n", 2, "4 cells"),
        ("from,to,amount,note\n1,2,1,200,\n", 2, "5 cells"),
        ("from,to,amount,year\n1,300,2026\n", 2, "3 cells"),
        ("1,2,3,4\n", 1, "header"),
        (",1,2,3\n4,5,6,7\n", 2, "header"),
        ("from,to,amount\n1,2,3\nTotal,,3\n", 3, "total"),
        ("from,to,amount\n1,2,3\nfrom,to,amount\n1,2,3\n", 3, "sender"),
        ("1,2,3\nfrom,to,amount\n1,2,3\n", 2, "sender"),
        ("1,2,x\nfrom,to,amount\n1,2,3\n", 2, "sender"),
        ("Wages\nZahler,Empfänger,Betrag\n1,2,3\n", 2, "Zahler"),
        ("account,counterparty,amount\n1,2,3\n", 1, "sender"),
        ("payer,debtor,payee,amount\n1,2,3,4\n", 1, "debtor"),
        ("from,to,amount (thousands)\n1,2,3\n", 1, "thousands"),
        ('from,to,amount\n1,2,"3\n1,2,3\n', 2, "quote"),
        ("from,to,amount\n", None, "none"),
        ("", None, "none"),
        ("1,2,3\n" * 101, None, "more"),
        ("```csv\nfrom,to,amount\n1,2,3\n```\n", 1, "Markdown"),
        ("Here it is:\n```\n1,2,3\n```\n", 2, "Markdown"),
        ("from,to,amount (MIO)\n1,2,3\n", 1, "MIO"),
        ("%PDF-1.7", None, "PDF"),
    ],
)
def test_refusal_names_the_line(text, line, fact):
    with pytest.raises(TableError, match=fact) as refusal:
        transfers(text)
    assert refusal.value.line == line


@pytest.mark.parametrize("above", ["", "Rent", "sender,receiver,amount"])
def test_commands_in_brackets_are_refused_as_such(above):
    with pytest.raises(TableError, match="line 2: is a command in brackets"):
        transfers(f"{above}\n(1,2,5)\n(2,3,4)\n".encode())


def test_table_keeps_the_lines_and_cells_of_its_file():
    table = read(b'Wages\n\nNote;To;From;Amount;Status\n"a\nb";2;1;3,00;committed\n\nc;5;4;6; \n', 2)
    assert (table.lines, table.places, table.separator) == ([4, 7], (2, 1, 3), ";")
    assert table.header == ["Note", "To", "From", "Amount", "Status"]
    assert table.rows[0] == ["a\nb", "2", "1", "3,00", "committed"]
    assert ["line 1" in remark for remark in table.remarks] == [True]
    decide(table, Choice())


def test_hidden_rows_are_kept_and_named():
    rows = [[*HEADER, "note"], [1, 2, 3, "two\nlines"], *ROWS]
    table = read(changed(rows, lambda sheet: setattr(sheet.row_dimensions[3], "hidden", True)), 3)
    assert (table.lines, table.amounts, table.rows[2]) == ([2, 3, 4], [3, 1400, 9], ["5", "4100", "9", ""])
    doubt = decide(table, Choice()).doubts[-1]
    assert (doubt.line, "hides row 3" in doubt.cause) == (3, True)
    assert decide(table, Choice(filters=(doubt.filter([0]),))).rows == [0, 2]


def test_sheets_that_are_not_read_are_named():
    (remark,) = read(workbook(ROWS, ROWS, [], hidden=[0]), 2).remarks
    assert ("'s0'" in remark, "'s2'" in remark) == (True, False)


def test_workbook_over_the_limit_is_not_read_to_its_end(monkeypatch):
    monkeypatch.setattr(workbooks, "CELLS_MAX", 3 * 200)
    with pytest.raises(TableError, match="1 to 10 transfers"):
        read(workbook(ROWS * 200), 10)


def styled(cell="C3", rows=(HEADER, *ROWS), **style):
    return changed(rows, lambda sheet: [setattr(sheet[cell], *each) for each in style.items()])


def resized(kind, key, rows=(HEADER, *ROWS), **sizes):
    return changed(rows, lambda sheet: [setattr(getattr(sheet, kind)[key], *each) for each in sizes.items()])


def with_xml(before="", after=""):
    data = edited(workbook([HEADER, *ROWS]), b"<sheetData>", f"{before}<sheetData>".encode())
    return edited(data, b"</sheetData>", f"</sheetData>{after}".encode())


@pytest.mark.parametrize(
    "code",
    [
        "[h]:mm", "[ss]", "0%", "#,##0,", '0.0,,"M"', "0.00E+00", ";;;", '"paid"', '"7"', '0"00"', r"0\.00",
        "-0", "(0)", '[>5]"five";0', "[<5]0;0,",
    ],
)  # fmt: skip
@pytest.mark.parametrize("cell", ["B3", "C3"])
def test_format_that_shows_another_number_is_refused(code, cell):
    with pytest.raises(TableError, match=f"{cell} holds") as refusal:
        transfers(styled(cell, number_format=code))
    assert refusal.value.line == 3


@pytest.mark.parametrize(
    "code",
    [
        "0", "@", "000000", "#,##0.00", "#,##0.00 [$€-407];[Red]-#,##0.00", r'"ACC-"00\-00', "#,##0.-",
        '_("$"* #,##0.00_);_("$"* \\(#,##0.00\\);_("$"* "-"??_);_(@_)', r"_-* #,##0\ _€_-", "(000) 000-0000",
        r"[>=100000]##\,##\,##0;##,##0", '[>=1000]0,"K";0', '0 "days"', 'General" kr"', "0;;;",
    ],
)  # fmt: skip
def test_format_that_shows_the_number_is_read(code):
    table = read(styled(number_format=code), 2)
    assert (table.amounts, table.remarks) == ([1400, 9], [])


def test_text_has_its_own_part_of_a_format():
    assert transfers(styled("C1", [[1, 2, "3"]], number_format="0%")) == [[1, 2, 3]]
    with pytest.raises(TableError, match="C1 holds"):
        transfers(styled("C1", [[1, 2, "3"]], number_format="0;;;"))


def test_formats_in_two_currencies_are_refused():
    def change(sheet):
        sheet["C1"].number_format, sheet["C2"].number_format = "[$€-407]0", '"$"0'

    with pytest.raises(TableError, match=r"line 2: amount: .*\$.*€"):
        transfers(changed(ROWS, change))


BLANKING = Rule("expression", formula=["TRUE"], dxf=DifferentialStyle(numFmt=NumberFormat(200, ";;;")))
UNSEEN = {
    "no height": (lambda: resized("row_dimensions", 2, height=0), "row 2"),
    "a hair's height": (lambda: resized("row_dimensions", 3, height=0.75), "row 3"),
    "header": (lambda: resized("row_dimensions", 1, hidden=True), "row 1"),
    "column": (lambda: resized("column_dimensions", "A", hidden=True), "column A"),
    "no width": (lambda: with_xml('<cols><col min="2" max="9" width="0"/></cols>'), "column B, column C"),
    "white": (lambda: styled(font=Font(color=Color(theme=0))), "cell C3"),
    "like its fill": (
        lambda: styled(font=Font(color="FF336699"), fill=PatternFill("solid", "336699")),
        "cell C3",
    ),
    "tiny": (lambda: styled(font=Font(sz=1)), "cell C3"),
    "merged": (lambda: with_xml(after='<mergeCells><mergeCell ref="C2:C3"/></mergeCells>'), "cell C3"),
    "conditional": (
        lambda: changed(ROWS, lambda sheet: sheet.conditional_formatting.add("C2", BLANKING)),
        "cell C2",
    ),
}


@pytest.mark.parametrize(("make", "fact"), UNSEEN.values(), ids=UNSEEN)
def test_what_cannot_be_seen_is_named(make, fact):
    table = read(make(), 2)
    assert table.amounts == [1400, 9] and fact in decide(table, Choice()).doubts[0].cause
    assert [fact in remark for remark in decide(table, Choice(all_rows=True)).remarks] == [True]


def test_styles_that_hide_nothing_paid_raise_no_doubt():
    for data in (
        resized("column_dimensions", "D", [[*HEADER, "value"], *ROWS], hidden=True),
        styled(font=Font(color="FFFFFF"), fill=PatternFill("solid", "000080")),
        styled("C1", font=Font(color="FFFFFF")),
        with_xml(after='<mergeCells><mergeCell ref="C3:E3"/></mergeCells>'),
    ):
        assert decide(read(data, 2), Choice())[2:4] == ([], [])


def test_hidden_column_does_not_win_over_a_visible_one():
    with pytest.raises(TableError, match=r"line 1: .*'to'.*'Payee'"):
        transfers(resized("column_dimensions", "B", [[*HEADER, "Payee"], [1, 2, 3, 4]], hidden=True))


def test_row_that_is_stored_twice_is_refused():
    with pytest.raises(TableError, match="row 1 after row 1"):
        transfers(edited(workbook(ROWS), b'<row r="2"', b'<row r="1"'))


@pytest.mark.parametrize(
    ("blank", "line"),
    [
        (b"<row/>" * 5_000, 5_003),
        (b'<row r="9" hidden="1"/>' + b"<row ht='1'><c/><c s='0'></c></row>\n" * 5_000, 5_010),
        (b"".join(b'<row r="%d"><c r="A%d" s="0"/></row>' % (n, n) for n in range(7, 5_000)), 5_000),
    ],
    ids=["bare", "mixed", "numbered"],
)
@pytest.mark.parametrize("margin", [b"<c/>" * 30, b'<c/><c r="J1"/>' + b'<c s="0"></c>' * 20])
def test_empty_rows_and_cells_cost_nothing_but_keep_their_places(blank, line, margin):
    def row(*values):
        return b"<row>%s%s%s</row>" % (
            margin,
            b"".join(b"<c><v>%d</v></c>" % v for v in values),
            b"<c/>" * 999,
        )

    def sheet(rows):
        return edited(workbook([]), b"<sheetData>", b"<sheetData>" + rows)

    plain, padded = (sheet(row(1, 2, 3) * 2 + each + row(4, 5, 6)) for each in (b"", blank))
    table = read(padded, 100)
    assert (table.lines, table.places, table.amounts) == ([1, 2, line], (30, 31, 32), [3, 3, 6])
    assert count_lines(lambda: read(padded, 100)) < count_lines(lambda: read(plain, 100)) + 4_000


async def test_a_thread_leaves_a_large_workbook_to_another_process(monkeypatch):
    data = edited(workbook(ROWS), b"</sheetData>", b" " * apart.SMALL_BYTES + b"</sheetData>")
    monkeypatch.setattr(workbooks, "open_table", None)
    assert await asyncio.to_thread(transfers, data) == ROWS
    assert await asyncio.to_thread(workbooks.as_csv, io.BytesIO(data)) == "5,60,1400\n5,4100,9\n"
    with pytest.raises(TableError, match=r"^line 2: [^:]*amount") as refusal:
        await asyncio.to_thread(transfers, edited(data, b"<v>9</v>", b"<v>9.5</v>"))
    assert (refusal.value.line, refusal.value.place, refusal.value.is_of_transfers) == (2, 2, True)


def test_empty_cells_count_for_the_limit(monkeypatch):
    monkeypatch.setattr(workbooks, "CELLS_MAX", 100)
    with pytest.raises(TableError, match="100 cells"):
        transfers(edited(workbook(ROWS), b"</sheetData>", b"<row><c/></row>" * 60 + b"</sheetData>"))


def with_notes(first, second, last, numbers="23,63,5"):
    return f"note,from,to,amount\n{first},11,31,2\n{second},12,32,3\n{last},{numbers}\n"


DATES, NAMES = ("2027-01-03", "2027-01-04"), ("Ann", "Bob")


@pytest.mark.parametrize(
    ("data", "line"),
    [
        *((with_notes(*DATES, last), 4) for last in ("Total", "Nodes", "", "-", "92780", "".join(DATES))),
        *((with_notes(*NAMES, last), 4) for last in ("TOTAL:", "Summe März", "Итого", "合計", "", "AnnBob")),
        (with_notes("drinks for all", "rent", "Total"), 4),
        (with_notes("Total Energies", "Total Energies", "Total"), 4),
        (with_notes("Som Lee", "Bob", "Total of May"), 4),
        (with_notes("", "", "Jimlar"), 4),
        (with_notes("INV-1", "INV-2", "Jimlar"), 4),
        (with_notes(*NAMES, "Grand total", "11,2,5"), 4),
        (with_notes(*DATES, "Total", "17,18,5"), 4),
        (with_notes(*NAMES, "Subtotal") + "Cy,13,33,1\n", 4),
        ("date,from,to,amount\n2027-01-03,11,31,2\nTotal,11,31,2\n", 3),
        ("name,from,to,amount\nTotal,23,63,5\nAnn,11,31,2\nBob,12,32,3\n", 2),
        (workbook([HEADER, [11, 31, 2], [12, 32, 3], [], [23, 63, 5, "Total"]]), 5),
    ],
    ids=lambda data: "workbook" if isinstance(data, bytes) else None,
)
def test_row_of_totals_is_refused(data, line):
    with pytest.raises(TableError, match="totals") as refusal:
        transfers(data)
    assert refusal.value.line == line


@pytest.mark.parametrize(
    "text",
    [
        with_notes(*DATES, "2027-01-05"),
        with_notes(*NAMES, "Cy"),
        with_notes("rent", "food", "flat 3"),
        with_notes("rent", "", ""),
        with_notes("total of May", "total of June", "total of July"),
        with_notes("rent", "food", "total", "23,63,6"),
        with_notes("rent", "food", "total", "13,33,5"),
        with_notes("rent", "food", "total loss of a bike", "11,31,5"),
        with_notes(*DATES, "", "13,33,5"),
        "from,to,amount\n11,31,2\n12,32,3\n23,63,5\n",
        "from,to,amount,memo\n1,2,5,rent\n1,2,5,\n1,2,10,gift\n",
        "from,to,amount,memo\n1,2,5,\n1,2,5,again\n1,2,10,\n",
    ],
)
def test_row_that_only_resembles_a_total_is_paid(text):
    assert len(transfers(text)) == 3


@pytest.mark.parametrize(
    "rows",
    [
        "3,7,50,4700\n3,7,50,",
        "3,7,123457,4700\n3,7,123457,n/a",
        "1,2,5,\n1,9,1,4701\n1,8,4,4702",
        "1,2,100,4700\n3,4,200,4701\n4,6,300,",
    ],
)
def test_an_empty_cell_and_sums_that_chance_gives_are_no_total(rows):
    assert len(transfers(f"from,to,amount,invoice\n{rows}\n")) == rows.count("\n") + 1


def test_a_row_without_a_label_is_a_total_if_it_sums_many_small_numbers():
    rows = "1,2,5,4700\n3,4,1,4701\n2,1,2,4702\n4,3,2,4703\n10,10,10,"
    with pytest.raises(TableError, match=r"line 6: .*totals"):
        transfers(f"from,to,amount,invoice\n{rows}\n")


def ordinary_file(rng):
    optional = {
        "invoice": lambda: rng.choice([str(rng.randrange(4700, 4800))] * 5 + ["n/a"]),
        "date": lambda: f"2027-01-{rng.randint(1, 28):02}",
        "memo": lambda: rng.choice(["rent", "food", "flat 3", "Ann", "a gift", "drinks for all"]),
        "reference": lambda: f"INV-{rng.randrange(99)}",
    }
    names = rng.sample(list(optional), rng.randint(1, 4))
    amount_max, step, empty_share = rng.choice([3, 5, 10, 50]), rng.choice([1, 1, 50]), rng.random() / 2
    rows = [["from", "to", "amount", *names]]
    for _ in range(rng.randint(2, 20)):
        others = ["" if rng.random() < empty_share else optional[name]() for name in names]
        rows.append([*rng.sample(range(1, 11), 2), step * rng.randint(1, amount_max), *others])
    return "".join(",".join(map(str, row)) + "\n" for row in rows)


@pytest.mark.long
@pytest.mark.parametrize("count", sweep([1_000, 10_000], [1_000]))
def test_at_most_one_of_ten_thousand_ordinary_files_is_refused(count):
    rng, refused = random.Random(1), []
    for text in (ordinary_file(rng) for _ in range(count)):
        try:
            transfers(text)
        except TableError:
            refused.append(text)
    assert len(refused) <= count // 10_000


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("<html><table><tr><td>1</td><td>2</td><td>3</td></tr></table>", "web page"),
        ('<?xml version="1.0"?>\n<Workbook/>', "XML"),
        ('[\n {"from": 1, "to": 2, "amount": 3}]', "JSON"),
    ],
)
def test_another_format_is_refused_as_what_it_is(text, name):
    with pytest.raises(TableError, match=f"^is .*{name}"):
        transfers(text)


@pytest.mark.parametrize(
    "legend",
    [
        "receiver sender amount (EUR)", "time,from,to", "from,to,time", "FromNodeId\tToNodeId\tTimestamp",
        "from to zip", "from to id", "id date amount", "price from to", "time from to amount",
        "March (to from amount)", "column 1: receiver", "Empfänger, Absender, Betrag", "<to> <from> <amount>",
        "each line gives the receiver, the sender and the amount", "from to amount (thousands)",
        "sender receiver created_at", "credit, debit, amount", "beneficiary,originator,amount", "to x sender",
        "to from fee", "from to fee amount", "from, to, txhash", "from to when", "from to txid",
        "from account to account created", "from to t", "from to fee_id", "from;to;Buchungstag",
        "from, to, date of the booking", "from to date booked", "from,to,blocknumber", "from,to,Zeitpunkt",
        "from,to,posted (UTC)", "from to created at", "from to sent on",
    ],
)  # fmt: skip
@pytest.mark.parametrize("row", ["1,2,5", "1 2 5"])
def test_comment_that_names_other_columns_refuses_bare_rows(legend, row):
    with pytest.raises(TableError, match="other columns") as refusal:
        transfers(f"# March\n# {legend}\n{row}\n")
    assert refusal.value.line == 2


@pytest.mark.parametrize("between", [" ", " -> ", "; "])
def test_a_comment_knows_every_heading_that_a_header_may_have(between):
    senders = [*{*COMMON_NAMES["from"]} - GUESSED_NAMES, "senderid", "FROMACCOUNT", "paid_by", "dbtr"]
    receivers = [*{*COMMON_NAMES["to"]} - GUESSED_NAMES, "receiverid", "TOACCOUNT", "paid_to", "cdtr"]
    amounts = {*COMMON_NAMES["amount"]} - GUESSED_NAMES
    for headings in (
        *((sender, receiver, "amount") for sender in senders for receiver in receivers),
        *(("from", "to", amount) for amount in (*amounts, "amounteur", "instdamt")),
    ):
        assert transfers(f"# {between.join(headings)}\n1,2,5\n") == [[1, 2, 5]], headings
        for order in ((1, 0, 2), (2, 0, 1)):
            with pytest.raises(TableError, match="other columns"):
                transfers(f"# {between.join(headings[place] for place in order)}\n1,2,5\n")


@pytest.mark.parametrize(
    "comment",
    [
        "from, to, points", "from to credits", "from to dues", "from to fee", "from, to, transfer",
        "sender_id, receiver_id, fee", "Columns: payer payee stipend", "from account to account grant",
        "sender receiver amount (EUR)", "from to price", "src dst weight time",
        "account, counterparty, amount", "paid from account 1",
        "amount to pay", "year to date amount", "the amount goes from sender to receiver", "column 1: sender",
        "To: staff, From: ACME", "originator,beneficiary,amount,memo", "from;to;amount",
    ],
)  # fmt: skip
def test_other_comments_leave_bare_rows_as_they_are(comment):
    assert transfers(f"# {comment}\n1,2,5\n") == [[1, 2, 5]]


@pytest.mark.parametrize(
    "text",
    [
        "# Nr;from;to;amount;memo\n1;1;2;5;a, b, c, d, e, f, g, h, i\n",
        "12 2027\n(c) 2027, ACME Bank, Zone 3\nto from amount\n2 1 5\n",
        "Creditor Name,Creditor IBAN,Debtor IBAN,Instructed Amount\nAnn,2,1,5\n",
        "# Nr;beneficiary;originator;amount\n7;2;1;5\n",
        "Debtor IBAN,Payer,beneficiary,Payee,Payment amount,Sum\n7,1,8,2,9,5\n",
        "originator,beneficiary,amount,of,a,title\npayer,payee,amount\n1,2,5\n",
    ],
)
def test_header_decides_the_separator_and_the_columns(text):
    assert transfers(text) == [[1, 2, 5]]


@pytest.mark.parametrize("heading", ["beneficiary_country", "Credit", "counterparty IBAN", "not beneficiary"])
def test_no_guess_and_no_part_of_a_heading_is_paid(heading):
    with pytest.raises(TableError, match="needs one column 'receiver'"):
        transfers(f"originator,{heading},amount\n1,2,5\n")
