"""Stores an uploaded file of transfers for the site, and returns it with a payment status for each row."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from consensus.files import marks
from consensus.files.downloads import csv_text
from consensus.files.headers import normalise
from consensus.files.payable import Choice, Column, Decision
from consensus.files.transfer_table import TransferTable, make_numbers_readable

_PLAIN_HEADER: Final = ["sender", "receiver", "amount"]


class Sheet(msgspec.Struct):
    """The stored form of an uploaded file. ``lines`` and ``rows`` have an item for each transfer to pay.

    While the user can still choose rows by ``columns``, the file is kept in ``source``, with the ``choice``
    so far. ``indexes`` are the places of the rows among all of the file's.
    """

    header: list[str]
    places: tuple[int, int, int]
    lines: list[int]
    rows: list[list[str]]
    separator: str = ","
    remarks: list[str] = []
    columns: list[Column] = []
    choice: Choice = Choice()
    source: bytes = b""
    indexes: list[int] = []

    @property
    def doubts(self) -> list[Column]:
        """The columns about which the user must be asked. A sheet that has any is never paid."""
        return [column for column in self.columns if column.cause]

    def shown_places(self) -> list[int]:
        """The indexes of the columns. Those that are paid or asked about come first, to stay in sight."""
        asked = {column.title for column in self.doubts}
        is_other = [title.strip() not in asked for title in self.header]
        return sorted(range(len(self.header)), key=lambda place: (place not in self.places, is_other[place]))

    def shown_columns(self) -> list[tuple[str, str]]:
        """The title of each column, with the field that was read from it: "from", "to", "amount", or ""."""
        roles = dict(zip(self.places, ("from", "to", "amount"), strict=True))
        return [(self.header[place], roles.get(place, "")) for place in self.shown_places()]


class _Summary(msgspec.Struct):
    remarks: list[str] = []
    indexes: list[int] = []


def decode(stored: bytes | None, columns: Iterable[Sequence[int]]) -> Sheet:
    """Decode the :class:`Sheet` that was stored for an uploaded file of transfers.

    If the transfers came without a file, ``stored`` is None. A sheet is then built from ``columns``, which
    are the senders, the receivers and the amounts.
    """
    return of_columns(columns) if stored is None else msgspec.msgpack.decode(stored, type=Sheet)


def remarks_of(stored: bytes | None) -> list[str]:
    return [] if stored is None else msgspec.msgpack.decode(stored, type=_Summary).remarks


def indexes_of(stored: bytes) -> list[int]:
    return msgspec.msgpack.decode(stored, type=_Summary).indexes


def of_table(table: TransferTable, decision: Decision) -> Sheet:
    """Build the stored form of an uploaded ``table``, with the rows that ``decision`` selects for payment.

    A status column from an earlier download is left out, since the new statuses will replace it.
    """
    titles = table.header or [""] * table.places[0] + _PLAIN_HEADER
    rows = [table.rows[index] for index in decision.rows]
    kept = [
        place
        for place, title in enumerate(titles)
        if not marks.is_only_own(title, {cells[place].strip() for cells in rows})
    ]
    if len(kept) < len(titles):
        rows = [[cells[place] for place in kept] for cells in rows]
    sender, receiver, amount = map(kept.index, table.places)
    header, places = [titles[place] for place in kept], (sender, receiver, amount)
    lines = [table.lines[index] for index in decision.rows]
    return Sheet(header, places, lines, rows, table.separator, decision.remarks, indexes=decision.rows)


def of_columns(columns: Iterable[Sequence[int]]) -> Sheet:
    rows = [[*map(str, transfer)] for transfer in zip(*columns, strict=True)]
    return Sheet(_PLAIN_HEADER, (0, 1, 2), list(range(1, len(rows) + 1)), rows)


def as_csv(sheet: Sheet, statuses: list[str], indexes: Iterable[int]) -> str:
    own_title, other_title = marks.OWN_TITLES
    is_taken = own_title in map(normalise, sheet.header)
    rows = [[*sheet.rows[index], statuses[index]] for index in indexes]
    make_numbers_readable(rows, sheet.places)
    header = [*sheet.header, other_title if is_taken else own_title]
    text = csv_text([header, *rows], sheet.separator, "\r\n", has_numbers_as_text=True)
    return text if text.isascii() else f"\ufeff{text}"  # without this mark, Excel misreads UTF-8
