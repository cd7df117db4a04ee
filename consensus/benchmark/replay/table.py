"""Detects the layout of a file of transfers: its separator, its header and its columns."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from operator import contains, eq, itemgetter
from typing import Final, NamedTuple, Protocol

from consensus.benchmark.due import COLUMNS
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.serial_dates import is_serial_date, seconds_of_fraction
from consensus.benchmark.replay.times import is_date, is_date_only, is_time_of_day
from consensus.files.headers import COMMON_NAMES, RARER_HEADINGS, normalise
from consensus.files.numbers import Numbers
from consensus.files.rows import DIVIDER, RowError
from consensus.files.tables import (
    CELL_CHARS_MAX,
    HEADER_LINES,
    SEPARATORS,
    Rank,
    find_header,
    find_separator,
    read_rows,
)
from consensus.files.text import whole_line
from consensus.files.where import find_column
from consensus.wording import printable

_OTHER_SEPARATORS: Final = (" ", DIVIDER)
_WHOLE, _PARTIAL, _BARE, _LACKING = 3, 2, 1, 0
"""Ranks for a guess at a file's layout, from the best to the worst.

``_WHOLE``: all four columns were found. ``_PARTIAL``: at least the payer and the payee were. ``_BARE``: there
is no header, but the rows are clear without one. ``_LACKING``: none of these holds.
"""
PAYSIM: Final = (
    "step", "type", "amount", "nameOrig", "oldbalanceOrg", "newbalanceOrig", "nameDest", "oldbalanceDest",
    "newbalanceDest", "isFraud", "isFlaggedFraud",
)  # fmt: skip
"""The columns of the PaySim data set (simulated mobile payments), for files without a header line."""
PAYSIM_TYPES: Final = frozenset(("PAYMENT", "TRANSFER", "CASH_OUT", "CASH_IN", "DEBIT"))
SAMPLE_LINES: Final = 1_000
SAMPLE_CHARS: Final = 4 << 20
COLUMNS_MAX: Final = 2_000
LISTED_MAX: Final = 40
COMPARED_ROWS: Final = 5
"""How many rows below a possible header show what its columns hold."""
NAME_SUBSTRINGS: Final[dict[str, tuple[str, ...]]] = {
    "time": ("timestamp", "datetime", "date", "time"),
    "from": ("sender", "payer", "orig", "source", "from", "debtor"),
    "to": ("receiver", "recipient", "benef", "payee", "dest", "target", "counterparty", "creditor"),
    "amount": ("amount", "amt", "value"),
}
"""For each field of a transfer, parts of column names that suggest the field.

They are tried if no column has one of the ``COMMON_NAMES``. A part counts only if just one column's name
contains it.
"""
NO_COLUMN: Final = "none"
"""The column name in ``--columns time=none``, which makes a replay ignore the file's times."""
_MAY_NAME_CLOCK: Final = re.compile("time|hour|clock")
_MAY_NAME_TIMES: Final = re.compile("time|date|created|booked|posted|settled|executed|when")


type _TopRow = tuple[str, int, int, list[str]]
"""A row at which the table may begin, as (separator, number of lines before it, its last line, its cells)."""


class TextSource(Protocol):
    """The text of a table: an open file, or JSON Lines that :class:`.text.ObjectRows` presents as rows."""

    def readline(self, size: int = ..., /) -> str: ...

    def read(self, size: int, /) -> str:
        """The next ``size`` characters, or whole lines of about that length."""


class ColumnsError(LoadError):
    """The file has no header that names all the columns that are needed.

    ``names`` is the line that is most likely the header. ``found`` maps each field that was recognised in it,
    such as "amount", to its column's name.
    """

    def __init__(self, text: str, names: list[str], found: dict[str, str]) -> None:
        super().__init__(text)
        self.names = names
        self.found = found


