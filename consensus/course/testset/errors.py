"""The cells of a test set file with their positions, and the parse error that reports a position."""

from typing import NamedTuple


class FaultError(ValueError):
    """The file of test sets is malformed. ``column`` is the character in the line, counted from 1."""

    def __init__(self, line: int, column: int, cause: str) -> None:
        self.line = line
        self.column = column
        self.cause = cause
        super().__init__(line, column, cause)  # so that it can be pickled

    def __str__(self) -> str:
        return f"line {self.line}, column {self.column}: {self.cause}"


class Cell(NamedTuple):
    """The text of a cell and the position of its first character (inside the quotes, if quoted)."""

    text: str
    line: int
    column: int


type Row = list[Cell]


def slice_cell(cell: Cell, start: int, end: int) -> Cell:
    text = cell.text
    newlines_before = text.count("\n", 0, start)
    # In a cell of several lines, a column on a later line counts from the preceding newline.
    column = start - text.rfind("\n", 0, start) if newlines_before else cell.column + start
    return Cell(text[start:end], cell.line + newlines_before, column)


def cell_error(cell: Cell, cause: str) -> FaultError:
    return FaultError(cell.line, cell.column, cause)
