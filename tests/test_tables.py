"""Rows of a table keep their line, and a quote cannot swallow the rows below it."""

from __future__ import annotations

import pytest

from consensus.text_files.tables import QuoteError, dialect_of, numbered_rows


def test_each_row_has_the_line_on_which_it_begins() -> None:
    text = 'sep=;\na;"b\nc"\n\n5" disk; d'
    separator, offset = dialect_of(text)
    rows = [(row, line) for row, line in numbered_rows(text[offset:], separator, lines_before=1) if row]
    assert rows == [(["a", "b\nc"], 2), (['5" disk', "d"], 5)]


@pytest.mark.parametrize(("text", "is_open"), [('a,b\nc,"d\ne,f\n', True), ('a,b\nc,"d\ne,"f"\n', False)])
def test_a_stray_quote_is_refused_with_its_line(text: str, is_open: bool) -> None:
    with pytest.raises(QuoteError) as caught:
        list(numbered_rows(text, ","))
    assert (caught.value.line, caught.value.is_open) == (2, is_open)