class Table(NamedTuple):
    """The layout of the table in a file.

    Attributes:
        lines: the number of lines before the first row of data.
        columns: the column index of each field. If ``amount`` is missing, every amount is 1. If ``time`` is,
            the rows are in order.
        kind: the index of the column with the type of transaction, if there is one.
        clock: the index of a column with the time of day, if the ``time`` column has only the date.
        row_width: the number of cells that complete rows have at least, with empty ones at their end.
    """

    separator: str
    lines: int
    names: list[str]
    columns: dict[str, int]
    kind: int | None = None
    clock: int | None = None
    row_width: int = 0

    @property
    def has_header(self) -> bool:
        return self.names != _column_numbers(self.names)

    def error(self, text: str) -> ColumnsError:
        """Build an error that lists the table's columns, for a fault that choosing other columns may mend."""
        found = {field: self.names[index] for field, index in self.columns.items()}
        return ColumnsError(text, [name for name in self.names if name], found)


def read_sample(file: TextSource) -> list[str]:
    lines: list[str] = []
    char_count = 0
    while (
        len(lines) < SAMPLE_LINES and char_count < SAMPLE_CHARS and (line := whole_line(file, CELL_CHARS_MAX))
    ):
        lines.append(line)
        char_count += len(line)
    return lines


def find_table(
    path: str, lines: Sequence[str], user_mapping: Mapping[str, str], *, has_weights: bool = False
) -> Table:
    """Detect the layout of the file ``path`` from its first ``lines``.

    ``has_weights`` says that a file without a header has the columns of KONECT's edge lists.
    """

    @cache
    def best_with(separator: str) -> tuple[Rank, Table]:
        ranked = []
        for top in _top_rows(lines, separator):
            ranked.append(_ranked(top, lines, user_mapping))
            if ranked[-1][0] == (_WHOLE,):
                break  # none can be better
        rank, index = find_header(ranked, itemgetter(0))
        is_unnamed = rank < (_BARE,) and not user_mapping
        if is_unnamed and (bare := _table_without_header(lines, separator, has_weights)):
            return (_BARE,), bare
        return ranked[index] if rank else ((), Table(separator, 0, [], {}))

    def rank_with(separator: str) -> Rank:
        return best_with(separator)[0] if separator == "," or separator in text else ()

    text = "".join(lines)
    separator, offset = find_separator(text, rank_with, _OTHER_SEPARATORS)
    if offset:
        lines = ["\n", *lines[1:]]
    rank, table = best_with(separator)
    if rank < (_BARE,):
        raise _columns_error(path, table.names, table.columns, user_mapping)
    if len(table.names) > COLUMNS_MAX:
        raise LoadError(f"replay: {path} has more than {COLUMNS_MAX:,} columns, which is the limit")
    return table


def _ranked(top: _TopRow, lines: Sequence[str], user_mapping: Mapping[str, str]) -> tuple[Rank, Table]:
    """Assume that the table begins at the row ``top``. Returns how likely that is, and the table."""
    separator, lines_before, line_number, row = top
    names = unique_names(row[: COLUMNS_MAX + 1])
    kind = next((index for index, name in enumerate(names) if normalise(name) == "type"), None)
    table = Table(separator, line_number, names, find_columns(names, user_mapping), kind)
    has_only_numbers = bool(user_mapping) and all(map(str.isdecimal, user_mapping.values()))
    if has_only_numbers and _is_comment(row, lines) and not _may_belong_to_table(table, lines):
        return (), table  # the numbers of columns fit any comment
    if looks_like_comment(row) and _has_header_below(table, lines):
        return (), table
    if _is_transfer(table, row, lines, user_mapping):  # so only the user's numbers say which is which
        numbers = _column_numbers(names)
        table = Table(separator, lines_before, numbers, find_columns(numbers, user_mapping))
    all_have_names = all(names[index] for index in table.columns.values())
    if {"from", "to", *user_mapping} <= table.columns.keys() and all_have_names:
        if len(table.columns) == len(COLUMNS):
            return (_WHOLE,), table
        if _rows_fit(table, lines):
            return (_PARTIAL, len(table.columns)), table
    rank = () if _is_mere_comment(table, row, lines) else (_LACKING, len(table.columns), len(row))
    return rank, table._replace(names=names)  # the refusal quotes the row


