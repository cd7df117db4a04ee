"""Finds which columns of a test set file hold the set numbers, the commands and the live nodes.

The file is a table that people write by hand. Its columns may come in any order, and their headings may be
unusual or missing.
"""

import re
from typing import Final, NamedTuple

from consensus.course.testset.csvtext import tidy
from consensus.course.testset.errors import FaultError, Row, cell_error
from consensus.files.numbers import whole_number
from consensus.files.tables import find_header
from consensus.files.typed_lists import COMMENT

COLUMNS: Final = ("set number", "transactions", "live nodes")
SET_NUMBER_COLUMN, COMMANDS_COLUMN, LIVE_NODES_COLUMN = COLUMNS
STANDARD_HEADER: Final = "Set Number,Transactions,Live Nodes"
TITLE_ROWS_MAX: Final = 100
SAMPLE_ROWS: Final = 300
HEAD_ROWS: Final = TITLE_ROWS_MAX + SAMPLE_ROWS

_NODE_WORD: Final = r"(nodes?|servers?|replicas?|process(es)?|machines?|sites?)"
_NAME_PATTERNS: Final = {
    SET_NUMBER_COLUMN: re.compile(r"(tests?)?(sets?|cases?|scenarios?)?(numbers?|num|nr|no|id|index)?"),
    COMMANDS_COLUMN: re.compile(
        r"(listof|client|test|set)*"
        r"(transactions?|transfers?|commands?|operations?|ops|requests?|txn?s?|actions?|events?|instructions?)"
        r"(list)?"
    ),
    LIVE_NODES_COLUMN: re.compile(
        r"(listof|initial(ly)?)*"
        rf"((a?live|active|available|running|online|up|working){_NODE_WORD}?"
        rf"|{_NODE_WORD}(a?live|active|up)?)(list)?"
    ),
}
"""The usual names of the columns, in lower case and without spaces or punctuation."""
_COMMAND: Final = re.compile(r"[\[{]?\s*(\(|(F|R|FAIL|RECOVER)\s*\(|LF\b|-\s*\d)", re.IGNORECASE)
_WHOLE_COMMAND: Final = re.compile(r"[\[{]?\s*+[a-z]*+\(\s*+\w[^()]*+\)", re.IGNORECASE)
_SET_NUMBER: Final = re.compile(r"(?:(?:test|set|case) *)*\d+", re.IGNORECASE)
_PLAIN_HEADING: Final = re.compile(r"(test ?)?set ?(number|no\.?|#)?|live ?(nodes|servers)", re.IGNORECASE)
_NUMBERS: Final = re.compile(r"\d+(?:[,; ]+\d+)+")
_NODE_LIST: Final = re.compile(
    r"[\[{]\s*(['\"]?(node|server|replica|n|s)?[\s_-]*\d+\b|[\]}])|(node|server|replica|n|s)[\s_-]*\d+\b",
    re.IGNORECASE,
)
_LETTER_ACCOUNT: Final = re.compile(r"[\[{]?\s*\(\s*[A-J]\s*[,)]", re.IGNORECASE)
_DOWN_COLUMN_NAME: Final = re.compile(
    r"(fail(ed|ing|ures?)?|down|dead|crash(ed|es)?|offline|disconnected|inactive|stopped|faulty|killed)"
    rf"{_NODE_WORD}?(list)?"
)
_HORIZONTAL_RULE: Final = re.compile(r"[\s:=_-]*")
_BYZANTINE: Final = re.compile("byzantine|malicious|attack")


class Columns(NamedTuple):
    """The columns of the test sets in a table.

    Attributes:
        indexes: the indexes of the three columns: set number, commands, live nodes.
        width: the table's width, ignoring unnamed columns at the end.
        first: index of the first row below the header.
    """

    indexes: tuple[int, int, int]
    width: int
    first: int


