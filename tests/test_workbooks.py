"""Test sets and transfers in Excel workbooks."""

import io
import tracemalloc
import zipfile
from datetime import date, datetime, time

import openpyxl
import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.trace import prepare
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import parse
from consensus.files import NoTextError, workbooks

HEADER = ["date", "payer", "payee", "amount"]
SETS = [["Set", "Transactions", "Live Nodes"], [3, "(7, 8, 2)", "[n1, n2]"], [None, -1002], [None, "F(n2)"]]
SHEET = "xl/worksheets/sheet1.xml"


def workbook(*sheets, hidden=()):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for index, rows in enumerate(sheets):
        sheet = book.create_sheet(f"s{index}")
        sheet.sheet_state = "hidden" if index in hidden else "visible"
        for row in rows:
            sheet.append(row)
    file = io.BytesIO()
    book.save(file)
    return file.getvalue()


def edited(data, old, new, member=SHEET):
    file = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(data)) as source, zipfile.ZipFile(file, "w") as target:
        assert old in source.read(member)
        for name in source.namelist():
            target.writestr(
                name, source.read(name).replace(old, new) if name == member else source.read(name)
            )
    return file.getvalue()


@pytest.fixture
def replay(tmp_path):
    def replay(data):
        (tmp_path / "in.xlsx").write_bytes(data)
        return prepare(str(tmp_path / "in.xlsx"), str(tmp_path))

    return replay


@pytest.mark.parametrize(
    "data",
    [
        workbook(SETS),
        workbook([["Read me"]], [["Title"], [], *SETS], []),
        workbook([HEADER], SETS, hidden=[0]),
        edited(workbook(SETS), b'ref="A1:C4"', b'ref="A1:A1"'),
    ],
    ids=["plain", "notes", "hidden", "wrong dimension"],
)
def test_sets(data):
    (test_set,) = parse(data)
    assert (test_set.number, test_set.live) == (3, (1, 2))
    assert [(each.accounts, each.amount, each.node) for each in test_set.commands] == [
        ((7, 8), 2, 0), ((1002,), 0, 0), ((), 0, 2)
    ]  # fmt: skip


def test_transfers_keep_their_numbers_and_times(replay):
    midnight = datetime.fromisoformat("2024-03-04")
    rows = [[midnight, "Lee, A", 'B "b"', "2,5"], [midnight.replace(second=30), 7, "Lee, A", 1.125]]
    trace = replay(workbook([HEADER, *rows]))
    assert (trace.first, trace.power, trace.length_s) == ([(1, 2, 2_500), (3, 1, 1_125)], 3, 30)


def test_date_and_time_in_two_columns(replay):
    rows = [[date(2024, 3, 4), "a", "b", 1, time(9)], [date(2024, 3, 4), "b", "a", 1, time(9, 0, 20)]]
    assert replay(workbook([[*HEADER, "clock time"], *rows])).length_s == 20


def test_formula_counts_by_its_stored_value(replay):
    data = workbook([HEADER, [1, "a", "b", 2], [2, "b", "c", "=D2*3"]])
    with pytest.raises(LoadError, match=r"formula .* D3"):
        replay(data)
    sheet = zipfile.ZipFile(io.BytesIO(data)).read(SHEET)
    no_value = sheet[sheet.index(b"</f>") :].partition(b"</c>")[0]
    assert replay(edited(data, no_value, b"</f><v>6</v>")).first[1] == (2, 3, 6)


@pytest.mark.parametrize(
    ("setting", "is_computed"),
    [(b'fullCalcOnLoad="1"', False), (b'calcMode="manual" calcOnSave="0"', False), (b"", True)],
)
def test_zero_of_a_program_that_cannot_compute_formulas_is_refused(setting, is_computed):
    data = edited(workbook([[1, 2, 7]]), b"<v>7</v>", b"<f>A1-1</f><v>0</v>")
    file = io.BytesIO(edited(data, b'fullCalcOnLoad="1"', setting, "xl/workbook.xml"))
    if is_computed:
        assert workbooks.as_csv(file) == "1,2,0\n"
    else:
        with pytest.raises(NoTextError, match="never computed in C1"):
            workbooks.as_csv(file)


def test_cells_are_read_as_the_sheet_shows_them():
    data = workbook([["a_x000D_\nb", 7, 0.5], [], [None, "c"]])
    data = edited(data, b"<v>7</v>", b"<v>110.00000000000001</v>")
    data = edited(data, b"</sheetData>", b'<row r="1048576"><c r="Z1048576" s="0"/></row></sheetData>')
    assert workbooks.as_csv(io.BytesIO(data)) == '"a\nb",110,0.5\n,,\n,c,\n'


def test_strict_open_xml():
    data = workbook(SETS)
    for kind, members in (
        (b"spreadsheetml", ("xl/workbook.xml", "xl/styles.xml", SHEET)),
        (b"officeDocument", ("xl/workbook.xml", "xl/_rels/workbook.xml.rels", "_rels/.rels")),
    ):
        usual, strict = b"schemas.openxmlformats.org/%s/2006" % kind, b"purl.oclc.org/ooxml/" + kind
        for member in members:
            data = edited(data, usual, strict, member)
    assert parse(data) == parse(workbook(SETS))


def test_account_that_excel_has_rounded_is_refused(replay):
    with pytest.raises(LoadError, match="line 2: a spreadsheet has cut"):
        replay(workbook([HEADER, [1, 4_000_123_412_341_230, "b", 2]]))


@pytest.mark.parametrize(
    ("data", "facts"),
    [
        (workbook(SETS, SETS), "'s0', 's1'"),
        (workbook([]), "empty"),
        (edited(workbook(SETS), b"</sheetData>", b""), "cannot be read"),
        (
            edited(workbook(SETS), b"<worksheet", b'<!DOCTYPE a [<!ENTITY b "c">]><worksheet'),
            "cannot be read",
        ),
        (edited(workbook(SETS), b'<row r="4"', b'<row r="2000000000"'), "1,000 cells"),
        (edited(workbook(SETS), b"</sheetData>", b" " * (1 << 20) + b"</sheetData>"), "1 MiB"),
    ],
    ids=["two tables", "empty", "damaged", "entities", "far row", "large"],
)
def test_refusals(replay, monkeypatch, data, facts):
    monkeypatch.setattr(workbooks, "CELLS_MAX", 1_000)
    monkeypatch.setattr(workbooks, "UNPACKED_BYTES_MAX", 1 << 20)
    with pytest.raises(FaultError, match=facts):
        parse(data)
    with pytest.raises(LoadError, match=facts):
        replay(data)


def test_merged_empty_columns_take_no_memory():
    merged = b'</sheetData><mergeCells><mergeCell ref="F1:H100000"/></mergeCells>'
    file = io.BytesIO(edited(workbook([HEADER]), b"</sheetData>", merged))
    tracemalloc.start()
    try:
        assert workbooks.as_csv_with_links(file) == "date,payer,payee,amount\n"
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()


def test_an_endless_row_is_refused_before_it_is_parsed():
    with pytest.raises(FaultError, match="500,000 XML elements"):
        parse(edited(workbook([HEADER]), b"</row>", b"<c/>" * 600_000 + b"</row>"))
    with pytest.raises(FaultError, match="16,384 cells"):
        parse(b"1," * 20_000)
