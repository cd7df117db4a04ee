"""A table from a course system, be it an export of answers or a gradebook: its headings and its rows."""

import io
import re
from collections.abc import Sequence
from difflib import SequenceMatcher
from itertools import islice
from typing import Final, Literal, NamedTuple

from consensus.course.mark import headings as meaning
from consensus.course.mark.links import links_in
from consensus.files.tables import (
    COLUMNS_MAX,
    HEADER_LINES,
    QuoteError,
    Rank,
    find_header,
    read_rows,
    split_table,
)
from consensus.sandbox.shape import RefusedError

BYTES_MAX: Final = 16 << 20
ROWS_MAX: Final = 20_000
CELLS_MAX: Final = 2_000_000
_HEADING_CHARS_MAX: Final = 300
_LISTED_MAX: Final = 40
_CLOSEST_MAX: Final = 8
MAIL: Final = re.compile(r"[^\s@,;<>/]{1,64}@[\w.-]{1,255}")
type Purpose = Literal["names", "identifiers", "links", "students", "points"]


class ColumnError(RefusedError):
    """It is unclear which column of a table to use, such as for the links. The teacher must choose one."""

    def __init__(self, cause: str, purpose: Purpose, listed: str) -> None:
        self.purpose, self._cause, self._listed = purpose, cause, listed
        super().__init__(self.text())

    def text(self, option: str = "") -> str:
        return (
            f"{self._cause}. Choose the column of {self.purpose}{option and ' with '}{option}: {self._listed}"
        )


class Row(NamedTuple):
    """A row, with a cell for each heading. ``number`` is as in a spreadsheet; ``line`` is its first line."""

    number: int
    cells: list[str]
    line: int = 0


class Table(NamedTuple):
    headings: list[str]
    rows: list[Row]
    separator: str = ","

    def column(self, wanted: str, purpose: Purpose) -> int:
        """The index of a column that is given by its heading, its number from 1, or words of its heading."""
        wanted, columns = one_line(wanted), range(len(self.headings))
        words = [_words_of(heading) for heading in self.headings]
        titled = [column for column in columns if self.headings[column].lower() == wanted.lower()]
        numbered = [column for column in columns if str(column + 1) == wanted]
        found = [column for column in columns if words[column].strip() and _words_of(wanted) in words[column]]
        for fitting in (titled, numbered, found):
            if len(fitting) == 1:
                return fitting[0]
        if found:
            raise self.refusal(f"has {len(found)} columns that fit “{wanted}”", purpose, found)

        def closeness(column: int) -> tuple[int, float]:
            shared = set(_words_of(wanted).split()).intersection(words[column].split())
            return len(shared), SequenceMatcher(None, _words_of(wanted), words[column]).ratio()

        closest = sorted(columns, key=closeness, reverse=True)[:_CLOSEST_MAX]
        raise self.refusal(f"has no column “{wanted}”", purpose, closest)

    def refusal(self, cause: str, purpose: Purpose, columns: Sequence[int] = ()) -> ColumnError:
        """An error that asks the teacher to choose among ``columns``, or else among all columns."""
        columns, width = (columns, 100) if columns else (range(len(self.headings)), 40)
        listed = (f"{column + 1} “{self.headings[column][:width]}”" for column in columns[:_LISTED_MAX])
        return ColumnError(cause, purpose, ", ".join(listed))


def _words_of(heading: str) -> str:
    """The heading's words with spaces around each, so that "Week 3" is not in "Week 30" or "Week 3.1"."""
    words = re.findall(r"\d+(?:[.,]\d+)*\w*|[^\W\d_]+", heading[:_HEADING_CHARS_MAX].casefold())
    return f" {' '.join(words)} "


def read_table(text: str) -> Table:
    """Parse ``text`` as a table, without its empty rows. Raises ``RefusedError`` or ``NoTextError``."""
    check_size(len(text))
    separator, numbered_rows = split_table(text, lambda each: _header_in(text, each)[0])
    rank, header_line, headings = _header_in(text, separator)
    if not rank:
        raise RefusedError("needs a row of headings above the students, such as “name,link”")
    rows: list[Row] = []
    cell_count = 0
    try:
        for number, (cells, line) in enumerate(numbered_rows, 1):
            if line <= header_line or not any(map(str.strip, cells)):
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
    """``text`` on one line, without the characters that steer a terminal or turn the direction of writing.

    Control characters from 0x80 on are spelled out instead, since they may be letters of a code page that
    tell two names apart.
    """
    text = re.sub("[\x80-\x9f]", lambda control: ascii(control[0])[1:-1], text)
    return " ".join(re.sub("[\0-\x1f\x7f\u202a-\u202e\u2066-\u2069]", " ", text).split())


def _has_moves(cell: str) -> bool:
    return any("moves" in link.fields for link in links_in(cell))


def _fitted(cells: list[str], width: int, separator: str) -> list[str]:
    """Pad or cut a row to ``width`` cells. If it has too many, first rejoin a link that was split.

    In a file that was written by hand, a link with commas may lack its quotes.
    """
    if len(cells) > width:
        first = next((column for column in range(width) if _has_moves(cells[column])), None)
        if first is not None:
            end = first + 1 + len(cells) - width
            cells[first:end] = [separator.join(cells[first:end])]
    return cells[:width] + [""] * (width - len(cells))


def _header_in(text: str, separator: str) -> tuple[Rank, int, list[str]]:
    """Find the header row, which may be below titles. Returns its rank, its last line and its headings.

    The rank says how much the row looks like a header. It is empty if there is no header.
    """
    top = list(islice(read_rows(io.StringIO(text), separator), HEADER_LINES))

    def is_a_students(row: tuple[list[str], int]) -> bool:
        cells = row[0]
        if len(cells) > COLUMNS_MAX:
            return True
        # A heading may be the text of a question, with a link in it.
        return any(map(_has_moves, cells)) and not (row is top[0] and any(map(meaning.is_personal, cells)))

    rank, index = find_header(top, lambda row: _rank_of(row[0]), is_a_students)
    if not rank:
        return (), 0, []
    cells, line = top[index]
    return (*rank, -line), line, [*map(one_line, cells)]


def _rank_of(cells: list[str]) -> Rank:
    filled = [*filter(None, map(one_line, cells))]
    has_mail = any(MAIL.fullmatch(part.strip('" ')) for part in re.split("[,;\t|]", ",".join(cells)))
    return () if has_mail or len(filled) < 2 else (any(map(meaning.is_personal, filled)), len(filled))
