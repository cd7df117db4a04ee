"""Parses CSV text and records the line and column of each cell, which the ``csv`` module cannot do.

Nor can it read the course's files, whose cells have separators in brackets but no quotes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from consensus.course.testset.decoding import BYTES_MAX, decode
from consensus.course.testset.errors import Cell, FaultError, Row
from consensus.text_files.tables import dialect_of

__all__ = ["BYTES_MAX", "Cell", "FaultError", "Row", "Table", "decode", "rows"]


def rows(text: str) -> list[Row]:
    return list(Table(text))


class Table:
    """Iterates over the rows of CSV text (RFC 4180). Lines may end in LF, CRLF or CR.

    :func:`~consensus.text_files.tables.dialect_of` finds the separator. In a cell without quotes, a
    separator between brackets is part of the cell: ``1,(1, 2, 3),[n1, n2]`` has three cells.

    The last line needs no line end. Iteration raises :class:`FaultError` if a quote is never closed, or if
    text follows the closing quote of a cell.

    Attributes:
        text: the text with LF line ends.
        offset: the offset of the next row in ``text``.
        line: the line number of the next row. Code that reads rows directly from ``text`` must update both
            ``offset`` and ``line``.
    """

    def __init__(self, text: str) -> None:
        self.text = text.replace("\r\n", "\n").replace("\r", "\n")
        self.separator, self.offset = dialect_of(self.text)
        self.line = 2 if self.offset else 1  # a first line like "sep=;" is skipped
        self._find_cells = _cell_pattern(self.separator).finditer

    def __iter__(self) -> Iterator[Row]:
        return self

    def __next__(self) -> Row:
        text, line, line_start = self.text, self.line, self.offset
        if line_start >= len(text):
            raise StopIteration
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
                self.offset, self.line = match.end(), line + 1
                break
        return row


def _cell_pattern(separator: str) -> re.Pattern[str]:
    """Matches one cell, with or without quotes, and the separator or line end after it."""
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
