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
        command = pattern.groupindex["command"]
        self._match = pattern.match
        self._groups = (
            pattern.groupindex["number"],
            pattern.groupindex["live"],
            *range(command, command + 5),
        )

    def take(self, number: str, live: str) -> Iterator[Command]:
        """Parse the next rows, as long as they have the common form and belong to the same set.

        Args:
            number: the set number in the set's first row; further rows repeat it or leave it empty.
            live: the live nodes in the first row; further rows repeat them or leave them empty.
        """
        numbers, lives = (None, "", number, f'"{number}"'), (None, "", live, f'"{live}"')
        table, match_row, groups = self._table, self._match, self._groups
        text, at, line = table.text, table.at, table.line
        while match := match_row(text, at):
            number_cell, live_cell, written, *fields = match.group(*groups)
            if number_cell not in numbers or live_cell not in lives:
                return
            command = usual_command(written, line, match.start(groups[2]) - at + 1, *fields)
            if command is None:
                return
            at, line = match.end(), line + 1
            table.at, table.line = at, line
            yield command

    def place_of(self, count: int) -> tuple[int, int] | None:
        """Line and column of the ``count``-th command from here; None if a row before it has another form.

        It does not create the commands, which would take most of the time.
        """
        table, match_row = self._table, self._match
        text, at, start, match = table.text, table.at, table.at, None
        if text.count("\n", at) + 1 < count:
            return None
        for _ in range(count):
            match = match_row(text, at)
            if match is None:
                return None
            start, at = at, match.end()
        return match and (table.line + count - 1, match.start(self._groups[2]) - start + 1)


def _pattern(columns: Columns, separator: str) -> re.Pattern[str]:
    """Matches a whole row. Cells after the command may be missing; extra cells must be empty."""
    escaped = re.escape(separator)
    plain = rf'[^{escaped}"\n(\[]*'
    cells = [plain] * columns.named
    number, commands, live = columns.places
    cells[number] = rf'(?P<number>"?{plain}"?)'
    cells[commands] = rf'(?P<quote>")?(?P<command>{USUAL})(?(quote)")'
    cells[live] = rf'(?P<live>"[^"\n]*"|\[[^\[\]\n"]*\]|{plain})'
    trailing = ""
    for cell in reversed(cells[commands + 1 :]):
        trailing = f"(?:{escaped}{cell}{trailing})?"
    return re.compile(rf"{escaped.join(cells[: commands + 1])}{trailing}{escaped}*(?:\n|\Z)")