def _has_header_below(table: Table, lines: Sequence[str]) -> bool:
    names = {normalise(cell) for row in _data_rows(table, lines)[:1] for cell in row}
    return all(names.intersection(COMMON_NAMES[field]) for field in ("from", "to"))


def _top_rows(lines: Sequence[str], separator: str) -> Iterator[_TopRow]:
    top = lines[:HEADER_LINES]
    divided = [line for line in top if separator == " " and _has_other_separator(line)]
    may_have_memos = bool(divided) and 2 * len(divided) >= sum(not looks_like_comment([line]) for line in top)
    word_counts = {len(row) for row, _ in read_rows(divided, " ")}
    lines_before = 0
    for row, line_number in read_rows(top, separator):
        # In a table with another separator, spaces only divide the words of a memo or a title.
        if not (may_have_memos and (top[line_number - 1] in divided or word_counts != {len(row)})):
            yield separator, lines_before, line_number, row
        lines_before = line_number


def _has_other_separator(line: str) -> bool:
    """Whether ``line`` has a separator other than a space, outside quotes and numbers."""
    words = re.sub(r'"[^"]*"', "", line).strip().split(" ", COLUMNS_MAX)[:COLUMNS_MAX]
    return any(
        mark in word and (mark != "," or not _is_number(word))
        for word in words
        for mark in (*SEPARATORS, DIVIDER)
    )


def _is_transfer(
    table: Table, row: Sequence[str], lines: Sequence[str], user_mapping: Mapping[str, str]
) -> bool:
    """Whether ``row``, which was taken for the header of ``table``, is really its first transfer."""
    numbered = find_columns(_column_numbers(table.names), user_mapping)
    is_named_by_user = len(numbered) < len(user_mapping)
    if is_named_by_user or not {"from", "to"} <= table.columns.keys():
        return False
    if {"from", "to"} <= numbered.keys() and _begins_with_data(table._replace(columns=numbered), row, lines):
        return True
    cells, below = row[:COLUMNS_MAX], _data_rows(table, lines)[:COMPARED_ROWS]
    for index, cell in enumerate(cells):
        values_below = sum(_is_value(other[index]) for other in below if index < len(other))
        if cell.strip() and not _is_value(cell) and 2 * values_below > len(below):
            return False  # a word above numbers or dates
    if any(map(_is_value, cells)):
        return True
    # Only words, which may resemble names of columns by chance: "Original Foods" pays "Target".
    if all(normalise(cells[table.columns[field]]) in COMMON_NAMES[field] for field in ("from", "to")):
        return False
    above = (other for other, _ in read_rows(lines[: table.lines - 1], table.separator))
    return any(len(other) == len(row) and all(other) and not looks_like_comment(other) for other in above)


def with_time_of_day(table: Table, rows: Sequence[Sequence[str]]) -> Table:
    """Set the table's ``clock`` column if ``rows`` have the date and the time of day in separate columns."""
    if "time" not in table.columns:
        return table
    cells = rows[0] if rows else ()
    time_index = table.columns["time"]
    time_cell = cells[time_index] if time_index < len(cells) else ""
    is_fraction = all(
        seconds_of_fraction(row[time_index]) is not None for row in rows if time_index < len(row)
    )
    if is_time_of_day(time_cell) or is_fraction:
        date_index = next((index for index, cell in enumerate(cells) if _is_day(table, index, cell)), None)
        if date_index is None:
            return table
        return table._replace(columns={**table.columns, "time": date_index}, clock=time_index)
    if not _is_day(table, time_index, time_cell):
        return table
    candidate_indexes = [
        index
        for index, name in enumerate(table.names)
        if _MAY_NAME_CLOCK.search(normalise(name)) and index < len(cells)
    ]
    clock_index = next((index for index in candidate_indexes if is_time_of_day(cells[index])), None)
    return table._replace(clock=clock_index)


