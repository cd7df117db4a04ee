"""Decodes a file of test sets, and splits it into cells that know their line and column.

The ``csv`` module tells no columns. Nor can it read the course's files, whose cells have separators in
brackets but no quotes.
"""

import io
import re
from collections.abc import Iterator
from functools import partial
from typing import Final

from consensus.course.testset.errors import Cell, FaultError, Row, slice_cell
from consensus.files import NoTextError
from consensus.files.tables import COLUMNS_MAX, find_separator
from consensus.files.text import Decoded, plain_forms, read_text
from consensus.files.transfer_table import rank_of_header

BYTES_MAX: Final = 16 << 20
ROWS_MAX: Final = 500_000
"""The most rows in a file of test sets. Rows without a command count too, since they take time to read."""

_LOOK_ALIKES: Final = str.maketrans(
    {
        **dict.fromkeys("\u2010\u2011\u2012\u2013\u2014\u2212", "-"),
        **dict.fromkeys("\u201c\u201d\u201e\u2018\u2019", '"'),
        **dict.fromkeys("\u200b\u2060\ufeff", ""),
    }
)
"""Maps the typographic dashes and quotes of word processors to ASCII, and drops zero-width characters."""
_SPACES_AND_QUOTES: Final = " \t\n\r\f\v\"'`"


def decode(data: bytes) -> Decoded:
    if len(data) > BYTES_MAX:
        raise FaultError(1, 1, f"the file has more than {BYTES_MAX} bytes; split it")
    try:
        return read_text(io.BytesIO(data), BYTES_MAX)
    except NoTextError as error:
        raise FaultError(1, 1, f"the file {error}") from error


def tidy(cell: Cell) -> Cell:
    """Remove surrounding spaces and quotes, and replace typographic and full-width characters with ASCII."""
    text = cell.text
    if not text:
        return cell
    if not text.isascii():
        text = plain_forms(text.translate(_LOOK_ALIKES))
        cell = Cell(text, cell.line, cell.column)
    stripped_text = text.strip(_SPACES_AND_QUOTES)
    if stripped_text == text:
        return cell
    start = len(text) - len(text.lstrip(_SPACES_AND_QUOTES))
    return slice_cell(cell, start, start + len(stripped_text))


class Table:
    """Iterates over the rows of CSV text (RFC 4180). Lines end in LF.

    In a cell without quotes, a separator between brackets is part of the cell: ``1,(1, 2, 3),[n1, n2]`` has
    three cells. Iteration raises :class:`FaultError` if a quote is never closed, or if text follows a
    closing quote. Consecutive empty rows, of which a spreadsheet may save a million, come as one.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.separator, self.offset = find_separator(self.text, partial(rank_of_header, self.text))
        self.line = 2 if self.offset else 1  # a first line like "sep=;" is skipped
        self._find_cells = _cell_pattern(self.separator).finditer
        self._match_empty_rows = re.compile(rf"(?:[ \t{re.escape(self.separator)}]*+\n){{2,}}+").match
        self._row_count = 0

    def __iter__(self) -> Iterator[Row]:
        return self

    def __next__(self) -> Row:
        text, line, line_start = self.text, self.line, self.offset
        if line_start >= len(text):
            raise StopIteration
        self._row_count += 1
        if self._row_count > ROWS_MAX:
            raise FaultError(line, 1, f"more than {ROWS_MAX:,} rows; split the file")
        empty_rows = self._match_empty_rows(text, line_start)
        row: Row = []
        for match in self._find_cells(text, line_start):
            quoted_text, unquoted_text, terminator = match.groups()
            if quoted_text is not None:
                row.append(Cell(quoted_text.replace('""', '"'), line, match.start(1) - line_start + 1))
                if "\n" in quoted_text:
                    line += quoted_text.count("\n")
                    line_start = text.rindex("\n", 0, match.end(1)) + 1
            elif '"' in unquoted_text and unquoted_text.lstrip().startswith('"'):
                raise _quoting_error(text, text.index('"', match.start()), line, line_start)
            else:
                row.append(Cell(unquoted_text, line, match.start() - line_start + 1))
            if terminator != self.separator:
                self.offset = (empty_rows or match).end()
                self.line = line + (empty_rows[0].count("\n") if empty_rows else 1)
                break
            if len(row) == COLUMNS_MAX:
                raise FaultError(line, row[-1].column, f"the row has more than {COLUMNS_MAX:,} cells")
        return row


def _cell_pattern(separator: str) -> re.Pattern[str]:
    delimiter = re.escape(separator)
    blanks = " \t".replace(separator, "")  # a tab is not a blank if it is the separator
    return re.compile(
        # Group 1: the text between quotes, in which "" stands for one quote.
        rf'(?:[{blanks}]*+"([^"]*+(?:""[^"]*+)*+)"[{blanks}]*+(?=[{delimiter}\n]|\Z)'
        # Group 2: unquoted text, which may have separators inside (...) or [...]. Group 3: the terminator.
        rf'|((?:[^{delimiter}\n(\[]++|\([^()\n"]*+\)|\[[^\[\]\n"]*+\]|[(\[])*+))([{delimiter}\n]|\Z)'
    )


def _quoting_error(text: str, quote_offset: int, line: int, line_start: int) -> FaultError:
    quoted_cell = re.compile(r'"[^"]*+(?:""[^"]*+)*+"[ \t]*+').match(text, quote_offset)
    if quoted_cell is None:
        return FaultError(line, quote_offset - line_start + 1, "the quote that begins here is never closed")
    end = quoted_cell.end()
    if newline_count := text.count("\n", quote_offset, end):
        line, line_start = line + newline_count, text.rindex("\n", 0, end) + 1
    return FaultError(line, end - line_start + 1, "text after the closing quote of a cell")
