"""Reads a file that has neither set numbers nor live nodes: a table of transfers, or a list of commands.

Lines above the first transfer are skipped as titles. But if such a line could affect the payments, such as a
mistyped command, the file is refused.
"""

import re
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

from consensus.course.testset import columns
from consensus.course.testset.commands import Command, read_commands
from consensus.course.testset.csvtext import Table, tidy
from consensus.course.testset.errors import Cell, FaultError, Row, cell_error
from consensus.files import legends, transfer_table
from consensus.files.tables import HEADER_LINES, find_header
from consensus.files.transfer_table import TableError, TransferTable
from consensus.files.typed_lists import COMMENT, letter_account

_SAMPLED_COMMANDS: Final = 1_000
"""The most commands to parse in a line, when deciding whether the line is a title or a list of commands."""
_ACCOUNT: Final = r"(?:\d++|[a-j]|s\d++)\b"
_VERB: Final = r"(?:transfer|send|pay|tx|balance|read|print\w++|fail|recover|[tfr])"
_OPENING: Final = rf"(?:\w*+|{_VERB}\s++)\(\s*+"
_SURELY_A_COMMAND: Final = re.compile(
    "|".join(
        (
            rf"^{_OPENING}{_ACCOUNT}[\s,;]++{_ACCOUNT}[\s,;]++\W?\d{{1,3}}\b",  # trasnfer(A, C 5)
            rf"^{_OPENING}{_ACCOUNT}\s*+[,;]\s*+{_ACCOUNT}\s*+[,;]\s*+\W?\d",  # (1, 2, 2000)
            rf"^(?:send|transfer)(?:\s++(?!0){_ACCOUNT}){{2}}\s++(?!20\d\d$)\d++$",  # send 1 2 5
            r"^(?:f|r|fail|recover)\s*+[(\[]\s*+[ns]\d",  # F(n1, which decides what can be paid
        )
    ),
    re.IGNORECASE,
)
"""Matches a line that is certainly a command, perhaps mistyped. It is never skipped as a title."""
_LIKE_A_COMMAND: Final = re.compile(
    "|".join(
        (
            _SURELY_A_COMMAND.pattern,
            rf"\(\s*+{_ACCOUNT}[\s,;]++{_ACCOUNT}[\s,;]++\W?\d",  # pay Ann (A, C 5)
            r"^\((?:[^,;)]*+[,;]){2}\D*+\d",  # (alice, bob, $5)
            rf"^(?:{_VERB}\s++)?{_ACCOUNT}(?:[\s,;→]|->)++{_ACCOUNT}(?:[\s,;:]++\S++)?$",  # pay 1 2 5
            r"^[\[{]?\s*+\(\s*+\d",  # (1 2
            rf"^{_VERB}\s*+[(\[]\s*+[a-z]?\d",  # balance(1
            rf"^\w*+\(\s*+{_ACCOUNT}[\s,;]++{_ACCOUNT}",  # (A, C)
            r"^(?:(?:[a-z]?\d\w*+|[a-z])\s++){2,}\d++$",  # 1 2O 5
        )
    ),
    re.IGNORECASE,
)
_MONTH: Final = re.compile(r"(?:[a-z]{2,}\s++)?(?:0?[1-9]|1[0-2])\s++20\d\d", re.IGNORECASE)
"""Matches a month such as "Pay 12 2027".

Without brackets, commas or a third value, such a line is taken for a title and not for a mistyped command.
"""
_PART_OF_A_COMMAND: Final = re.compile(r"\w\s*[,;]\s*\w+\s*[,;]\s*-?\d|(?<![\w ])\s*\(\s*\d|\d\s*,\s*\d+\)")
"""Matches a fragment of a command, such as ``1, 2, 3`` or ``(1``.

A line with such a fragment above a list of commands may be a mistyped transfer, so the file is refused. Above
a table, the line is skipped as a title.
"""
_NODE: Final = r"[ns]\d\d?(?!\d)"
_LIVE_NODES: Final = re.compile(
    rf"(?:\b(?:a?live|active|running)|^up|\b(?:nodes?|servers?|replicas?)\s++(?:\w++\s++)?up)"
    rf"[\s_]*+(?:nodes?|servers?|replicas?)?\s*+[:=,;\[{{(][\W_]*+{_NODE}"
    r"|\b(?:a?live|active|running)[\s_]*+(?:nodes?|servers?|replicas?)[\W_]*+(?:[a-z]++\s?)?\d"
    r"|^(?:a?live|nodes|servers|replicas)\s*+[:=][\W_]*+\d++[\s,;]++\d"
    rf"|^\W*+(?:n\d\d?\b\W*+){{2,}}$|^[\[{{]\s*+(?:n\d\d?\W*+$|{_NODE}[\s,;-]++{_NODE})"
    rf"|\b(?:nodes|servers|replicas)\W*+{_NODE}",
    re.IGNORECASE,
)
_MAY_BE_LIVE_NODES: Final = re.compile(
    rf"{_LIVE_NODES.pattern}|[\[{{]\s*+{_NODE}[\s,;]++{_NODE}|\bn\d\d?[\s,;]++n\d\d?\b", re.IGNORECASE
)
"""Matches what may be a list of live nodes, such as "n1, n2".

Above a list of commands, such a line is refused. Above a table's header it is not, since anything might be
numbered like that.
"""
_TAB_BETWEEN_NUMBERS: Final = re.compile(r"(?<=\d)\t(?= *\d)")
_SPACED_TRANSFER: Final = re.compile(rf"({_ACCOUNT})[^\S\n]+({_ACCOUNT})[^\S\n]+(\d+)", re.IGNORECASE)