def without_times(table: Table) -> Table:
    """Return ``table`` without a time column, as the option ``--columns time=none`` asks.

    If the file has a column that is called "none", that column becomes the time column instead.
    """
    columns = {field: index for field, index in table.columns.items() if field != "time"}
    index = find_column(table.names, NO_COLUMN)
    return table._replace(columns=columns if index is None else columns | {"time": index})


def column_like_times(table: Table, rows: Sequence[Sequence[str]]) -> str:
    """Find an unused column whose cells mostly look like times, and return its name, or "" if there is none.

    A column of dates is preferred to one of numbers or of times of day.
    """

    def is_number_of_time(cell: str) -> bool:
        return is_serial_date(cell) or re.fullmatch(r"1\d{9}(?:\d{3}){0,3}(?:\.\d+)?", cell) is not None

    for is_time in (is_date, is_number_of_time, is_time_of_day):
        for index, name in enumerate(table.names):
            needs_name = is_time is is_number_of_time and not _MAY_NAME_TIMES.search(normalise(name))
            cells = [cell for row in rows[:HEADER_LINES] if index < len(row) and (cell := row[index].strip())]
            if (
                index not in table.columns.values()
                and not needs_name
                and 2 * sum(map(is_time, cells)) > len(cells)
            ):
                return name or str(index + 1)
    return ""


def _column_numbers(row: Sequence[str]) -> list[str]:
    return [str(index + 1) for index in range(len(row))]


def _is_day(table: Table, index: int, cell: str) -> bool:
    is_named_so = index < len(table.names) and "date" in normalise(table.names[index])
    return is_date_only(cell) or (is_named_so and cell.strip().isdecimal() and is_serial_date(cell))


def _data_rows(table: Table, lines: Sequence[str]) -> list[list[str]]:
    rows = read_rows(lines[table.lines : table.lines + HEADER_LINES], table.separator)
    return [row for row, _ in rows if not looks_like_comment(row)]


def _begins_with_data(table: Table, header: Sequence[str], lines: Sequence[str]) -> bool:
    """Whether ``header`` is a transfer: it has a number, or an account that a later row has too."""
    if any(_is_number(header[index]) for index in table.columns.values()):
        return True
    accounts = {header[table.columns[field]].strip() for field in ("from", "to")}
    is_only_accounts = len(table.columns) == 2
    return is_only_accounts and any(accounts & {*map(str.strip, row)} for row in _data_rows(table, lines))


def _rows_fit(table: Table, lines: Sequence[str]) -> bool:
    """Whether most rows have the table's columns. A title such as "Sent from here to there" fails this."""
    rows = _data_rows(table, lines)
    return 2 * sum(max(table.columns.values()) < len(row) <= len(table.names) + 1 for row in rows) >= len(
        rows
    )


def _table_without_header(lines: Sequence[str], separator: str, has_weights: bool) -> Table | None:
    """The table of a file without a header, if its rows show clearly which column is which."""
    numbered_rows = [(row, line) for row, line in read_rows(lines, separator) if not looks_like_comment(row)]
    widths = {len(row) for row, _ in numbered_rows}
    if len(widths) != 1 or not 2 <= (width := widths.pop()) <= len(PAYSIM):
        return None
    if separator == " " and all(_has_other_separator(lines[line - 1]) for _, line in numbered_rows):
        return None
    rows, first_line = [row for row, _ in numbered_rows], numbered_rows[0][1]
    type_index = PAYSIM.index("type")
    if width == len(PAYSIM) and all(row[type_index].strip() in PAYSIM_TYPES for row in rows):
        return Table(separator, first_line - 1, list(PAYSIM), find_columns(PAYSIM, {}), kind=type_index)
    fields = ("from", "to") if width == 2 else _fields_of_edges(rows, has_weights)
    table = Table(
        separator, first_line, _column_numbers(rows[0]), {name: at for at, name in enumerate(fields)}
    )
    is_clear = len(fields) == width and (width > 2 or has_weights or _begins_with_data(table, rows[0], lines))
    return table._replace(lines=first_line - 1) if is_clear else None


