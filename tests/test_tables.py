"""Rows of a table keep their line, and a quote cannot swallow the rows below it."""

import csv
import gzip
import io
from pathlib import Path

import pytest

from consensus.benchmark.replay import trace
from consensus.course.mark.export import Choices, read_export
from consensus.course.testset import parser
from consensus.files import transfer_table
from consensus.files.downloads import csv_text
from consensus.files.tables import QuoteError, numbered_rows, split_table


def test_each_row_has_the_line_on_which_it_begins() -> None:
    text = 'sep=;\na;"b\nc"\n\n5" disk; d'
    rows = [(row, line) for row, line in split_table(text, lambda separator: ())[1] if row]
    assert rows == [(["a", "b\nc"], 2), (['5" disk', "d"], 5)]


@pytest.mark.parametrize(("text", "is_open"), [('a,b\nc,"d\ne,f\n', True), ('a,b\nc,"d\ne,"f"\n', False)])
def test_a_stray_quote_is_refused_with_its_line(text: str, is_open: bool) -> None:
    with pytest.raises(QuoteError) as caught:
        list(numbered_rows(text, ","))
    assert (caught.value.line, caught.value.is_open) == (2, is_open)


@pytest.mark.parametrize("written_with", ",;\t")
@pytest.mark.parametrize("read_with", ",;\t")
def test_text_is_no_formula_wherever_a_spreadsheet_splits_it(written_with: str, read_with: str) -> None:
    texts = ["Ann;=1+1;", "a, +A1", "a\t@A1", "a\n-A1", 'a;"=A1"', "=A1;=A2"]
    text = csv_text([[1, each] for each in texts], written_with)
    cells = [cell for row in csv.reader(io.StringIO(text), delimiter=read_with) for cell in row]
    assert [cell for cell in cells if cell.lstrip(' "').startswith(tuple("=+-@"))] == []
    rows = csv.reader(io.StringIO(text), delimiter=written_with)
    assert [cell.replace("'", "") for _, cell in rows] == texts


@pytest.mark.parametrize("first_line", ["", "sep=;\n"])
def test_a_replay_by_numbered_columns_is_not_split_at_decimal_commas(tmp_path: Path, first_line: str) -> None:
    (tmp_path / "in").write_text(f"{first_line}1;2;3,00\n4;5;6,00\n")
    read = trace.prepare(str(tmp_path / "in"), str(tmp_path), trace.ParseOptions("from=1,to=2"))
    assert read.first == [(1, 2, 1), (4, 5, 1)]


def test_every_reader_of_tables_takes_a_packed_one(tmp_path: Path) -> None:
    data = gzip.compress(b"name,from,to,amount,link\nAnn,1,2,5,http://a/lab/step/#moves=a\n")
    (tmp_path / "in").write_bytes(data)
    assert transfer_table.read(data, 1).amounts == [5]
    assert trace.prepare(str(tmp_path / "in"), str(tmp_path)).first == [(1, 2, 5)]
    assert parser.parse(data)[0].commands[0].amount == 5
    assert read_export(data, Choices()).submissions[0].person.name == "Ann"
