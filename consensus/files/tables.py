"""Finds a table's separator and its header, and splits its text into rows with :mod:`csv`.

Each reader says only how much a row looks like its kind of header, as a :data:`Rank`.

CleverCSV (0.8) finds the same separators in tables of transfers, but takes six times as long, and has no
wheel for Python 3.15 or for the playground.
"""

import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, takewhile
from typing import Final

from consensus.files import NoTextError
from consensus.files.kinds import check_is_table

type Rank = tuple[int, ...]
"""The higher, the more a row looks like a header. It is empty for a row that cannot be one."""

SEPARATORS: Final = (",", ";", "\t", "|")
HEADER_LINES: Final = 50
"""How many rows are searched for the header. Exported files may have titles and notes above it."""
LINES_MAX: Final = 1 << 20
"""The most lines in a file. It is Excel's limit on rows, since spreadsheets also save empty rows."""
SAMPLE_CHARACTERS: Final = 20_000
"""How many leading characters of a file are searched for its separator."""
CELL_CHARS_MAX: Final = 16 << 20
"""The longest cell. The limit is high because Ethereum dumps put a transaction's whole input in one cell."""
COLUMNS_MAX: Final = 16_384
"""The most columns in a table. It is Excel's limit."""
ROW_SEPARATORS_MAX: Final = 1_000_000
"""The most separators in one row. They are counted before the row is split, so quoted ones count too."""

_STATED: Final = re.compile(r"sep=([,;\t|])(?:\n|\Z)", re.IGNORECASE)
_QUOTED_OR_BRACKETED: Final = re.compile(r'"[^"]*"|\([^()\n]*\)|\[[^\[\]\n]*\]')
_COMMENT_LINE: Final = re.compile(r"^(?:#+|//) +\w.*", re.MULTILINE)


class QuoteError(ValueError):
    """A quote that opens a cell in ``line`` is not properly closed, so the cell would swallow later rows.

    ``is_open`` says that the text ends inside the cell, so that more text might still close it.
    """

    def __init__(self, line: int, *, is_open: bool) -> None:
        cause = "never closed" if is_open else "not closed at the end of a cell"
        super().__init__(f"the quote in line {line} is {cause}")
        self.line, self.is_open = line, is_open


def find_header[Row](
    rows: Iterable[Row],
    rank: Callable[[Row], Rank],
    is_data: Callable[[Row], bool] = lambda row: False,
    rows_max: int = HEADER_LINES,
) -> tuple[Rank, int]:
    """Find the header: the row above the data with the highest ``rank``, and of equals the first.

    Returns its rank and its index, or ``(), 0`` if there is no such row.
    """
    ranks = [*map(rank, takewhile(lambda row: not is_data(row), islice(rows, rows_max)))] or [()]
    return max(ranks), ranks.index(max(ranks))


def find_separator(
    text: str, rank_with: Callable[[str], Rank], others: Sequence[str] = ()
) -> tuple[str, int]:
    """Detect the separator of a CSV text. Also returns the offset at which its first row begins.

    A first line like ``sep=;`` states the separator, and is skipped. Otherwise the separator that gives the
    best header wins, since memos and links are full of commas. A tie goes to the one that splits more lines
    into three or more cells, outside quotes, brackets and comments, and then to the more frequent one. The
    extra candidates in ``others`` can win only by their header.
    """
    if stated := _STATED.match(text):
        return stated[1], stated.end()
    lines = _COMMENT_LINE.sub("", _QUOTED_OR_BRACKETED.sub("", text[:SAMPLE_CHARACTERS])).split("\n")

    def score(separator: str) -> tuple[Rank, int, int]:
        counts = [line.count(separator) for line in lines if separator in SEPARATORS]
        return rank_with(separator), sum(count >= 2 for count in counts), sum(counts)

    return max((*SEPARATORS, *others), key=score), 0


def split_table(text: str, rank_with: Callable[[str], Rank]) -> tuple[str, Iterator[tuple[list[str], int]]]:
    """The separator and the :func:`numbered_rows` of a whole table. Raises ``NoTextError``."""
    check_is_table(text)
    if text.count("\n") > LINES_MAX:
        raise NoTextError(f"has more than {LINES_MAX:,} lines")
    separator, offset = find_separator(text, rank_with)
    return separator, numbered_rows(text[offset:], separator, lines_before=bool(offset))


def read_rows(lines: Iterable[str], separator: str) -> Iterator[tuple[list[str], int]]:
    """Split CSV ``lines`` into rows. Yields each row's cells, and the number of the line on which it ends.

    A quote that is never closed is accepted, so the lines may be just the beginning of a file.

    Raises:
        NoTextError: a row has more than ``ROW_SEPARATORS_MAX`` separators, or a cell is too long.
    """
    separators = 0

    def counted() -> Iterator[str]:
        nonlocal separators
        for line in lines:
            separators += line.count(separator)
            if separators > ROW_SEPARATORS_MAX:
                raise NoTextError(
                    f"has a row of more than {ROW_SEPARATORS_MAX:,} cells, or a quote that is never closed"
                )
            yield line

    csv.field_size_limit(CELL_CHARS_MAX)
    reader = csv.reader(counted(), delimiter=separator, skipinitialspace=True)
    try:
        for row in reader:
            separators = 0
            yield row, reader.line_num
    except csv.Error as error:  # a cell has more than CELL_CHARS_MAX characters
        raise NoTextError(f"cannot be read: {error}") from error


def numbered_rows(text: str, separator: str, lines_before: int = 0) -> Iterator[tuple[list[str], int]]:
    """Split CSV ``text`` into rows. Yields each row's cells, and the number of the line where it begins.

    The lines must end in LF. An empty line gives a row without cells.

    Raises:
        QuoteError: the quote that opens a cell is not properly closed.
        NoTextError: see :func:`read_rows`.
    """
    # The empty line at the end becomes part of a cell whose quote is still open.
    text = text.removesuffix("\n") + "\n\n"
    lines = io.StringIO(text)
    first, start = 1, 0
    for row, last in read_rows(lines, separator):
        end = lines.tell()
        if last > first:
            try:
                next(csv.reader([text[start:end]], delimiter=separator, skipinitialspace=True, strict=True))
            except csv.Error:
                raise QuoteError(lines_before + first, is_open=end == len(text)) from None
        yield row, lines_before + first
        first, start = last + 1, end
