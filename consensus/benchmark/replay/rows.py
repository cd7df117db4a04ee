"""The exception for a bad trace row, and the formatting of cells in messages."""

from __future__ import annotations

from typing import Final

from consensus.spreadsheets import printable

DIVIDER: Final = "\x1f"
"""Separates the cells of rows that another parser has split."""


class RowError(ValueError):
    """A row is not a transfer; the message names the value.

    Attributes:
        stops: the row is ambiguous or wrong, so the file is refused; False: the row is left out and counted.
        place: the position of the cell in its block (see :mod:`cells`).
    """

    def __init__(self, text: str, *, stops: bool = False) -> None:
        super().__init__(text)
        self.stops = stops
        self.place = 0


def shown(cell: str) -> str:
    """A cell for use in a message: quoted and shortened."""
    return repr(printable(cell)[:60])
