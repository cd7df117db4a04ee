"""Parses CSV text with the line and column of every cell, which the standard reader does not provide."""

from __future__ import annotations

import re
from collections.abc import Iterator

from consensus.course.testset.decoding import BYTES_MAX, decode
from consensus.course.testset.dialect import dialect_of
from consensus.course.testset.errors import Cell, FaultError, Row

__all__ = ["BYTES_MAX", "Cell", "FaultError", "Row", "Table", "decode", "rows"]


def rows(text: str) -> list[Row]:
    """Parse all rows of a text with :class:`Table`."""
    return list(Table(text))


class Table:
    """Iterates over the rows of RFC 4180 text with any line ends; the last line end may be missing.

    :func:`~consensus.course.testset.dialect.dialect_of` finds the separator. In a cell without quotes, a
    separator between brackets is part of the cell: ``1,(1, 2, 3),[n1, n2]`` has three cells.
    ``next`` raises :class:`FaultError` for a quote that never closes, and for text around a quoted cell.

    Attributes:
        text: the text with LF line ends.
        at, line: offset and line of the next row. Code that reads ``text`` directly must update them.
    """

    def __init__(self, text: str) -> None:
        self.text = text.replace("\r\n", "\n").replace("\r", "\n")
        self.separator, self.at = dialect_of(self.text)
        self.line = 2 if self.at else 1  # a first line like "sep=;" is skipped
        self._find_cells = _pattern(self.separator).finditer

    def __iter__(self) -> Iterator[Row]:
        return self

    def __next__(self) -> Row:
        text, line, line_start = self.text, self.line, self.at
        if line_start >= len(text):
            raise StopIteration
        row: Row = []
        for match in self._find_cells(text, line_start):
            quoted, plain, terminator = match.groups()
            if quoted is not None:
                row.append(Cell(quoted.replace('""', '"'), line, match.start(1) - line_start + 1))
                if "\n" in quoted:
                    line += quoted.count("\n")
                    line_start = text.rindex("\n", 0, match.end(1)) + 1
            elif '"' in plain and plain.lstrip().startswith('"'):
                raise _misquoted(text, text.index('"', match.start()), line, line_start)
            else:
                row.append(Cell(plain, line, match.start() - line_start + 1))
            if terminator != self.separator:
                self.at, self.line = match.end(), line + 1
                break
        return row


def _pattern(separator: str) -> re.Pattern[str]:
    """Matches one cell, with or without quotes, and the separator or line end after it."""
    escaped, blank = re.escape(separator), " \t".replace(separator, "")
    return re.compile(
        # Group 1: the text between quotes, in which "" stands for one quote.
        rf'(?:[{blank}]*+"([^"]*+(?:""[^"]*+)*+)"[{blank}]*+(?=[{escaped}\n]|\Z)'
        # Group 2: unquoted text, which may have separators inside (...) or [...]. Group 3: the terminator.
        rf'|((?:[^{escaped}\n(\[]++|\([^()\n"]*+\)|\[[^\[\]\n"]*+\]|[(\[])*+))([{escaped}\n]|\Z)'
    )


def _misquoted(text: str, quote: int, line: int, line_start: int) -> FaultError:
    """The error of a malformed quoted cell that begins at ``quote``."""
    closing = re.compile(r'"[^"]*+(?:""[^"]*+)*+"[ \t]*+').match(text, quote)
    if closing is None:
        return FaultError(line, quote - line_start + 1, "the quote that begins here is never closed")
    end = closing.end()
    if newlines := text.count("\n", quote, end):
        line, line_start = line + newlines, text.rindex("\n", 0, end) + 1
    return FaultError(line, end - line_start + 1, "text after the closing quote of a cell")
