"""Finds the table in a file: its separator, its header and its columns."""

from __future__ import annotations

import csv
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from consensus.benchmark.due import COLUMNS
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import columns
from consensus.benchmark.replay.numbers import Numbers
from consensus.benchmark.replay.rows import DIVIDER, RowError
from consensus.benchmark.replay.times import is_clock, is_day
from consensus.spreadsheets import printable

SEPARATORS: Final = (",", ";", "\t", "|", " ", DIVIDER)
PAYSIM: Final = (
    "step", "type", "amount", "nameOrig", "oldbalanceOrg", "newbalanceOrig", "nameDest", "oldbalanceDest",
    "newbalanceDest", "isFraud", "isFlaggedFraud",
)  # fmt: skip
"""The columns of the PaySim data set (simulated mobile payments), for files without a header line."""
PAYSIM_TYPES: Final = frozenset(("PAYMENT", "TRANSFER", "CASH_OUT", "CASH_IN", "DEBIT"))
HEADER_LINES: Final = 50
"""Number of lines searched for the header, because exports may have titles and notes above it."""
SAMPLE_LINES: Final = 1_000
SAMPLE_CHARS: Final = 4 << 20
CELL_CHARS_MAX: Final = 16 << 20
"""Maximum cell length; Ethereum dumps put a transaction's whole input in one cell."""
LISTED_MAX: Final = 40
"""Maximum number of columns listed in a message, and of characters per column name."""


class Text(Protocol):
    """An open file, or :class:`.objects.ObjectRows`."""

    def readline(self, size: int = ..., /) -> str:
        """The next line with its line end; empty at the end."""

    def read(self, size: int, /) -> str:
        """The next ``size`` characters, or whole lines of about that length."""


class ColumnsError(LoadError):
    """No line has the names of all columns of a transfer.

    Attributes:
        names: the column names in the line that is most likely the header.
        found: maps each recognised field (``time``, ``from``, ``to``, ``amount``) to its column name.
    """

    def __init__(self, text: str, names: list[str], found: dict[str, str]) -> None:
        super().__init__(text)
        self.names = names
        self.found = found


class Table(NamedTuple):
    """The table of a file.

    Attributes:
        separator: the separator of cells.
        lines: the number of lines before the first row.
        names: the names of all columns.
        columns: the column index of each field in ``COLUMNS``. Without an ``amount``, each transfer moves 1.
        kind: the index of the column with the type of transaction, if there is one.
        clock: the index of a column with the time of day, if ``time`` has only the day.
    """

    separator: str
    lines: int
    names: list[str]
    columns: dict[str, int]
    kind: int | None = None
    clock: int | None = None


def sample(file: Text) -> list[str]:
    """The first lines of a file, in bounded memory."""
    lines: list[str] = []
    size = 0
    while len(lines) < SAMPLE_LINES and size < SAMPLE_CHARS and (line := file.readline(CELL_CHARS_MAX)):
        lines.append(line)
        size += len(line)
    return lines


def find_table(path: str, lines: Sequence[str], given: Mapping[str, str]) -> Table:
    """Find the table that begins in ``lines``; ``given`` has the names of columns that the user has mapped.

    Raises:
        ColumnsError: no line names all columns; the message lists the columns of the likeliest header.
    """
    csv.field_size_limit(CELL_CHARS_MAX)
    # The likeliest header so far: (recognised fields, cells, column names, index of each field).
    best: tuple[int, int, list[str], dict[str, int]] = (0, 0, [], {})
    for separator in SEPARATORS:
        previous_line = 0
        for row, line in read_rows(lines[:HEADER_LINES], separator):
            names = columns.named(row)
            indexes = columns.found(names, given)
            if _has_required_columns(indexes, names) and all(names[index] for index in indexes.values()):
                if _is_number(row[indexes.get("amount", indexes["time"])]):
                    # This row is data, not a header: the user has given the columns by number.
                    names, line = [str(index + 1) for index in range(len(row))], previous_line
                return Table(separator, line, names, indexes, kind=columns.kind(names))
            best = max(best, (len(indexes), len(row), names, indexes), key=lambda candidate: candidate[:2])
            previous_line = line
    if not given and (table := _table_without_header(lines)):
        return table
    _, _, best_names, best_indexes = best
    raise _columns_error(path, best_names, best_indexes, given)


def read_rows(lines: Sequence[str], separator: str) -> Iterator[tuple[list[str], int]]:
    """The cells of each row, and the number of lines up to its end."""
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    for row in reader:
        yield row, reader.line_num


