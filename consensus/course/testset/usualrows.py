"""A fast path for parsing large CSV files of test sets.

A row has cells for the set number, the commands, and the live nodes (those that are up at the set's start).
A *usual* row holds one plain transfer or read, such as ``(1, 2, 5)`` or ``(1)``. A single regex parses such
a row. All other rows are left to the general parser.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from consensus.course.testset.columns import Columns
from consensus.course.testset.commands import USUAL_COMMAND_REGEX, Command, usual_command
from consensus.course.testset.csvtext import Table


class UsualRows:
    """Reads usual rows from the current position of ``table``, and advances that position."""

    def __init__(self, table: Table, columns: Columns) -> None:
        self._table = table
        pattern = _row_pattern(columns, table.separator)
        command_group = pattern.groupindex["command"]
        self._command_group = command_group
        self._match_row = pattern.match
        self._group_indexes = (
            pattern.groupindex["number"],
            pattern.groupindex["live"],
            # The whole command, then the four groups of the regex USUAL: two accounts, amount and level.
            *range(command_group, command_group + 5),
        )

    def take(self, number: str, live: str) -> Iterator[Command]:
        """Parse the next rows, as long as they are usual rows and belong to the current set.

        Args:
            number: the set number in the set's first row; further rows repeat it or leave it empty.
            live: the live nodes in the first row; further rows repeat them or leave them empty.
        """
        # In a row of the same set, the cell is missing, is empty, or repeats the value, possibly in quotes.
        accepted_number_cells = (None, "", number, f'"{number}"')
        accepted_live_cells = (None, "", live, f'"{live}"')
        table, match_row, group_indexes = self._table, self._match_row, self._group_indexes
        text, offset, line = table.text, table.offset, table.line
        while match := match_row(text, offset):
            number_cell, live_cell, command_text, *command_fields = match.group(*group_indexes)
            if number_cell not in accepted_number_cells or live_cell not in accepted_live_cells:
                return
            column = match.start(self._command_group) - offset + 1
            command = usual_command(command_text, line, column, *command_fields)
            if command is None:
                return
            offset, line = match.end(), line + 1
            table.offset, table.line = offset, line
            yield command

    def line_and_column_of(self, count: int) -> tuple[int, int] | None:
        """The line and column of the ``count``-th command from the table's position, which stays unchanged.

        Returns None unless the next ``count`` rows are all usual rows. This is much faster than
        :meth:`take`, because it creates no ``Command`` objects.
        """
        table, match_row = self._table, self._match_row
        text, offset = table.text, table.offset
        row_start, match = offset, None
        if text.count("\n", offset) + 1 < count:  # too few lines are left
            return None
        for _ in range(count):
            match = match_row(text, offset)
            if match is None:
                return None
            row_start, offset = offset, match.end()
        if match is None:
            return None
        return table.line + count - 1, match.start(self._command_group) - row_start + 1


def _row_pattern(columns: Columns, separator: str) -> re.Pattern[str]:
    """Build the regex for a usual row. Cells after the command may be missing; extra cells must be empty."""
    delimiter = re.escape(separator)
    plain_cell = rf'[^{delimiter}"\n(\[]*'  # no separator, quote, line break or opening bracket
    cell_patterns = [plain_cell] * columns.width
    number_index, command_index, live_index = columns.indexes
    cell_patterns[number_index] = rf'(?P<number>"?{plain_cell}"?)'
    # The command has a closing quote only if it has an opening quote.
    cell_patterns[command_index] = rf'(?P<quote>")?(?P<command>{USUAL_COMMAND_REGEX})(?(quote)")'
    # The live nodes are in quotes, in square brackets, or plain.
    cell_patterns[live_index] = rf'(?P<live>"[^"\n]*"|\[[^\[\]\n"]*\]|{plain_cell})'
    # Nested optional groups let the row end after any cell from the command onwards.
    trailing_pattern = ""
    for cell_pattern in reversed(cell_patterns[command_index + 1 :]):
        trailing_pattern = f"(?:{delimiter}{cell_pattern}{trailing_pattern})?"
    leading_pattern = delimiter.join(cell_patterns[: command_index + 1])
    return re.compile(rf"{leading_pattern}{trailing_pattern}{delimiter}*(?:\n|\Z)")
