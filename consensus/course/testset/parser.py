"""Parses test sets: tables with set numbers, commands and live nodes, under any column names.

A set's number and live nodes appear in its first row, and may be repeated in its other rows.
:mod:`~consensus.course.testset.columns` finds the columns, and :mod:`~consensus.course.testset.commands`
parses the commands.
"""

from __future__ import annotations

import re
from itertools import chain, islice
from typing import Final

import msgspec

from consensus.course.testset.columns import COLUMNS, HEAD_ROWS, Columns, find_columns, is_decoration, is_list
from consensus.course.testset.commands import LEVELS, Command, parse_command, read_commands
from consensus.course.testset.csvtext import Table, decode
from consensus.course.testset.decoding import tidy
from consensus.course.testset.errors import Cell, FaultError, Row, fault
from consensus.course.testset.node_names import node_list
from consensus.course.testset.usualrows import UsualRows
from consensus.protocol.types import NodeId
from consensus.spreadsheets import whole_number

__all__ = ["COLUMNS", "COMMANDS_MAX", "LEVELS", "Command", "TestSet", "parse", "parse_command"]

COMMANDS_MAX: Final = 100_000
TOO_MANY_MESSAGE: Final = f"more than {COMMANDS_MAX:,} commands; split the file"

_BEFORE_NUMBER: Final = re.compile(r"(?:test)?\s*(?:set|case)?\s*#?\s*", re.IGNORECASE)


class TestSet(msgspec.Struct, frozen=True):
    """Commands to run on a freshly reset bank. Only the ``live`` nodes are up at the start.

    ``line`` and ``live_column`` locate the list of live nodes in the file. ``one_cluster`` is true if the
    file is written for a bank of one cluster.
    """

    __test__ = False  # for pytest: not a class of tests

    number: int
    live: tuple[NodeId, ...]
    commands: list[Command]
    line: int
    live_column: int
    one_cluster: bool = False


def parse(data: bytes) -> list[TestSet]:
    """Parse a file; returns its sets in their order.

    Raises:
        FaultError: the first error, with its line and column.
    """
    text = decode(data)
    if not text.strip():
        raise FaultError(1, 1, "the file is empty")
    table = Table(text)
    head = list(islice(table, HEAD_ROWS))
    if all(len(row) == 1 for row in head):
        # If a spreadsheet opened the file with the wrong separator and saved it, each row is one quoted cell.
        # Parse the contents of these cells as the real rows.
        padding = "\n" * (head[0][0].line - 1)  # keeps the line numbers in errors right
        table = Table(padding + "\n".join(row[0].text for row in chain(head, table)))
        head = list(islice(table, HEAD_ROWS))
    columns = find_columns(head)
    reader = _Reader(columns)
    for row in head[columns.first :]:
        reader.read(row)
    fast_path = UsualRows(table, columns)
    reader.refuse_too_many(fast_path)
    for row in table:
        reader.read(row)
        reader.read_usual(fast_path)
    return _mark_one_cluster(reader.sets)


def _mark_one_cluster(sets: list[TestSet]) -> list[TestSet]:
    """Mark the sets if they are for one cluster, and check that accounts are all letters or all numbers."""
    commands = [command for test_set in sets for command in test_set.commands]
    one_cluster_commands = [command for command in commands if command.one_cluster]
    if not one_cluster_commands:
        return sets
    uses_letters = any(command.accounts for command in one_cluster_commands)
    for command in commands:
        if uses_letters and command.accounts and not command.one_cluster:
            cause = f"account {command.accounts[0]} is a number, but other rows name accounts by letters"
            raise FaultError(command.line, command.column, cause)
    return [msgspec.structs.replace(test_set, one_cluster=True) for test_set in sets]


def _set_number(cell: Cell) -> int | None:
    number = whole_number(_BEFORE_NUMBER.sub("", cell.text, count=1))
    return number if number is not None and 0 <= number < 10**9 else None