def table_of_transfers(data: bytes, rows_max: int, *, is_whole: bool = True) -> TransferTable:
    """Parse ``data`` as a plain table with one transfer in each row.

    Raises ``TableError`` if it is no such table, and ``FaultError`` if it seems meant to hold test sets.
    """
    table = transfer_table.read(data, rows_max, allows_letters=True, is_whole=is_whole)
    for line, cells, *_ in table.titles:
        title = _as_one_cell([Cell(text, line, 1) for text in cells])
        _refuse_live_nodes(title, _LIVE_NODES)
        if _SURELY_A_COMMAND.search(_without_comment(title)):
            raise cell_error(title, f"{title.text!r:.40} may be a command, which a table cannot have")
    header, first_row = ([Cell(text, 1, 1) for text in cells] for cells in (table.header, table.rows[0]))
    if columns.names_sets(header, first_row):
        cause = (
            "the headings name test sets or live nodes, so this is not a plain list of transfers. "
            "Test sets have each transfer in one cell, such as (1, 2, 5), below the header "
            f"{columns.STANDARD_HEADER}"
        )
        raise FaultError(table.header_line, 1, cause)
    return table


def column_of(error: TableError, text: str) -> int:
    """The column in the file's ``text`` at which the cell that caused ``error`` begins, counted from 1.

    It is 1 if the error concerns the whole row.
    """
    if error.place is None:
        return 1
    with suppress(FaultError):  # these rows are stricter about quotes than those that were read
        for row in Table(text):
            if row[0].line != error.line:
                continue
            starts = [cell.column + len(cell.text) - len(cell.text.lstrip()) for cell in row]
            if sum(bool(cell.text.strip()) for cell in row) < 3 and (words := _words_of(row))[2:]:
                starts = words
            return starts[min(error.place, len(starts) - 1)]
    return 1


def _words_of(row: Row) -> list[int]:
    return [cell.column + word.start() for cell in row for word in re.finditer(r"\S+", cell.text)]


def commands_of(table: TransferTable) -> Iterator[Command]:
    values = (table.lines, table.rows, table.senders, table.receivers, table.amounts)
    has_letters = letter_account(table.rows[0][table.places[0]].strip()) is not None
    for line, cells, sender, receiver, amount in zip(*values, strict=True):
        names = [cells[place].strip() for place in table.places[:2]] if has_letters else [sender, receiver]
        yield Command(f"({names[0]}, {names[1]}, {amount})", "transfer", line, 1, (sender, receiver), amount)


