"""Fast path for large test set files: a single regex parses each row that holds one plain command."""

from __future__ import annotations

import re
from collections.abc import Iterator

from consensus.course.testset.columns import Columns
from consensus.course.testset.commands import USUAL, Command, usual_command
from consensus.course.testset.csvtext import Table


class UsualRows:
    """Reads rows of ``table`` with a single regex."""

    def __init__(self, table: Table, columns: Columns) -> None:
        self._table = table
        pattern = _pattern(columns, table.separator)
        command_group = pattern.groupindex["command"]
        self._command_group = command_group
        self._match = pattern.match
        self._groups = (
            pattern.groupindex["number"],
            pattern.groupindex["live"],
            *range(command_group, command_group + 5),  # the command and the four groups of USUAL inside it
        )

    def take(self, number: str, live: str) -> Iterator[Command]:
        """Parse the next rows, as long as they have the common form and belong to the same set.

        Args:
            number: the set number in the set's first row; further rows repeat it or leave it empty.
            live: the live nodes in the first row; further rows repeat them or leave them empty.
        """
        # In a row of the same set, the cell is missing, is empty, or repeats the value, possibly in quotes.
        same_number = (None, "", number, f'"{number}"')
        same_live = (None, "", live, f'"{live}"')
        table, match_row, groups = self._table, self._match, self._groups
        text, offset, line = table.text, table.at, table.line
        while match := match_row(text, offset):
            number_cell, live_cell, command_text, *fields = match.group(*groups)
            if number_cell not in same_number or live_cell not in same_live:
                return
            column = match.start(self._command_group) - offset + 1
            command = usual_command(command_text, line, column, *fields)
            if command is None:
                return
            offset, line = match.end(), line + 1
            table.at, table.line = offset, line
            yield command

    def line_and_column_of(self, count: int) -> tuple[int, int] | None:
        """Line and column of the ``count``-th command from here; None if a row before it has another form.

        It does not create the commands, which would take most of the time.
        """
        table, match_row = self._table, self._match
        text, offset = table.text, table.at
        row_start, match = offset, None
        if text.count("\n", offset) + 1 < count:
            return None
        for _ in range(count):
            match = match_row(text, offset)
            if match is None:
                return None
            row_start, offset = offset, match.end()
        if match is None:
            return None
        return table.line + count - 1, match.start(self._command_group) - row_start + 1


def _pattern(columns: Columns, separator: str) -> re.Pattern[str]:
    """Matches a whole row. Cells after the command may be missing; extra cells must be empty."""
    delimiter = re.escape(separator)
    plain_cell = rf'[^{delimiter}"\n(\[]*'
    cells = [plain_cell] * columns.width
    number_index, command_index, live_index = columns.indexes
    cells[number_index] = rf'(?P<number>"?{plain_cell}"?)'
    cells[command_index] = rf'(?P<quote>")?(?P<command>{USUAL})(?(quote)")'
    cells[live_index] = rf'(?P<live>"[^"\n]*"|\[[^\[\]\n"]*\]|{plain_cell})'
    trailing = ""
    for cell in reversed(cells[command_index + 1 :]):
        trailing = f"(?:{delimiter}{cell}{trailing})?"
    return re.compile(rf"{delimiter.join(cells[: command_index + 1])}{trailing}{delimiter}*(?:\n|\Z)")
