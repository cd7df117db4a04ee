"""The exception for a bad row in a file of transfers, and the formatting of cells in error messages."""

from collections.abc import Sequence
from typing import Final

DIVIDER: Final = "\x1f"
"""Separates the cells of rows that the CSV or JSON parser has already split. It is ASCII's unit separator."""
LISTED_MAX: Final = 8


class RowError(ValueError):
    """A row is not a transfer. It is skipped and counted, unless ``is_fatal`` rejects the whole file."""

    def __init__(self, text: str, *, is_fatal: bool = False) -> None:
        super().__init__(text)
        self.is_fatal = is_fatal
        self.byte_offset = 0  # of the cell, in its block of rows


def quote_cell(cell: str) -> str:
    return repr(cell[:60])


def shown(cell: str) -> str:
    return quote_cell(cell) if cell else "empty"


def listed(noun: str, items: Sequence[object]) -> str:
    return f"{noun}{'s' if len(items) > 1 else ''} {joined(items)}"


def joined(items: Sequence[object], between: str = ", ") -> str:
    text = between.join(map(str, items[:LISTED_MAX]))
    return f"{text} and {len(items) - LISTED_MAX:,} more" if len(items) > LISTED_MAX else text
