"""Reads a file that has neither set numbers nor live nodes: a table of transfers, or a list of commands."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from consensus.course.testset.commands import Command, read_commands
from consensus.course.testset.csvtext import COMMENT, tidy
from consensus.course.testset.errors import Cell, FaultError, Row
from consensus.text_files import transfer_table
from consensus.text_files.transfer_table import TableError, TransferTable

_HEADING_OF_SETS: Final = re.compile(r"(test ?)?set ?(number|no\.?|#)?|live ?(nodes|servers)", re.IGNORECASE)
_PART_OF_A_COMMAND: Final = re.compile(r"\w\s*[,;]\s*\w+\s*[,;]\s*-?\d|(?<![\w ])\s*\(\s*\d|\d\s*,\s*\d+\)")
_TAB_BETWEEN_NUMBERS: Final = re.compile(r"(?<=\d)\t(?=\d)")
_BEGINS_LIKE_A_COMMAND: Final = re.compile(r"[\[{]?\s*\(\s*\d")


def names_sets(rows: Iterable[Row]) -> bool:
    """Whether the file is meant to have sets. Its transfers must then not be run as one list."""
    return any(_HEADING_OF_SETS.fullmatch(tidy(cell).text) for row in rows for cell in row)


def table_of_transfers(data: bytes, rows_max: int) -> TransferTable | None:
    """None if the file has neither the header nor the numbers of such a table.

    Raises:
        TableError: it has, but cannot be paid.
    """
    try:
        table = transfer_table.read(data, rows_max)
    except TableError as error:
        if error.is_of_transfers:
            raise
        return None
    return None if any(_HEADING_OF_SETS.fullmatch(title.strip()) for title in table.header) else table


def commands_of(table: TransferTable) -> Iterator[Command]:
    columns = (table.lines, table.senders, table.receivers, table.amounts)
    for line, sender, receiver, amount in zip(*columns, strict=True):
        yield Command(f"({sender}, {receiver}, {amount})", "transfer", line, 1, (sender, receiver), amount)


def first_command_row(rows: list[Row]) -> int | None:
    """Where a list of commands begins, below any titles. None if these rows are not such a list."""
    for index, row in enumerate(rows):
        line = _as_one_cell(row)
        text = COMMENT.sub("", line.text)
        try:
            # Three bare numbers are a row of a table, whose header may put them in another order.
            if any("(" in each.text or each.kind != "transfer" for each in read_commands(line)):
                return index
        except FaultError:
            if _BEGINS_LIKE_A_COMMAND.match(text) and sum(bool(cell.text.strip()) for cell in row) == 1:
                return index  # it is mistyped, which reading it will say
        if _PART_OF_A_COMMAND.search(text):
            return None  # no title: leaving it out would lose a command
    return None


def listed_commands(rows: Iterable[Row]) -> Iterator[Command]:
    for row in rows:
        yield from read_commands(_as_one_cell(row))


def _as_one_cell(row: Row) -> Cell:
    """A spreadsheet splits ``(1,2,5)`` into three cells."""
    filled = [cell for cell in row if cell.text.strip()] or row[:1]
    texts = (cell.text for cell in row[row.index(filled[0]) : row.index(filled[-1]) + 1])
    return tidy(filled[0]._replace(text=_TAB_BETWEEN_NUMBERS.sub(",", ",".join(texts))))
