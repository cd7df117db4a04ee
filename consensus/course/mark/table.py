"""A table from a course system, be it an export of answers or a gradebook: its headings and its rows."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from consensus.course.mark import headings as meaning
from consensus.course.mark.links import links_in
from consensus.simulation.sandbox.shape import RefusedError
from consensus.spreadsheets import SEPARATORS, separator_of
from consensus.text_files.tables import BAR, COLUMNS_MAX, QuoteError, numbered_rows, read_rows

BYTES_MAX: Final = 16 << 20
ROWS_MAX: Final = 20_000
CELLS_MAX: Final = 2_000_000
_LINES_MAX: Final = 1 << 20
"""As many as a sheet has. Spreadsheets also save empty rows."""
_TITLE_ROWS_MAX: Final = 50
MAIL: Final = re.compile(r"[^\s@,;<>/]{1,64}@[\w.-]{1,255}")


class Row(NamedTuple):
    """``number`` counts as a spreadsheet does. It begins on ``line``, and has a cell for each heading."""

    number: int
    cells: list[str]
    line: int = 0


class Table(NamedTuple):
    headings: list[str]
    rows: list[Row]
    separator: str = ","

    def column(self, wanted: str) -> int:
        """The index of a column that is given by its heading, or by its number from 1."""
        wanted = one_line(wanted)
        numbers = [str(number) for number in range(1, len(self.headings) + 1)]
        for names in ([heading.lower() for heading in self.headings], numbers):
            if names.count(wanted.lower()) == 1:
                return names.index(wanted.lower())
        raise self.refusal(f"has no single column “{wanted}”. Give a heading or a number")

    def refusal(self, cause: str) -> RefusedError:
        """It lists the columns, for the teacher to choose from."""
        listed = (f"{number} “{heading[:40]}”" for number, heading in enumerate(self.headings[:40], 1))
        return RefusedError(f"{cause}: {', '.join(listed)}")


class _Header(NamedTuple):
    separator: str
    row: int
    headings: list[str]


def read_table(text: str) -> Table:
    """Empty rows are left out. Raises ``RefusedError`` or ``NoTextError``."""
    check_size(len(text))
    if text.count("\n") > _LINES_MAX:
        raise RefusedError(f"has more than {_LINES_MAX:,} lines")
    stated, is_stated = separator_of(text.partition("\n")[0])
    text = text.partition("\n")[2] if is_stated else text
    separator, header_row, headings = _header_of(text, [stated] if is_stated else [*SEPARATORS, BAR])
    rows: list[Row] = []
    cell_count = 0
    try:
        for number, (cells, line) in enumerate(numbered_rows(text, separator, int(is_stated)), 1):
            if number <= header_row or not any(map(str.strip, cells)):
                continue
            cell_count += max(len(cells), len(headings))
            if len(rows) == ROWS_MAX or cell_count > CELLS_MAX:
                raise RefusedError(f"has more than {ROWS_MAX:,} rows or {CELLS_MAX:,} cells")
            rows.append(Row(number, _fitted(cells, len(headings), separator), line))
    except QuoteError as error:
        raise RefusedError(f"{error}, so the rows below it cannot be told apart") from None
    if not rows:
        raise RefusedError("has no row below its headings")
    return Table(headings, rows, separator)


def check_size(size: int) -> None:
    if size > BYTES_MAX:
        raise RefusedError(f"holds more than {BYTES_MAX >> 20} MiB")


def one_line(text: str) -> str:
    """Without the characters that steer a terminal or turn the direction of writing."""
    return " ".join(re.sub("[\0-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]", " ", text).split())


def _has_moves(cell: str) -> bool:
    return any("moves" in link.fields for link in links_in(cell))


def _fitted(cells: list[str], width: int, separator: str) -> list[str]:
    """In a file that was written by hand, the commas of a link may lack their quotes."""
    if len(cells) > width:
        first = next((column for column in range(width) if _has_moves(cells[column])), None)
        if first is not None:
            end = first + 1 + len(cells) - width
            cells[first:end] = [separator.join(cells[first:end])]
    return cells[:width] + [""] * (width - len(cells))


def _header_of(text: str, separators: list[str]) -> _Header:
    """The headings decide the separator, since links are full of commas. Titles may stand above them."""

    def rank(header: _Header) -> tuple[bool, bool, int, int]:
        filled = sum(map(bool, header.headings))
        return filled > 1, any(map(meaning.is_personal, header.headings)), filled, -header.row

    best = max((each for separator in separators for each in _top(text, separator)), key=rank, default=None)
    if best is None or not rank(best)[0]:
        raise RefusedError("needs a row of headings above the students, such as “name,link”")
    return best


def _top(text: str, separator: str) -> Iterator[_Header]:
    """The rows above the first that is plainly a student's."""
    for number, (cells, _) in enumerate(islice(read_rows(io.StringIO(text), separator), _TITLE_ROWS_MAX), 1):
        if len(cells) > COLUMNS_MAX:
            return
        headings = [one_line(cell) for cell in cells]
        # A heading may be the text of a question, with a link in it.
        if any(map(_has_moves, cells)) and (number > 1 or not any(map(meaning.is_personal, headings))):
            return
        if not any(MAIL.fullmatch(part.strip('" ')) for part in re.split("[,;\t|]", ",".join(cells))):
            yield _Header(separator, number, headings)
