"""Rows of a table keep their line, and a quote cannot swallow the rows below it."""

from __future__ import annotations

import csv
import io

import pytest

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
