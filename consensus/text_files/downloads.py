"""Writes CSV for spreadsheets. Text stays text in it, even if it looks like a formula."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable
from typing import Final

FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
"""Spreadsheets treat a cell that starts with one of these characters as a formula."""
_FULL_WIDTH_PREFIXES: Final = tuple("＝＋－＠")
_NUMBER: Final = re.compile(r"[+-]?[$€£¥]?\d[\d.,'’ \xa0\u202f]*(?:[eE][+-]?\d+)?[$€£¥%]?")


class _Echo:
    """Makes ``writerow`` return its line."""

    def write(self, line: str) -> str:
        return line


def csv_text(
    rows: Iterable[Iterable[object]],
    separator: str = ",",
    line_end: str = "\n",
    *,
    has_numbers_as_text: bool = False,
) -> str:
    """Text that a spreadsheet would compute gets an apostrophe in front. Numbers are written as they are.

    With ``has_numbers_as_text``, as for the cells of an uploaded table, a text such as "-40.50" is a number.
    """

    def escaped(cell: object) -> object:
        if not isinstance(cell, str) or not _looks_like_formula(cell):
            return cell
        return cell if has_numbers_as_text and _NUMBER.fullmatch(cell.strip()) else f"'{cell}"

    # The writer quotes a cell for a carriage return only if its own line end has one.
    writer = csv.writer(_Echo(), delimiter=separator, lineterminator="\r\n")
    return "".join(writer.writerow(map(escaped, row)).removesuffix("\r\n") + line_end for row in rows)


def _looks_like_formula(cell: str) -> bool:
    """A spreadsheet may trim a cell when it imports it."""
    return cell.startswith(FORMULA_PREFIXES) or cell.lstrip().startswith(
        FORMULA_PREFIXES + _FULL_WIDTH_PREFIXES
    )
