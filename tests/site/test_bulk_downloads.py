"""The file of a bulk request, as a spreadsheet opens it and as it is uploaded again."""

import csv
import io
import re

import pytest

from bankweb.ledger.files import bulk_files
from consensus.benchmark import csvfile
from consensus.files.paid_sheet import as_csv, decode
from consensus.files.payable import Choice
from tests.test_workbooks import workbook

FORMULAS = ["=A1", "+A1", "-2+3", "@NOW()", "\t=A1", "  =A1", "\n=A1", "＝A1"]


def download(data, indexes=None):
    transfers, (_, stored) = bulk_files.read(data, Choice(all_rows=True), has_preview=True)
    statuses = ["insufficient_funds"] * len(transfers.amounts)
    sheet = decode(stored, transfers)
    return as_csv(sheet, statuses, indexes or range(len(statuses))).encode()


def cells(text):
    return list(csv.reader(io.StringIO(text, newline="")))


def transfers_of(data):
    return list(zip(*bulk_files.read(data, Choice(all_rows=True), has_preview=False)[0], strict=True))


def test_text_is_escaped_once_and_the_download_pays_the_same():
    text = io.StringIO()
    plain = [["+4", "9", "\t25", memo] for memo in FORMULAS]
    csv.writer(text, quoting=csv.QUOTE_ALL).writerows([["@from", "to", "amount", "=memo"], *plain])
    first = download(text.getvalue().encode())
    header, *written = cells(first.decode("utf-8-sig"))
    assert header == ["'@from", "to", "amount", "'=memo", "status"]
    escaped = [[*row[:3], "'" + re.sub("[\t\n]", r"\g<0>'", row[3])] for row in plain]
    assert [row[:4] for row in written] == escaped
    assert transfers_of(first) == [(4, 9, 25)] * len(FORMULAS)
    assert download(first) == first


def test_negative_numbers_stay_numbers():
    data = download(workbook([["from", "to", "amount", "balance"], [1, 2, 3, -40.5]]))
    assert cells(data.decode())[1][:4] == ["1", "2", "3", "-40.5"]


@pytest.mark.parametrize(("indexes", "written"), [([1], "$1200"), ([1, 0], "$1,200")])
def test_rows_are_readable_without_the_row_that_showed_the_decimal_mark(indexes, written):
    data = download(b'from,to,amount\n1,2,$7.00\n1,3,"$1,200"\n', indexes)
    assert (cells(data.decode())[1][2], transfers_of(data)[0]) == (written, (1, 3, 1200))


def test_a_name_cannot_begin_a_row_or_a_formula():
    text = csvfile.table_text([{"=name": "a\r=A1"}, {"=name": " =A1"}])
    assert cells(text) == [["'=name"], ["a\r=A1"], ["' =A1"]]


@pytest.mark.parametrize(
    "titles", ["Status:", "STATUS,transfer_status", "status,Transfer Status", "Status?,x"]
)
def test_a_download_never_pays_its_committed_rows_whatever_else_it_has(titles):
    others = ",".join(["new"] * len(titles.split(",")))
    data = f"from,to,amount,{titles}\n1,2,3,{others}\n1,2,4,{others}\n".encode()
    transfers, (_, stored) = bulk_files.read(data, Choice(all_rows=True), has_preview=True)
    text = as_csv(decode(stored, transfers), ["committed", "not_run"], range(2))
    assert bulk_files.read(text.encode(), Choice(), has_preview=True)[0].amounts == [4]