def _fields_of_edges(rows: Sequence[Sequence[str]], has_weights: bool) -> tuple[str, ...]:
    """Guess the fields of an edge list with three or four untitled columns, such as (from, to, time).

    The result is empty if the rows do not make it clear.
    """
    # Files from Stanford's SNAP collection of networks have the columns source, target, rating (optional)
    # and time. Accept the last column as the time if it looks like UNIX seconds (1e8 to 1e11). In a file
    # with three columns, rising values are enough.
    width = len(rows[0])
    times = [float(row[-1]) for row in rows if row[-1].replace(".", "", 1).isdecimal()]
    are_numbers = len(times) == len(rows) and all(map(_is_number, rows[0]))
    is_unix_time = are_numbers and 1e8 <= times[0] < 1e11
    is_rising = are_numbers and len(times) > 2 and times == sorted(times) and times[0] < times[-1]
    if width == 4:
        return ("from", "to", "amount", "time") if has_weights or is_unix_time else ()
    if is_unix_time or (is_rising and not has_weights):
        return ("from", "to", "time")
    return ("from", "to", "amount") if has_weights else ()


def looks_like_comment(row: Sequence[str]) -> bool:
    return not any(map(str.strip, row)) or row[0].lstrip().startswith(("```", "#", "%"))


def _is_comment(row: Sequence[str], lines: Sequence[str]) -> bool:
    """Whether ``row`` is a comment, and not data that begins with a name such as ``#1001``."""
    if not looks_like_comment(row):
        return False
    starts = [line.lstrip()[0] for line in lines[:HEADER_LINES] if not looks_like_comment([line])]
    return not row or mark_stands_alone(row[0]) or (bool(starts) and all(map(str.isdecimal, starts)))


def _is_mere_comment(table: Table, row: Sequence[str], lines: Sequence[str]) -> bool:
    """Whether ``row`` is a comment that does not split into as many cells as the rows below it."""
    widths = set(map(len, _data_rows(table, lines))) if _is_comment(row, lines) else set()
    return bool(widths) and len(row) not in widths - {1}


def mark_stands_alone(cell: str) -> bool:
    """Whether the comment signs (``#``, ``%``) that begin ``cell`` are followed by a space or by nothing.

    That is true of ``# note`` and ``## note``, but not of ``#1001``, which may be an account's name.
    """
    return not cell.strip().lstrip("#%")[:1].strip()


def _may_belong_to_table(table: Table, lines: Sequence[str]) -> bool:
    """Whether the line that was guessed to be the header of ``table`` fits the rows below it.

    It fits if it has two known column names, or if no rows follow. Otherwise some row below must have as many
    cells as the line, and the next row must not have two known column names itself.
    """
    rows = _data_rows(table, lines)
    if len(find_columns(table.names, {})) >= 2 or not rows:
        return True
    return len(table.names) in map(len, rows) and len(find_columns(rows[0], {})) < 2


def _is_value(cell: str) -> bool:
    return _is_number(cell) or is_date(cell)


def _is_number(cell: str) -> bool:
    try:
        return Numbers(".").value(cell) is not None
    except RowError:
        return True  # a number with an ambiguous decimal mark


