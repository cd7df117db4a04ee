"""The cells of a test set file with their positions, and the parse error that reports a position."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

_UNDECODED: Final = re.compile("[\udc80-\udcff]")
"""The surrogate escapes that stand for bytes which are not valid UTF-8."""


class FaultError(ValueError):
    """The file is malformed.

    Attributes:
        line: the line, from 1.
        column: the character in the line, from 1.
        cause: the reason, without the position.
    """

    def __init__(self, line: int, column: int, cause: str) -> None:
        self.line = line
        self.column = column
        self.cause = cause
        super().__init__(f"line {line}, column {column}: {cause}")


class Cell(NamedTuple):
    """The text of a cell and the position of its first character (inside the quotes, if quoted)."""

    text: str
    line: int
    column: int


Row = list[Cell]


def part(cell: Cell, start: int, end: int) -> Cell:
    """The characters ``start`` to ``end`` of a cell, with their position."""
    text = cell.text
    newlines_before = text.count("\n", 0, start)
    column = start - text.rfind("\n", 0, start) if newlines_before else cell.column + start
    return Cell(text[start:end], cell.line + newlines_before, column)


def fault(cell: Cell, cause: str) -> FaultError:
    """Build the error for a cell. If the cell has an undecodable byte, report that instead of ``cause``."""
    undecoded = _UNDECODED.search(cell.text)
    if undecoded is not None:
        cell, cause = part(cell, *undecoded.span()), "not UTF-8 text; save the file as CSV in UTF-8"
    return FaultError(cell.line, cell.column, cause)
