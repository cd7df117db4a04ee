"""Reads a file that has neither set numbers nor live nodes: a table of transfers, or a list of commands.

A line above the first transfer is left out as a title only if it cannot be meant to change what is paid.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from consensus.course.testset import columns
from consensus.course.testset.commands import Command, read_commands
from consensus.course.testset.csvtext import COMMENT, tidy
from consensus.course.testset.errors import Cell, FaultError, Row, cell_error
from consensus.text_files import transfer_table
from consensus.text_files.headers import HEADER_LINES
from consensus.text_files.transfer_table import TransferTable
from consensus.text_files.typed_lists import letter_account

_ACCOUNT: Final = r"(?:\d++|[a-j]|s\d++)\b"
_VERB: Final = r"(?:transfer|send|pay|tx|balance|read|print\w++|fail|recover|[tfr])"
_LIKE_A_PAYMENT: Final = re.compile(
    "|".join(
        (
            rf"\(\s*+{_ACCOUNT}[\s,;]++{_ACCOUNT}[\s,;]++\W?\d",  # trasnfer(A, C 5)
            r"^\((?:[^,;]*+[,;]){2}\D*+\d",  # (alice, bob, $5)
            rf"^(?:{_VERB}\s++)?{_ACCOUNT}(?:[\s,;→]|->)++{_ACCOUNT}(?:[\s,;:]++\S++)?$",  # send 1 2 5
            r"^(?:f|r|fail|recover)\s*+[(\[]\s*+[ns]\d",  # F(n1, which decides what can be paid
        )
    ),
    re.IGNORECASE,
)
"""No title, not even above a table."""
_LIKE_A_COMMAND: Final = re.compile(
    "|".join(
        (
            _LIKE_A_PAYMENT.pattern,
            r"^[\[{]?\s*+\(\s*+\d",  # (1 2
            rf"^{_VERB}\s*+[(\[]\s*+[a-z]?\d",  # balance(1
            rf"^\w*+\(\s*+{_ACCOUNT}[\s,;]++{_ACCOUNT}",  # (A, C)
            r"^(?:(?:[a-z]?\d\w*+|[a-z])\s++){2,}\d++$",  # 1 2O 5
        )
    ),
    re.IGNORECASE,
)
_PART_OF_A_COMMAND: Final = re.compile(r"\w\s*[,;]\s*\w+\s*[,;]\s*-?\d|(?<![\w ])\s*\(\s*\d|\d\s*,\s*\d+\)")
"""Above a list of commands, a line with this is no title. The title of a table may look so."""
_LIVE_NODES: Final = re.compile(
    r"\b(?:a?live|active|running|up)[\s_]*+(?:nodes?|servers?|replicas?)?\s*+[:=,;\[{(][\W_]*+[ns]\d"
    r"|\b(?:a?live|active|running)[\s_]*+(?:nodes?|servers?|replicas?)[\W_]*+(?:[a-z]++\s?)?\d"
    r"|^(?:a?live|nodes|servers|replicas)\s*+[:=][\W_]*+\d++[\s,;]++\d"
    r"|[\[{]\s*+(?:n\d|s\d++[\s,;]++s\d)|\bn\d++[\s,;-]++n\d",
    re.IGNORECASE,
)
_TAB_BETWEEN_NUMBERS: Final = re.compile(r"(?<=\d)\t(?= *\d)")
_SPACED_TRANSFER: Final = re.compile(rf"({_ACCOUNT})[^\S\n]+({_ACCOUNT})[^\S\n]+(\d+)", re.IGNORECASE)


def table_of_transfers(data: bytes, rows_max: int) -> TransferTable:
    """Raises ``TableError`` if the file is no such table, and ``FaultError`` if it is meant to have sets."""
    table = transfer_table.read(data, rows_max, allows_letters=True)
    for line, cells, *_ in table.titles:
        title = _as_one_cell([Cell(text, line, 1) for text in cells])
        _refuse_live_nodes(title)
        if _LIKE_A_PAYMENT.search(_without_comment(title)):
            raise cell_error(title, f"{title.text!r:.40} may be a command, which a table cannot have")
    header, first_row = ([Cell(text, 1, 1) for text in cells] for cells in (table.header, table.rows[0]))
    if columns.names_sets(header, first_row):
        cause = (
            "the headings name test sets or live nodes, so this is no list to pay. Test sets have each "
            f"transfer in one cell, such as (1, 2, 5), below the header {columns.STANDARD_HEADER}"
        )
        raise FaultError(table.header_line, 1, cause)
    return table


def commands_of(table: TransferTable) -> Iterator[Command]:
    values = (table.lines, table.rows, table.senders, table.receivers, table.amounts)
    has_letters = letter_account(table.rows[0][table.places[0]].strip()) is not None
    for line, cells, sender, receiver, amount in zip(*values, strict=True):
        names = [cells[place].strip() for place in table.places[:2]] if has_letters else [sender, receiver]
        yield Command(f"({names[0]}, {names[1]}, {amount})", "transfer", line, 1, (sender, receiver), amount)


def first_command_row(rows: list[Row]) -> int | None:
    """Where a list of commands begins, below any titles. None if these rows are not such a list.

    Raises:
        FaultError: a line above it is no title.
    """
    lines, has_header = list(map(_as_one_cell, rows)), False
    for index, line in enumerate(lines):
        if _begins_list(line):
            for title in lines[:index]:
                _refuse_unless_title(title)
            return index
        if has_header and len(rows[index]) > 2 and re.search(r"\d", _without_comment(line)):
            return None  # the first row of a table
        has_header |= index < HEADER_LINES and transfer_table.is_header([cell.text for cell in rows[index]])
    return None


def _begins_list(line: Cell) -> bool:
    """Whether it has a command, perhaps mistyped. Three bare numbers are rather a row of a table."""
    try:
        return any("(" in each.text or each.kind != "transfer" for each in read_commands(line))
    except FaultError:
        text = _without_comment(line)
        return bool(re.match(r"[\[{]?\s*+[a-zA-Z]*+\(", text) and _LIKE_A_COMMAND.search(text))


def _refuse_unless_title(line: Cell) -> None:
    _refuse_live_nodes(line)
    if transfer_table.names_another_order(line.text):
        cause = "names another order than (sender, receiver, amount), which is the order of every command"
        raise cell_error(line, f"{line.text!r:.40} {cause}")
    text = _without_comment(line)
    if _LIKE_A_COMMAND.search(text) or _PART_OF_A_COMMAND.search(text):
        read_commands(line)  # says what is mistyped
        raise cell_error(line, f"{text!r:.40} may be a transfer; put it into brackets, like those below")


def _refuse_live_nodes(line: Cell) -> None:
    if _LIVE_NODES.search(_without_comment(line)):
        cause = "names live nodes, but in a plain list all are live; write F(n1) for each that is not"
        raise cell_error(line, f"{line.text!r:.40} {cause}")


def title_remarks(titles: list[Row], above: str) -> tuple[str, ...]:
    """Names those that are neither empty nor comments."""
    lines = [line for line in map(_as_one_cell, titles) if _without_comment(line)]
    if not lines:
        return ()
    return (transfer_table.title_remark([each.line for each in lines], lines[0].text, above).text,)


def listed_commands(rows: Iterable[Row]) -> Iterator[Command]:
    for row in rows:
        yield from read_commands(_as_one_cell(row))


def _without_comment(line: Cell) -> str:
    return COMMENT.sub("", line.text).strip()


def _as_one_cell(row: Row) -> Cell:
    """A spreadsheet splits ``(1,2,5)`` into three cells. ``1 2 5`` becomes ``1,2,5``."""
    filled = [cell for cell in row if cell.text.strip()] or row[:1]
    texts = (cell.text for cell in row[row.index(filled[0]) : row.index(filled[-1]) + 1])
    line = tidy(filled[0]._replace(text=_TAB_BETWEEN_NUMBERS.sub(",", ",".join(texts))))
    if spaced := _SPACED_TRANSFER.fullmatch(_without_comment(line)):
        return line._replace(text=",".join(spaced.groups()))
    return line