def find_columns(table: list[Row]) -> Columns:
    """Find the three columns, given the first rows of a table.

    A column is found by its name or, if the name is missing or unusual, by its content. Rows above the header
    are titles, and are skipped.
    """
    rank, index = find_header(table, lambda row: (is_header(row),), _is_data, TITLE_ROWS_MAX)
    if any(rank):
        header = table[index]
        _refuse_byzantine(header)
        indexes = _complete_indexes(_find_named_columns(header), table[index + 1 :][:SAMPLE_ROWS], header)
        indexes_with_heading = [i for i, cell in enumerate(header) if cell.text.strip()]
        return Columns(indexes, max(*indexes_with_heading, *indexes) + 1, index + 1)
    top = table[:TITLE_ROWS_MAX]
    first_filled = next((row for row in top if any(tidy(cell).text for cell in row)), top[0])
    if (first := next((index for index, row in enumerate(top) if _is_data(row)), None)) is not None:
        indexes = _complete_indexes({}, table[first:][:SAMPLE_ROWS], first_filled)
        return Columns(indexes, max(indexes) + 1, first)
    cause = (
        "the file begins with neither transfers nor test sets; write a transfer as (1, 2, 5); "
        f"for sets, the columns are {STANDARD_HEADER}"
    )
    raise FaultError(first_filled[0].line, 1, cause)


def _is_data(row: Row) -> bool:
    texts = (tidy(cell).text for cell in row)
    return any(_COMMAND.match(text) or _NODE_LIST.match(text) for text in texts) and not is_header(row)


def is_header(row: Row) -> bool:
    return len(_find_named_columns(row)) >= 2


def is_row_of_a_set(row: Row) -> bool:
    """Whether ``row`` looks like part of a test set: a command, with a set number or a list of nodes."""
    texts = [text for cell in row if (text := tidy(cell).text)]
    comment_index = next((index for index, text in enumerate(texts) if COMMENT.search(text)), len(texts))
    texts = texts[:comment_index]
    if not any(map(_WHOLE_COMMAND.match, texts)):
        return False
    return any(map(is_node_list, texts)) or _SET_NUMBER.fullmatch(texts[0]) is not None


def titles_above(table: list[Row], columns: Columns) -> list[Row]:
    above = table[: columns.first]
    return above[:-1] if above and is_header(above[-1]) else above


def names_sets(header: Row, first_row: Row) -> bool:
    """Whether a table's header and first row show that it holds test sets, rather than plain transfers.

    Vague headings, such as "ID" with "Active" or "Site", are not enough, since a table of transfers may have
    them.
    """
    if any(_PLAIN_HEADING.fullmatch(tidy(cell).text) for cell in header):
        return True
    named = _find_named_columns(header)
    if not {SET_NUMBER_COLUMN, LIVE_NODES_COLUMN} <= named.keys():
        return False
    set_heading, live_heading = (
        _normalize_heading(header[named[column]].text) for column in (SET_NUMBER_COLUMN, LIVE_NODES_COLUMN)
    )
    live = tidy(first_row[named[LIVE_NODES_COLUMN]]).text
    if re.search("test|set|case|scenario", set_heading) and (is_node_list(live) or _NUMBERS.fullmatch(live)):
        return True
    has_both_words = re.search(_NODE_WORD, live_heading) and not re.fullmatch(_NODE_WORD, live_heading)
    return bool(has_both_words) or (is_node_list(live) and is_whole_list(live))


def is_node_list(text: str) -> bool:
    """Whether a cell is a list of nodes. Some files have an extra column that lists the leaders."""
    return _NODE_LIST.match(text) is not None


def is_whole_list(text: str) -> bool:
    """Whether a cell surely holds a complete list of nodes, because it has brackets or commas.

    A bare ``n2`` may be only one item of an unquoted list that was split into several cells.
    """
    return text[:1] in ("[", "{") or "," in text


def is_decoration(row: Row) -> bool:
    first_text, *other_texts = [text for cell in row if (text := tidy(cell).text)] or [""]
    is_comment = COMMENT.match(first_text) is not None and not any(map(_COMMAND.match, other_texts))
    return (
        is_comment
        or all(_HORIZONTAL_RULE.fullmatch(cell.text) for cell in row)
        or len(_find_named_columns(row)) == len(COLUMNS)
    )


def _find_named_columns(row: Row) -> dict[str, int]:
    """Treat a row as a header, and return the index of each column that it names.

    If several headings match the same column, the first one wins. But a heading that contains "set", such as
    "Set Number", is preferred to one that does not, such as "Index".
    """
    indexes: dict[str, int] = {}
    for i, cell in enumerate(row):
        name = _normalize_heading(cell.text)
        for column, pattern in _NAME_PATTERNS.items():
            if name and pattern.fullmatch(name):
                if column not in indexes or (
                    "set" in name and "set" not in _normalize_heading(row[indexes[column]].text)
                ):
                    indexes[column] = i
                break
    return indexes


def _normalize_heading(name: str) -> str:
    return re.sub(r"\(.*?\)|[^a-z]", "", name.lower().replace("#", "number"))