def first_command_row(rows: list[Row]) -> int | None:
    """The index of the row at which a list of commands begins, below any titles; None if there is no list.

    Raises:
        FaultError: a line above the list cannot safely be skipped as a title.
    """
    lines = list(map(_as_one_cell, rows))
    rank, header = find_header(rows, lambda row: (transfer_table.is_header([cell.text for cell in row]),))
    for index, line in enumerate(lines):
        if _begins_list(line, is_above_header=index < header):
            for title in lines[:index]:
                _refuse_unless_title(title)
            return index
        is_below_header = any(rank) and index > header
        if is_below_header and len(rows[index]) > 2 and re.search(r"\d", _without_comment(line)):
            return None  # the first row of a table
    return None


def _begins_list(line: Cell, *, is_above_header: bool) -> bool:
    """Whether ``line`` can be the first line of a list of commands: it has a command, perhaps mistyped.

    Three numbers without parentheses do not count, since they are read as a row of a table.
    """
    try:
        return any("(" in each.text or each.kind != "transfer" for each in _first_commands(line))
    except FaultError:
        text = _without_comment(line)
        mistyped = _SURELY_A_COMMAND if is_above_header else _LIKE_A_COMMAND
        return bool(re.match(r"[\[{]?\s*+[a-zA-Z]*+\(", text) and mistyped.search(text))


def _first_commands(line: Cell) -> list[Command]:
    return list(islice(read_commands(line), _SAMPLED_COMMANDS))


def _refuse_unless_title(line: Cell) -> None:
    _refuse_live_nodes(line, _MAY_BE_LIVE_NODES)
    _refuse_other_legend(line)
    text = _without_comment(line)
    if (_LIKE_A_COMMAND.search(text) or _PART_OF_A_COMMAND.search(text)) and not _MONTH.fullmatch(text):
        _first_commands(line)  # says what is mistyped
        raise cell_error(line, f"{text!r:.40} may be a transfer; put it into brackets, like those below")


def _refuse_other_legend(line: Cell) -> None:
    if legends.contradicts_plain_order(line.text):
        cause = "seems to name other values or another order than (sender, receiver, amount)"
        raise cell_error(line, f"{line.text!r:.40} {cause}, which every command has")


def _refuse_live_nodes(line: Cell, pattern: re.Pattern[str]) -> None:
    if pattern.search(_without_comment(line)):
        cause = "names live nodes, but in a plain list all are live; write F(n1) for each that is not"
        raise cell_error(line, f"{line.text!r:.40} {cause}")


def title_remarks(titles: list[Row], above: str) -> tuple[str, ...]:
    """A remark for the user that names the rows in ``titles``, which the parser has skipped.

    ``above`` says what they stand above. If all are empty or comments, there is no remark.
    """
    lines = [line for line in map(_as_one_cell, titles) if _without_comment(line)]
    if not lines:
        return ()
    return (transfer_table.title_remark([each.line for each in lines], lines[0].text, above),)


def listed_commands(rows: Iterable[Row]) -> Iterator[Command]:
    """Yield the commands of a file that is a plain list.

    A transfer without parentheses is read as sender, receiver, amount. If a comment above it seems to name
    another order, that raises :class:`FaultError`.
    """
    comments: deque[Cell] = deque(maxlen=HEADER_LINES)
    for line in map(_as_one_cell, rows):
        commands = read_commands(line)
        if (first := next(commands, None)) is None:
            comments.append(line)
            continue
        if first.kind == "transfer" and "(" not in first.text:
            while comments:
                _refuse_other_legend(comments.pop())
        yield first
        yield from commands


def _without_comment(line: Cell) -> str:
    return COMMENT.sub("", line.text).strip()


def _as_one_cell(row: Row) -> Cell:
    """Join a row's cells, since a spreadsheet splits ``(1,2,5)`` into three. ``1 2 5`` becomes ``1,2,5``."""
    filled = [cell for cell in row if cell.text.strip()] or row[:1]
    texts = (cell.text for cell in row[row.index(filled[0]) : row.index(filled[-1]) + 1])
    line = tidy(filled[0]._replace(text=_TAB_BETWEEN_NUMBERS.sub(",", ",".join(texts))))
    if spaced := _SPACED_TRANSFER.fullmatch(_without_comment(line)):
        return line._replace(text=",".join(spaced.groups()))
    return line
