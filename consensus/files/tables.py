"""Splits the text of a table into rows, with :mod:`csv`, and finds the character between its cells."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Iterator
from typing import Final

from consensus.files import NoTextError

SEPARATORS: Final = (",", ";", "\t")
SEPARATOR_PREFIX: Final = "sep="
BAR: Final = "|"
"""Separates the cells of Markdown tables."""
SAMPLE_CHARACTERS: Final = 20_000
"""How many leading characters of a file are searched for its separator."""
CELL_CHARS_MAX: Final = 16 << 20
"""Ethereum dumps put a transaction's whole input in one cell."""
COLUMNS_MAX: Final = 16_384
"""As many as a sheet has."""
ROW_SEPARATORS_MAX: Final = 1_000_000
"""They are counted before a row is split, so those inside quotes count too."""

_QUOTED_OR_BRACKETED: Final = re.compile(r'"[^"]*"|\([^()\n]*\)|\[[^\[\]\n]*\]')
_COMMENT_LINE: Final = re.compile(r"^(?:#+|//) +\w.*", re.MULTILINE)
_NO_TABLES: Final = {
    "a web page": re.compile(r"\s*<(?:!doctype html|html|head|meta|body|table)\b", re.IGNORECASE),
    "XML": re.compile(r"\s*<\?xml\b"),
    "JSON": re.compile(r'\s*(?:\[\s*){0,2}\{\s*"'),
}
"""How they begin. Programs export such files beside CSV, and often name them ``.xls``."""


class QuoteError(ValueError):
    """A quoted cell in the row of ``line`` takes in the rows below it.

    ``is_open`` says that the text ends inside the cell, so that more text may close it.
    """

    def __init__(self, line: int, *, is_open: bool) -> None:
        cause = "never closed" if is_open else "not closed at the end of a cell"
        super().__init__(f"the quote in line {line} is {cause}")
        self.line, self.is_open = line, is_open


def check_is_table(text: str) -> None:
    """Raises ``NoTextError`` if the text is plainly in another format than CSV."""
    for name, start in _NO_TABLES.items():
        if start.match(text):
            raise NoTextError(f"is {name}; export the table as CSV")


def separator_of(first: str) -> tuple[str, bool]:
    """Find the separator of cells from a table's first line, ``first``.

    The line may declare the separator, as in ``sep=;``. Otherwise the separator is the character in
    :data:`SEPARATORS` that the line contains most often.

    Returns:
        The separator, and whether the line is a declaration instead of a row.
    """
    line = first.rstrip("\r\n")
    after_prefix = line[len(SEPARATOR_PREFIX) :]
    if line.lower().startswith(SEPARATOR_PREFIX) and after_prefix in SEPARATORS:
        return after_prefix, True
    return max(SEPARATORS, key=line.count), False


def dialect_of(text: str) -> tuple[str, int]:
    """The separator, and the offset of the first row: 0, or that after a first line like ``sep=;``.

    Without such a line, the separator is the character that splits the most lines into three or more cells,
    outside quotes, brackets and comments. On a tie, the more frequent character wins.
    """
    sample = text[:SAMPLE_CHARACTERS]
    first_line = sample.partition("\n")[0]
    separator, is_stated = separator_of(first_line)
    if is_stated:
        return separator, len(first_line) + 1
    lines = _COMMENT_LINE.sub("", _QUOTED_OR_BRACKETED.sub("", sample)).split("\n")

    def score(candidate: str) -> tuple[int, int]:
        counts_per_line = [line.count(candidate) for line in lines]
        lines_with_three_cells = sum(count >= 2 for count in counts_per_line)
        return lines_with_three_cells, sum(counts_per_line)

    return max((*SEPARATORS, BAR), key=score), 0


def read_rows(lines: Iterable[str], separator: str) -> Iterator[tuple[list[str], int]]:
    """The cells of each row, and the line on which it ends. For samples: a quote need not be closed.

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
    """The cells of each row, and the line on which it begins. Lines end in LF; an empty one has no cells.

    Raises:
        QuoteError: see there.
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