def with_time_of_day(table: Table, rows: Sequence[Sequence[str]]) -> Table:
    """Add the column with the time of day to the table, if ``rows`` have day and time in two columns."""
    cells = rows[0] if rows else ()
    time_index = table.columns["time"]
    cell = cells[time_index] if time_index < len(cells) else ""
    if is_clock(cell):
        day_index = next((index for index, other in enumerate(cells) if is_day(other)), None)
        return (
            table
            if day_index is None
            else table._replace(columns={**table.columns, "time": day_index}, clock=time_index)
        )
    if not is_day(cell):
        return table
    candidates = [
        index
        for index, name in enumerate(table.names)
        if columns.names_time_of_day(name) and index < len(cells)
    ]
    return table._replace(clock=next((index for index in candidates if is_clock(cells[index])), None))


def _has_required_columns(found: Mapping[str, int], names: Sequence[str]) -> bool:
    """Whether a header has all four columns of a transfer, or exactly three: time, payer and payee."""
    if len(found) == len(COLUMNS):
        return True
    # A header of exactly "time,from,to" is rejected: it is the project's own format with the amount missing.
    return len(names) == 3 == len(found) and "amount" not in found and found.keys() != set(names)


def _table_without_header(lines: Sequence[str]) -> Table | None:
    """The table of a file without a header, if its rows show clearly which column is which."""
    for separator in SEPARATORS:
        numbered_rows = [(row, line) for row, line in read_rows(lines, separator) if not is_remark(row)]
        widths = {len(row) for row, _ in numbered_rows}
        if len(widths) != 1 or not 3 <= (width := widths.pop()) <= len(PAYSIM):
            continue
        rows = [row for row, _ in numbered_rows]
        lines_before = numbered_rows[0][1] - 1
        names = [str(index + 1) for index in range(width)]
        if width == len(PAYSIM) and all(row[1].strip() in PAYSIM_TYPES for row in rows):
            return Table(separator, lines_before, list(PAYSIM), columns.found(PAYSIM, {}), kind=1)
        if width > 4 or not all(map(_is_number, rows[0])):
            continue
        # The networks of the Stanford SNAP collection have source, target, an optional rating, and time.
        # Accept the last column as the time if it rises or looks like UNIX seconds (1e8 to 1e11).
        times = [float(row[-1]) for row in rows if row[-1].replace(".", "", 1).isdecimal()]
        rising = width == 3 and len(times) > 2 and times == sorted(times) and times[0] < times[-1]
        if len(times) == len(rows) and (rising or 1e8 <= times[0] < 1e11):
            order = ("from", "to", "time") if width == 3 else ("from", "to", "amount", "time")
            return Table(
                separator, lines_before, names, {name: position for position, name in enumerate(order)}
            )
    return None


def is_remark(row: Sequence[str]) -> bool:
    """Whether a row is blank, or begins like a comment or a Markdown fence."""
    return not any(map(str.strip, row)) or row[0].lstrip().startswith(("```", "#", "%"))


def _is_number(cell: str) -> bool:
    try:
        return Numbers(".").value(cell) is not None
    except RowError:
        return True  # a number with an ambiguous decimal mark


def _columns_error(
    path: str, names: list[str], found: Mapping[str, int], given: Mapping[str, str]
) -> ColumnsError:
    printable_names = [printable(name)[:LISTED_MAX] for name in names[:LISTED_MAX] if name]
    listed = ", ".join(printable_names)

    def error(text: str) -> ColumnsError:
        return ColumnsError(
            text, printable_names, {field: printable(names[index]) for field, index in found.items()}
        )

    if not printable_names:
        return error(f"replay: {path} is empty")
    for field, name in given.items():
        if field not in found:
            return error(f"columns: {field}={name}: {path} has no such column; it has {listed}")
    if all(map(_is_number, names)):
        numbered = ",".join(f"{field}={index}" for index, field in enumerate(COLUMNS, 1))
        return error(
            f"replay: {path} has no line with names of columns; it begins with {listed}. "
            f"Say which column is which by its number, as in --columns {numbered}"
        )
    missing = ", ".join(field for field in COLUMNS if field not in found)
    advice = "Say which is which with --columns from=NAME,to=NAME,amount=NAME,time=NAME"
    if len(names) < 3:
        advice = "A transfer needs a payer, a payee and a time; without an amount it moves 1"
    return error(f"replay: {path} has no column {missing}; it has {listed}. {advice}")
