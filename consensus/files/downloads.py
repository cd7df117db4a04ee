"""Writes CSV for spreadsheets. Text stays text in it, even if it looks like a formula."""

import csv
import re
from collections.abc import Iterable
from itertools import starmap
from typing import Final

FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
"""Spreadsheets treat a cell that starts with one of these characters as a formula."""
_FULL_WIDTH_PREFIXES: Final = tuple("＝＋－＠")
_BEFORE_FORMULA: Final = re.compile(r"""[,;\t\r\n](?=(?:[^\S\t\r\n]|")*+[-=+@＝＋－＠])""")
"""Matches a separator or line break inside a cell, if the text after it looks like a formula.

A spreadsheet that splits the cell there would compute that formula.
"""
_NUMBER: Final = re.compile(r"[+-]?[$€£¥]?\d[\d.,'’ \xa0\u202f]*(?:[eE][+-]?\d+)?[$€£¥%]?")


class _Echo:
    """A file-like object whose ``write`` returns the text, so that ``writerow`` returns its line."""

    def write(self, line: str) -> str:
        return line


def csv_text(
    rows: Iterable[Iterable[object]],
    separator: str = ",",
    line_end: str = "\n",
    *,
    has_numbers_as_text: bool = False,
) -> str:
    """Format ``rows`` as CSV. Text that a spreadsheet would compute gets an apostrophe in front.

    Numbers are written as they are.

    With ``has_numbers_as_text``, as for the cells of an uploaded table, a text such as "-40.50" is a number.
    """

    def escaped(place: int, cell: object) -> object:
        if not isinstance(cell, str) or (has_numbers_as_text and _NUMBER.fullmatch(cell.strip())):
            return cell
        # A spreadsheet that expects another separator splits there, and sees only a line's first quotes.
        text = _BEFORE_FORMULA.sub(lambda end: end[0] if is_quoted(end[0], place) else f"{end[0]}'", cell)
        return f"'{text}" if _looks_like_formula(cell) else text

    def is_quoted(end: str, place: int) -> bool:
        return end == separator or (place == 0 and end in "\r\n")

    # The writer quotes a cell for a carriage return only if its own line end has one.
    writer = csv.writer(_Echo(), delimiter=separator, lineterminator="\r\n")
    lines = (writer.writerow(starmap(escaped, enumerate(row))) for row in rows)
    return "".join(line.removesuffix("\r\n") + line_end for line in lines)


def _looks_like_formula(cell: str) -> bool:
    """Whether a spreadsheet may take ``cell`` for a formula, even after trimming it on import."""
    return cell.startswith(FORMULA_PREFIXES) or cell.lstrip().startswith(
        FORMULA_PREFIXES + _FULL_WIDTH_PREFIXES
    )