def _complete_indexes(named: dict[str, int], sample: list[Row], header: Row) -> tuple[int, int, int]:
    index_by_column = dict(named)
    width = max(map(len, [header, *sample]))
    indexes_with_heading = [i for i, cell in enumerate(header) if named and cell.text.strip()]
    texts_by_index = [[tidy(row[i]).text for row in sample if i < len(row)] for i in range(width)]
    nonempty_texts = [[text for text in texts if text] for texts in texts_by_index]
    unassigned_indexes = [i for i in range(width) if i not in index_by_column.values() and nonempty_texts[i]]
    if COMMANDS_COLUMN not in index_by_column:
        command_columns = [i for i in unassigned_indexes if _is_mostly_commands(nonempty_texts[i])]
        index_by_column[COMMANDS_COLUMN] = _single_index(command_columns, COMMANDS_COLUMN, header)
    down_node_columns = [
        i for i, cell in enumerate(header) if _DOWN_COLUMN_NAME.fullmatch(_normalize_heading(cell.text))
    ]
    node_list_columns = [
        i
        for i in unassigned_indexes
        if i not in (*index_by_column.values(), *down_node_columns)
        and all(map(_NODE_LIST.match, nonempty_texts[i]))
    ]
    if LIVE_NODES_COLUMN not in index_by_column:
        if down_node_columns:
            heading = header[down_node_columns[0]]
            cause = f"{heading.text.strip()!r:.40} lists nodes that are down; name those that are live"
            raise cell_error(heading, f"{cause}: {STANDARD_HEADER}")
        if not node_list_columns:
            raise _missing_column_error(LIVE_NODES_COLUMN, header)
        # If two columns list nodes, the shorter lists name the leaders and the longer ones the live nodes.
        index_by_column[LIVE_NODES_COLUMN] = max(
            node_list_columns, key=lambda i: sum(map(len, nonempty_texts[i]))
        )
    # Beside the live nodes, the files of the Byzantine years list the faulty nodes. They have letters for
    # accounts, or else a list of leaders too.
    has_letters = any(map(_LETTER_ACCOUNT.match, nonempty_texts[index_by_column[COMMANDS_COLUMN]]))
    other_lists = [i for i in node_list_columns if i != index_by_column[LIVE_NODES_COLUMN]]
    has_two_lists = len(other_lists) > 1 and any(
        any(map(is_whole_list, nonempty_texts[i])) for i in other_lists
    )
    if any(i not in indexes_with_heading for i in other_lists) and (has_letters or has_two_lists):
        raise byzantine_error(sample[0])
    if SET_NUMBER_COLUMN not in index_by_column:
        assigned_indexes = index_by_column.values()
        number_columns = [
            i
            for i in unassigned_indexes
            if i not in assigned_indexes and whole_number(nonempty_texts[i][0]) is not None
        ]
        index_by_column[SET_NUMBER_COLUMN] = _single_index(number_columns, SET_NUMBER_COLUMN, header)
    number_index, commands_index, live_index = (index_by_column[column] for column in COLUMNS)
    return number_index, commands_index, live_index


def _is_mostly_commands(texts: list[str]) -> bool:
    return 2 * sum(_COMMAND.match(text) is not None for text in texts) > len(texts)


def _single_index(indexes: list[int], column: str, header: Row) -> int:
    if not indexes:
        raise _missing_column_error(column, header)
    if len(indexes) > 1:
        numbers = " and ".join(str(index + 1) for index in indexes[:2])
        cause = (
            f"columns {numbers} may both be the {column!r}; "
            f"name the columns in a first line {STANDARD_HEADER}"
        )
        raise FaultError(header[0].line, 1, cause)
    return indexes[0]


def _missing_column_error(column: str, header: Row) -> FaultError:
    line_text = ", ".join(cell.text.strip() for cell in header)
    cause = (
        f"the header lacks the column {column!r}; this line has {line_text!r:.60}; "
        f"the columns are {STANDARD_HEADER}"
    )
    return FaultError(header[0].line, 1, cause)


def _refuse_byzantine(header: Row) -> None:
    for cell in header:
        if _BYZANTINE.search(cell.text.lower()):
            raise byzantine_error([cell])


def byzantine_error(row: Row) -> FaultError:
    return cell_error(
        row[0],
        "this file tests Byzantine faults (PBFT); the bank's nodes crash and recover, but never lie, "
        "so its sets do not run here",
    )
