"""Finds which columns of a test set file hold the set numbers, the commands and the live nodes."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from consensus.course.testset.decoding import COMMENT, tidy
from consensus.course.testset.errors import FaultError, Row, fault
from consensus.spreadsheets import whole_number

COLUMNS: Final = ("set number", "transactions", "live nodes")
NUMBER, COMMANDS, LIVE = COLUMNS
HEADER: Final = "Set Number,Transactions,Live Nodes"
TITLE_ROWS_MAX: Final = 100
"""The header must be within this many rows of the top."""
SAMPLE_ROWS: Final = 300
"""The number of rows sampled to identify a column by its content."""
HEAD_ROWS: Final = TITLE_ROWS_MAX + SAMPLE_ROWS
"""The number of rows that are needed to find the columns."""

_NODE_WORD: Final = r"(nodes?|servers?|replicas?|process(es)?|machines?|sites?)"
_NAME_PATTERNS: Final = {
    NUMBER: re.compile(r"(tests?)?(sets?|cases?|scenarios?)?(numbers?|num|nr|no|id|index)?"),
    COMMANDS: re.compile(
        r"(listof|client|test|set)*"
        r"(transactions?|transfers?|commands?|operations?|ops|requests?|txn?s?|actions?|events?|instructions?)"
        r"(list)?"
    ),
    LIVE: re.compile(
        r"(listof|initial(ly)?)*"
        rf"((a?live|active|available|running|online|up|working){_NODE_WORD}?"
        rf"|{_NODE_WORD}(a?live|active|up)?)(list)?"
    ),
}
"""The usual names of the columns, in lower case and without spaces or punctuation."""
_COMMAND: Final = re.compile(r"[\[{]?\s*(\(|(F|R|FAIL|RECOVER)\s*\(|LF\b|-\s*\d)", re.IGNORECASE)
_NODE_LIST: Final = re.compile(
    r"[\[{]\s*(['\"]?(node|server|replica|n|s)?[\s_-]*\d+\b|[\]}])|(node|server|replica|n|s)[\s_-]*\d+\b",
    re.IGNORECASE,
)
_LETTER_ACCOUNT: Final = re.compile(r"[\[{]?\s*\(\s*[A-J]\s*[,)]", re.IGNORECASE)
_DOWN_COLUMN_NAME: Final = re.compile(
    r"(fail(ed|ing|ures?)?|down|dead|crash(ed|es)?|offline|disconnected|inactive|stopped|faulty|killed)"
    rf"{_NODE_WORD}?(list)?"
)
"""Names of a column that lists the nodes which are not live."""
_HORIZONTAL_RULE: Final = re.compile(r"[\s:=_-]*")
_BYZANTINE: Final = re.compile("byzantine|malicious|attack")


class Columns(NamedTuple):
    """The columns of the test sets in a table.

    Attributes:
        indexes: indexes of the set number, command and live node columns.
        width: the table's width, ignoring unnamed columns at the end.
        first: index of the first row below the header.
    """

    indexes: tuple[int, int, int]
    width: int
    first: int


def find_columns(table: list[Row]) -> Columns:
    """Find the columns of a table that begins with these rows.

    They are found by their names or, if a name is missing or unusual, by their content. Rows above the header
    are titles.

    Raises:
        FaultError: a column is missing or ambiguous, or the file is about Byzantine faults.
    """
    first_title: Row | None = None
    for row_index, row in enumerate(table[:TITLE_ROWS_MAX]):
        names = _indexes_by_name(row)
        if len(names) >= 2:
            _refuse_byzantine(row)
            places = _all_indexes(names, table[row_index + 1 :][:SAMPLE_ROWS], row)
            headed = [i for i, cell in enumerate(row) if cell.text.strip()]
            width = max(*headed, *places) + 1
            return Columns(places, width, row_index + 1)
        texts = [tidy(cell).text for cell in row]
        if any(_COMMAND.match(text) or _NODE_LIST.match(text) for text in texts):
            places = _all_indexes({}, table[row_index:][:SAMPLE_ROWS], first_title or row)
            return Columns(places, max(places) + 1, row_index)
        if first_title is None and any(texts):
            first_title = row
    raise _missing_column_error(NUMBER, first_title or table[0])


def is_list(text: str) -> bool:
    """Whether a cell is a list of nodes. Some files have an extra column that lists the leaders."""
    return text[:1] in ("[", "{") and _NODE_LIST.match(text) is not None


def is_decoration(row: Row) -> bool:
    """Whether a row below the header is a comment, a horizontal rule, or a repeated header."""
    first, *others = [text for cell in row if (text := tidy(cell).text)] or [""]
    return (
        (COMMENT.match(first) is not None and not any(_COMMAND.match(text) for text in others))
        or all(_HORIZONTAL_RULE.fullmatch(cell.text) for cell in row)
        or len(_indexes_by_name(row)) == len(COLUMNS)
    )


def _indexes_by_name(row: Row) -> dict[str, int]:
    """Map the column names in a row to indexes. The first match wins, but "Set" is preferred to "Index"."""
    indexes: dict[str, int] = {}
    for i, cell in enumerate(row):
        name = _normalized(cell.text)
        for column, pattern in _NAME_PATTERNS.items():
            if name and pattern.fullmatch(name):
                if column not in indexes or (
                    "set" in name and "set" not in _normalized(row[indexes[column]].text)
                ):
                    indexes[column] = i
                break
    return indexes


def _normalized(name: str) -> str:
    return re.sub(r"\(.*?\)|[^a-z]", "", name.lower().replace("#", "number"))


def _all_indexes(names: dict[str, int], sample: list[Row], header: Row) -> tuple[int, int, int]:
    """The indexes of all three columns. A column missing from ``names`` is identified by its sample cells."""
    width = max(map(len, [header, *sample]))
    headed = [i for i, cell in enumerate(header) if names and cell.text.strip()]
    texts = [[tidy(row[i]).text for row in sample if i < len(row)] for i in range(width)]
    values = [[text for text in column if text] for column in texts]
    unassigned = [i for i in range(width) if i not in names.values() and values[i]]
    if COMMANDS not in names:
        command_columns = [i for i in unassigned if _is_mostly_commands(values[i])]
        names = names | {COMMANDS: _single_index(command_columns, COMMANDS, header)}
    down_columns = [
        i for i, cell in enumerate(header) if names and _DOWN_COLUMN_NAME.fullmatch(_normalized(cell.text))
    ]
    list_columns = [
        i
        for i in unassigned
        if i not in (*names.values(), *down_columns) and all(map(_NODE_LIST.match, values[i]))
    ]
    if LIVE not in names:
        if down_columns:
            heading = header[down_columns[0]]
            cause = f"{heading.text.strip()!r:.40} lists nodes that are down; name those that are live"
            raise fault(heading, f"{cause}: {HEADER}")
        if not list_columns:
            raise _missing_column_error(LIVE, header)
        # If two columns list nodes, the shorter lists name the leaders and the longer ones the live nodes.
        names = names | {LIVE: max(list_columns, key=lambda i: sum(map(len, values[i])))}
    extra_list_columns = [i for i in list_columns if i != names[LIVE] and i not in headed]
    # Letters as accounts, together with a second list of nodes without a heading, are taken for a PBFT file.
    if extra_list_columns and any(map(_LETTER_ACCOUNT.match, values[names[COMMANDS]])):
        raise _byzantine_error(sample[0])
    if NUMBER not in names:
        assigned = names.values()
        number_columns = [
            i for i in unassigned if i not in assigned and whole_number(values[i][0]) is not None
        ]
        names = names | {NUMBER: _single_index(number_columns, NUMBER, header)}
    return names[NUMBER], names[COMMANDS], names[LIVE]


def _is_mostly_commands(texts: list[str]) -> bool:
    return 2 * sum(_COMMAND.match(text) is not None for text in texts) > len(texts)


def _single_index(places: list[int], column: str, header: Row) -> int:
    if not places:
        raise _missing_column_error(column, header)
    if len(places) > 1:
        numbers = " and ".join(str(place + 1) for place in places[:2])
        cause = f"columns {numbers} may both be the {column!r}; name the columns in a first line {HEADER}"
        raise FaultError(header[0].line, 1, cause)
    return places[0]


def _missing_column_error(column: str, header: Row) -> FaultError:
    found = ", ".join(cell.text.strip() for cell in header)
    cause = f"the header lacks the column {column!r}; this line has {found!r:.60}; the columns are {HEADER}"
    return FaultError(header[0].line, 1, cause)


def _refuse_byzantine(header: Row) -> None:
    for cell in header:
        if _BYZANTINE.search(cell.text.lower()):
            raise _byzantine_error([cell])


def _byzantine_error(row: Row) -> FaultError:
    return fault(
        row[0],
        "this file tests Byzantine faults (PBFT); the bank's nodes crash and recover, but never lie, "
        "so its sets do not run here",
    )