def _columns_error(
    path: str, names: list[str], index_by_field: Mapping[str, int], user_mapping: Mapping[str, str]
) -> ColumnsError:
    printable_names = [name[:LISTED_MAX] for name in names[:LISTED_MAX] if name]
    column_list = printable(", ".join(printable_names))
    has_no_header = any(map(_is_value, names))
    found = {} if has_no_header else {field: names[index] for field, index in index_by_field.items()}
    offered = _column_numbers(names[:LISTED_MAX]) if has_no_header else printable_names
    make_error = partial(ColumnsError, names=offered, found=found)
    if not printable_names:
        return make_error(f"replay: {path} is empty")
    for field, name in user_mapping.items():
        if field not in index_by_field:
            return make_error(f"columns: {field}={name}: {path} has no such column; it has {column_list}")
    if has_no_header:
        fields = COLUMNS if len(names) >= len(COLUMNS) else COLUMNS[1:]  # three columns have no time
        example_mapping = ",".join(f"{field}={index}" for index, field in enumerate(fields, 1))
        return make_error(
            f"replay: {path} has no line with names of columns; it begins with {column_list}. "
            f"Say which column is which by its number, as in --columns {example_mapping}"
        )
    missing_fields = ", ".join(field for field in COLUMNS if field not in index_by_field)
    advice = "Say which is which with --columns from=NAME,to=NAME,amount=NAME,time=NAME"
    if len(names) < 3:
        advice = "A transfer needs a payer and a payee; name them with --columns from=NAME,to=NAME"
    return make_error(f"replay: {path} has no column {missing_fields}; it has {column_list}. {advice}")


def parse_mapping(text: str) -> dict[str, str]:
    """Parse a mapping like ``from=nameOrig,to=nameDest,amount=amount,time=step``. Fields may be omitted."""
    name_by_field: dict[str, str] = {}
    if not text.strip():
        return name_by_field
    any_field = "|".join(COLUMNS)
    # Split only at commas that precede "field=", because a column name may contain a comma.
    for part in re.split(rf",(?=\s*(?:{any_field})\s*=)", text):
        field, _, name = part.partition("=")
        field, name = field.strip(), name.strip()
        if field not in COLUMNS or not name or field in name_by_field:
            forms = f"from=NAME, to=NAME, amount=NAME, time=NAME, time={NO_COLUMN}"
            raise LoadError(f"columns: {part!r:.80} is not one of {forms}")
        name_by_field[field] = name
    return name_by_field


def unique_names(header: Sequence[str]) -> list[str]:
    """Return the column names of a header. A repeated name gets a numeric suffix, as in ``Account.1``."""
    names: list[str] = []
    counts: Counter[str] = Counter()
    for name in map(str.strip, header):
        names.append(f"{name}.{counts[name]}" if name and counts[name] else name)
        counts[name] += 1
    return names


def find_columns(names: Sequence[str], user_mapping: Mapping[str, str]) -> dict[str, int]:
    """Map each field to its column index. A field whose column is not found is omitted.

    ``names`` is the header. ``user_mapping`` has the column names that the user specified for some fields. If
    one of those is not in the header, the search stops. The other fields are recognised by their usual names.
    """
    normalised_names = [normalise(name) for name in names]
    index_by_field: dict[str, int] = {}
    for field, name in user_mapping.items():
        index = find_column(names, name)
        if index is None:
            return index_by_field
        index_by_field[field] = index
    for patterns_by_field, is_match in ((COMMON_NAMES, eq), (NAME_SUBSTRINGS, contains)):
        for field in COLUMNS:
            if field in index_by_field:
                continue
            for pattern in patterns_by_field[field]:
                matches = [
                    index
                    for index, name in enumerate(normalised_names)
                    if index not in index_by_field.values() and is_match(name, pattern)
                ]
                # A substring must match exactly one column. Of several equal names, the first is used.
                if len(matches) == 1 or (matches and is_match is eq):
                    index_by_field[field] = matches[0]
                    break
    for field, heading in RARER_HEADINGS.items():
        free = (index for index in range(len(names)) if index not in index_by_field.values())
        if field not in index_by_field:
            matches = [index for index in free if heading.fullmatch(normalised_names[index])]
            if matches:
                index_by_field[field] = matches[0]
    return index_by_field