class _Reader:
    """Collects the sets of a table row by row."""

    def __init__(self, columns: Columns) -> None:
        self.sets: list[TestSet] = []
        self._columns = columns
        self._set_numbers: set[int] = set()
        self._command_count = 0
        self._number_text = self._live_text = ""
        self._up: set[NodeId] | None = set()
        """The nodes that are up after the last row.

        It is None after LF (the leader fails), because the parser cannot know which node that is.
        """

    def read(self, row: Row) -> None:
        number, commands_cell, live = self._cells(row)
        if number.text and number.text != self._number_text:
            if _set_number(number) is None and is_decoration(row):
                return
            self._begin_set(number, live)
        elif not self.sets and (commands_cell.text or live.text):
            cell, what = (commands_cell, "a command") if commands_cell.text else (live, "live nodes")
            raise fault(cell, f"{what} before the first set number")
        up_before = self._up
        if commands_cell.text:
            commands = read_commands(commands_cell)
            self._command_count += len(commands)
            if self._command_count > COMMANDS_MAX:
                raise fault(commands_cell, TOO_MANY_MESSAGE)
            self.sets[-1].commands.extend(commands)
            for command in commands:
                if command.kind == "fail" or command.kind == "recover":
                    self._track_live_nodes(command)
        if live.text and live.text != self._live_text:
            self._check_live_nodes(live, up_before)

    def refuse_too_many(self, rows: UsualRows) -> None:
        """Reject a file with too many commands early, by counting its fast-path rows without parsing them."""
        place = rows.line_and_column_of(COMMANDS_MAX - self._command_count + 1)
        if place is not None:
            raise FaultError(*place, TOO_MANY_MESSAGE)

    def read_usual(self, rows: UsualRows) -> None:
        """Read rows on the fast path, for as long as they have the common form and belong to the same set."""
        if not self.sets:
            return
        commands = self.sets[-1].commands
        for command in rows.take(self._number_text, self._live_text):
            self._command_count += 1
            if self._command_count > COMMANDS_MAX:
                raise FaultError(command.line, command.column, TOO_MANY_MESSAGE)
            commands.append(command)

    def _cells(self, row: Row) -> tuple[Cell, Cell, Cell]:
        """The row's cells for the set number, the commands and the live nodes. A short row is padded."""
        table_width = self._columns.width
        for cell in row[table_width:]:
            text = tidy(cell).text
            if text and not is_list(text):
                cause = f"more than {table_width} columns; put commas into quotes or brackets"
                raise fault(tidy(cell), f"{cause}, and give comment columns a heading")
        indexes = self._columns.indexes
        if len(row) <= max(indexes):
            end = row[-1]
            row = row + [Cell("", end.line, end.column + len(end.text))] * table_width
        number_index, commands_index, live_index = indexes
        return tidy(row[number_index]), tidy(row[commands_index]), tidy(row[live_index])

    def _begin_set(self, cell: Cell, live: Cell) -> None:
        """Begin the set with this number, unless it is the current one."""
        number = _set_number(cell)
        if number is None:
            raise fault(cell, f"the set number must be a whole number, not {cell.text!r:.40}")
        if self.sets and number == self.sets[-1].number:
            return
        if number in self._set_numbers:
            raise fault(cell, f"set {number} occurs twice, with other sets between; give each its own number")
        nodes = node_list(live)
        self._set_numbers.add(number)
        self._number_text = cell.text
        self.sets.append(TestSet(number, nodes, [], live.line, live.column))
        self._live_text, self._up = live.text, set(nodes)

    def _track_live_nodes(self, command: Command) -> None:
        if self._up is None:
            return
        if command.kind == "recover":
            self._up = self._up | {command.node}
        elif command.node:
            self._up = self._up - {command.node}
        else:  # LF
            self._up = None

    def _check_live_nodes(self, live: Cell, up_before: set[NodeId] | None) -> None:
        """Check a list of live nodes in a later row of a set.

        It must match the nodes that are live at the start of the set, just before this row, or just after it.
        """
        nodes = set(node_list(live))
        if self._up is not None and nodes not in (set(self.sets[-1].live), up_before, self._up):
            cause = f"the live nodes of set {self.sets[-1].number} change here without F or R"
            raise fault(live, f"{cause}; write F(n3) where a node fails, or begin a new set")
