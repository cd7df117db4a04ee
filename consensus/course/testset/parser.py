"""Parses a CSV file of test sets.

The file has three columns, under any names: set number, commands and live nodes. A set's number and live
nodes appear in its first row, and may be repeated in its other rows. A file with only commands is one set:
see :mod:`~consensus.course.testset.plain_list`.

:mod:`~consensus.course.testset.columns` finds the columns, and :mod:`~consensus.course.testset.commands`
parses the commands.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

import msgspec

from consensus import project
from consensus.course.testset import plain_list
from consensus.course.testset.columns import (
    HEAD_ROWS,
    Columns,
    byzantine_error,
    find_columns,
    is_decoration,
    is_header,
    is_node_list,
    is_row_of_a_set,
    is_whole_list,
    titles_above,
)
from consensus.course.testset.commands import (
    Command,
    node_list,
    read_commands,
)
from consensus.course.testset.csvtext import BYTES_MAX, Table, decode, tidy
from consensus.course.testset.errors import Cell, FaultError, Row, cell_error
from consensus.files import read_start, transfer_table
from consensus.files.numbers import whole_number
from consensus.files.transfer_table import TableError
from consensus.protocol.types import AccountId, NodeId

COMMANDS_MAX: Final = 100_000
TOO_MANY_MESSAGE: Final = f"more than {COMMANDS_MAX:,} commands; split the file"

_ACCOUNT_OR_AMOUNT: Final = re.compile(r"\d|^\s*[A-J]\b")
_SET_NUMBER_PREFIX: Final = re.compile(r"(?:test)?\s*(?:set|case)?\s*#?\s*", re.IGNORECASE)


class TestSet(msgspec.Struct, frozen=True):
    """Commands to run on a freshly reset bank. Only the ``live`` nodes are up at the start.

    Attributes:
        line, live_column: where the list of live nodes is in the file.
        one_cluster: whether the file is written for a bank of one cluster.
        leaders: the nodes that the file names as leaders in an extra column. Used only for remarks.
        highest_account: the highest account id in the whole file. Used only for remarks.
        all_live: whether the file lists no live nodes. ``live`` is then empty until :meth:`on` fills it in.
        remarks: notes on the lines above the file's first set that were skipped.
    """

    __test__ = False  # for pytest: not a class of tests

    number: int
    live: tuple[NodeId, ...]
    commands: list[Command]
    line: int
    live_column: int
    one_cluster: bool = False
    leaders: tuple[NodeId, ...] = ()
    highest_account: int = 0
    all_live: bool = False
    remarks: tuple[str, ...] = ()

    @property
    def accounts(self) -> list[AccountId]:
        """The accounts that its commands name, in ascending order."""
        return sorted({account for command in self.commands for account in command.accounts})

    def on(self, nodes: Iterable[NodeId]) -> TestSet:
        """This set for a bank with ``nodes``: if the file lists no live nodes, all of ``nodes`` are live."""
        return msgspec.structs.replace(self, live=tuple(nodes)) if self.all_live else self


def read(path: Path) -> list[TestSet]:
    return parse(read_data(path))


def read_data(path: Path) -> bytes:
    """Read a file of test sets. For a missing ``testcases/NAME``, read the one that ships with the bank."""
    shipped = project.folder() / path
    if path.parent == Path("testcases") and not path.exists() and shipped.exists():
        path = shipped
    return read_start(path, BYTES_MAX)


def parse(data: bytes) -> list[TestSet]:
    """The sets in file order. The first error raises :class:`FaultError`."""
    decoded = decode(data)
    try:
        return _sets_in(data, decoded.text)
    except FaultError as error:
        if isinstance(error.__cause__, TableError):  # which has the advice, if that applies
            raise
        raise FaultError(error.line, error.column, error.cause + decoded.advice_on(error.line)) from error


def _sets_in(data: bytes, text: str) -> list[TestSet]:
    first_rows, table = _first_rows_and_others(text)
    try:
        columns = find_columns(first_rows)
    except FaultError as error:
        sets = [_plain_set(data, first_rows, table, error)]
    else:
        try:
            sets = _read_sets(first_rows, table, columns)
        except FaultError as error:
            sets = [_table_with_headings_like_sets(data, first_rows[: columns.first], error)]
    accounts = (account for each in sets for command in each.commands for account in command.accounts)
    highest_account = max(accounts, default=0)
    return _mark_one_cluster(
        [msgspec.structs.replace(each, highest_account=highest_account) for each in sets]
    )


def has_sets(data: bytes) -> bool:
    """Whether the file can be read as sets with numbers and live nodes, whatever other columns it has."""
    try:
        first_rows, table = _first_rows_and_others(decode(data).text)
        return bool(_read_sets(first_rows, table, find_columns(first_rows)))
    except FaultError:
        return False


def _first_rows_and_others(text: str) -> tuple[list[Row], Table]:
    if not text.strip():
        raise FaultError(1, 1, "the file is empty")
    table = Table(text)
    first_rows = list(islice(table, HEAD_ROWS))
    if all(len(row) == 1 for row in first_rows):
        # If a spreadsheet opened the file with the wrong separator and saved it, each row is one quoted cell.
        # Parse the contents of these cells as the real rows.
        table = Table("".join(_on_their_lines(row[0] for row in chain(first_rows, table))))
        first_rows = list(islice(table, HEAD_ROWS))
    return first_rows, table


def _on_their_lines(cells: Iterable[Cell]) -> Iterator[str]:
    """Yield the text of each cell, preceded by enough line breaks to put it on its original line.

    Errors in the joined text then have the right line numbers.
    """
    line = 1
    for cell in cells:
        yield "\n" * (cell.line - line) + cell.text
        line = cell.line + cell.text.count("\n")


def _plain_set(data: bytes, first_rows: list[Row], other_rows: Table, error_as_sets: FaultError) -> TestSet:
    """Read a file that is not divided into sets as one set: a list of commands, or a table of transfers.

    If the file is neither, raise the error for the form that it seems meant to have, which may be
    ``error_as_sets``.
    """
    has_row_of_a_set = any(map(is_row_of_a_set, first_rows))
    if not has_row_of_a_set and (first := plain_list.first_command_row(first_rows)) is not None:
        listed = plain_list.listed_commands(chain(first_rows[first:], other_rows))
        commands = list(islice(listed, COMMANDS_MAX + 1))
        if len(commands) > COMMANDS_MAX:
            raise FaultError(commands[-1].line, commands[-1].column, TOO_MANY_MESSAGE)
        return _set_with_all_live(commands, plain_list.title_remarks(first_rows[:first], "list"))
    try:
        return _set_of_table(data)
    except TableError as error:
        has_accounts = any(_ACCOUNT_OR_AMOUNT.search(cell.text) for row in first_rows for cell in row)
        may_be_plain = has_accounts and not has_row_of_a_set and not any(map(is_header, first_rows))
        if not (error.is_of_transfers or may_be_plain):
            raise error_as_sets from None
        if error.line is None:
            raise FaultError(1, 1, f"the file {error}") from error
        raise FaultError(error.line, plain_list.column_of(error, decode(data).text), error.cause) from error


def _table_with_headings_like_sets(data: bytes, top_rows: list[Row], error_as_sets: FaultError) -> TestSet:
    """Read a file whose headings suggest sets as a table of transfers, or else raise ``error_as_sets``.

    A table of transfers may have further columns, such as ``id``, ``transaction`` and ``active``.
    """
    if any(transfer_table.is_header([cell.text for cell in row]) for row in top_rows):
        with suppress(TableError, FaultError):
            return _set_of_table(data)
    raise error_as_sets


def _set_of_table(data: bytes) -> TestSet:
    table = plain_list.table_of_transfers(data, COMMANDS_MAX)
    return _set_with_all_live(list(plain_list.commands_of(table)), tuple(table.remarks))


def _set_with_all_live(commands: list[Command], remarks: tuple[str, ...]) -> TestSet:
    return TestSet(1, (), commands, commands[0].line, 1, all_live=True, remarks=remarks)


def _read_sets(first_rows: list[Row], table: Table, columns: Columns) -> list[TestSet]:
    reader = _Reader(columns)
    for row in chain(first_rows[columns.first :], table):
        reader.read(row)
    remarks = plain_list.title_remarks(titles_above(first_rows, columns), "sets")
    return [msgspec.structs.replace(first, remarks=remarks) for first in reader.sets[:1]] + reader.sets[1:]


def _mark_one_cluster(sets: list[TestSet]) -> list[TestSet]:
    """Set ``one_cluster`` on every set if any command is LF or names its accounts by letters."""
    commands = [command for test_set in sets for command in test_set.commands]
    one_cluster_commands = [command for command in commands if command.implies_one_cluster]
    if not one_cluster_commands:
        return sets
    uses_letters = any(command.accounts for command in one_cluster_commands)
    for command in commands:
        if uses_letters and command.accounts and not command.implies_one_cluster:
            cause = f"account {command.accounts[0]} is a number, but other rows name accounts by letters"
            raise FaultError(command.line, command.column, cause)
    return [msgspec.structs.replace(test_set, one_cluster=True) for test_set in sets]


def _parse_set_number(cell: Cell) -> int | None:
    number = whole_number(_SET_NUMBER_PREFIX.sub("", cell.text, count=1))
    return number if number is not None and 0 <= number < 10**9 else None


def _nodes_if_any(cell: Cell) -> tuple[NodeId, ...]:
    try:
        return node_list(cell)
    except FaultError:
        return ()


class _Reader:
    def __init__(self, columns: Columns) -> None:
        self.sets: list[TestSet] = []
        self._columns = columns
        self._set_numbers: set[int] = set()
        self._command_count = 0
        # The set number and the live nodes, as written in the first row of the current set.
        self._set_number_text = self._live_text = ""
        self._up_nodes: set[NodeId] | None = set()
        """The nodes that are up after the most recently read row.

        It is None after LF (the leader fails), because the parser cannot know which node that is.
        """

    def read(self, row: Row) -> None:
        number_cell, commands_cell, live_cell = self._pick_cells(row)
        if number_cell.text and number_cell.text != self._set_number_text:
            if _parse_set_number(number_cell) is None and is_decoration(row):
                return  # a comment, a horizontal rule, or a repeated header
            self._begin_set(number_cell, live_cell, row)
        elif not self.sets and (commands_cell.text or live_cell.text):
            if commands_cell.text:
                raise cell_error(commands_cell, "a command before the first set number")
            raise cell_error(live_cell, "live nodes before the first set number")
        up_before = self._up_nodes
        if commands_cell.text:
            commands = list(islice(read_commands(commands_cell), COMMANDS_MAX + 1 - self._command_count))
            self._command_count += len(commands)
            if self._command_count > COMMANDS_MAX:
                raise cell_error(commands_cell, TOO_MANY_MESSAGE)
            self.sets[-1].commands.extend(commands)
            if faults := [command for command in commands if command.is_fault]:
                self._track_live_nodes(faults)
        if live_cell.text and live_cell.text != self._live_text:
            self._check_live_nodes(live_cell, up_before)

    def _pick_cells(self, row: Row) -> tuple[Cell, Cell, Cell]:
        table_width = self._columns.width
        extra_cells = [cell for cell in map(tidy, row[table_width:]) if cell.text]
        extra_texts = [cell.text for cell in extra_cells]
        if (
            len(extra_texts) > 1
            and all(map(is_node_list, extra_texts))
            and any(map(is_whole_list, extra_texts))
        ):
            raise byzantine_error(row)
        for position, cell in enumerate(extra_cells):
            if position or not self._may_list_leaders(cell, row):
                cause = f"more than {table_width} columns; put commas into quotes or brackets"
                raise cell_error(cell, f"{cause}, and give comment columns a heading")
        indexes = self._columns.indexes
        if len(row) <= max(indexes):
            last_cell = row[-1]
            row = row + [Cell("", last_cell.line, last_cell.column + len(last_cell.text))] * table_width
        number_index, commands_index, live_index = indexes
        return tidy(row[number_index]), tidy(row[commands_index]), tidy(row[live_index])

    def _may_list_leaders(self, cell: Cell, row: Row) -> bool:
        """Whether an extra ``cell`` of a row is a separate list of nodes, which may name the leaders.

        The alternative is that it continues an unquoted list of live nodes, which the commas have split into
        cells.
        """
        if not is_node_list(cell.text):
            return False
        if cell.text[0] in "[{":
            return True
        nodes, live_cell = set(_nodes_if_any(cell)), tidy(row[self._columns.indexes[-1]])
        return bool(nodes) and (live_cell.text[:1] in ("[", "{") or nodes <= set(_nodes_if_any(live_cell)))

    def _begin_set(self, number_cell: Cell, live_cell: Cell, row: Row) -> None:
        number = _parse_set_number(number_cell)
        if number is None:
            raise cell_error(
                number_cell, f"the set number must be a whole number, not {number_cell.text!r:.40}"
            )
        if self.sets and number == self.sets[-1].number:
            return
        if number in self._set_numbers:
            raise cell_error(
                number_cell, f"set {number} occurs twice, with other sets between; give each its own number"
            )
        nodes = node_list(live_cell)
        self._set_numbers.add(number)
        self._set_number_text = number_cell.text
        other_cells = [tidy(cell) for index, cell in enumerate(row) if index not in self._columns.indexes]
        lists = [_nodes_if_any(cell) for cell in other_cells if is_node_list(cell.text)]
        leaders = next((listed for listed in lists if listed and set(listed) <= set(nodes)), ())
        self.sets.append(TestSet(number, nodes, [], live_cell.line, live_cell.column, leaders=leaders))
        self._live_text, self._up_nodes = live_cell.text, set(nodes)

    def _track_live_nodes(self, faults: list[Command]) -> None:
        if self._up_nodes is None or not all(command.node for command in faults):  # LF names no node
            self._up_nodes = None
            return
        last_kind = {command.node: command.kind for command in faults}
        recovered = {node for node, kind in last_kind.items() if kind == "recover"}
        self._up_nodes = (self._up_nodes - last_kind.keys()) | recovered

    def _check_live_nodes(self, live_cell: Cell, up_before: set[NodeId] | None) -> None:
        """Check a list of live nodes in a later row of a set.

        It must match the nodes that are live at the start of the set, just before this row, or just after it.
        """
        listed_nodes = set(node_list(live_cell))
        up_after = self._up_nodes
        if up_after is not None and listed_nodes not in (set(self.sets[-1].live), up_before, up_after):
            cause = f"the live nodes of set {self.sets[-1].number} change here without F or R"
            raise cell_error(live_cell, f"{cause}; write F(n3) where a node fails, or begin a new set")
