"""CSV files of test sets in many layouts: written by hand, by spreadsheets, or for the course's other years.

Each layout must either give the same sets as the plain layout, or be rejected with a reason.
"""

import random

import pytest

from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import TestSet, parse

PLAIN = """Set Number,Transactions,Live Nodes
4,"(31, 32, 5)","[n1, n2, n3, n5]"
,F(n5),
7,(32),"[n1, n2]"
"""


def summarize(sets: list[TestSet]) -> list[tuple[object, ...]]:
    """The contents of the sets, without the positions and spellings that depend on the layout."""
    return [
        (
            test_set.number,
            test_set.live,
            [(command.kind, command.accounts, command.amount, command.node) for command in test_set.commands],
        )
        for test_set in sets
    ]


PLAIN_SUMMARY = summarize(parse(PLAIN.encode()))
FILLED_ROWS = """
set_number;Commands;Active Servers
4;(31, 32, 5);[S1, S2, S3, S5]
4;F(S5);[S1, S2, S3, S5]
7;(32);[S1, S2]
"""
"""A layout that repeats the set number and the live nodes in every row."""
NO_HEADER = """4,"(31, 32, 5)","[n1, n2, n3, n5]","[n1, n5]"
,F(n5),,
7,(32),"[n1, n2]",[n1]
"""


COMMENTED = """# My sets
Set Number,Transactions,Live Nodes
# The first one, with a failure
4,"(31, 32, 5)","[n1, n2, n3, n5]"
,crash(n5),
---,---,---
Set Number,Transactions,Live Nodes
7,(32) // what is left,n1 and n2
"""
MARKDOWN = """| Set Number | Transactions | Live Nodes |
|---|:--|---|
| 4 | (31, 32, 5) | n1 to n3, n5 |
|   | F n5 | |
| 7 | Balance(32) | [n1] [n2] |
"""


@pytest.mark.parametrize("text", [COMMENTED, MARKDOWN])
def test_comments_and_separator_lines_are_ignored(text: str) -> None:
    assert summarize(parse(text.encode())) == PLAIN_SUMMARY


@pytest.mark.parametrize("name", ["Failed Nodes", "Down", "Crashed Servers", "Offline nodes"])
def test_column_of_failed_nodes_is_not_mistaken_for_live_nodes(name: str) -> None:
    with pytest.raises(FaultError, match=r"line 1, column 25: .* lists nodes that are down"):
        parse(PLAIN.replace("Live Nodes", name).encode())
    text_with_both_columns = f'Set Number,Transactions,{name},Live Nodes\n4,(31),"[n4, n6]","[n1, n2]"\n'
    assert parse(text_with_both_columns.encode())[0].live == (1, 2)


@pytest.mark.parametrize(
    ("row", "cause"),
    [
        ("R(1001)", "'1001' is not a node"),
        ('"F(1, 2, 3)"', "may be nodes or accounts"),
        ("PrintBalance(32)", "is used after a set has run"),
        ("(32),123", "'123' is not a node"),
        ("#REF!", "not a command: '#REF!'"),
        ("#N/A", "not a command: '#N/A'"),
        ('(32),"[n1, n2"', "a bracket is missing in"),
    ],
)
def test_ambiguous_cells_are_rejected(row: str, cause: str) -> None:
    # A row that starts with a read begins a new set, number 8. Any other row continues the last set.
    text = PLAIN + (f"8,{row}" if row.startswith("(") else f",{row},")
    with pytest.raises(FaultError, match=cause):
        parse(text.encode())


@pytest.mark.parametrize("number", ["#DIV/0!", "#"])
def test_row_with_a_command_is_never_mistaken_for_a_comment(number: str) -> None:
    row_template = '{},"(1, 2, 3)","[n1, n2]"\n'
    with pytest.raises(FaultError, match="line 5, column 1: the set number must be a whole number"):
        parse((PLAIN + row_template.format(number)).encode())
    assert parse((PLAIN + row_template.format("# 8")).encode())[-1].number == 8


@pytest.mark.parametrize("line_ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_encodings_and_line_ends(encoding: str, line_ending: str) -> None:
    assert summarize(parse(PLAIN.replace("\n", line_ending).encode(encoding))) == PLAIN_SUMMARY


@pytest.mark.parametrize(
    "header",
    [
        "SetNumber, Transactions, LiveNodes",
        "Set #,Commands,Active Nodes",
        "set_number,operations,live_servers",
        "Set,Transactions (s; r; amt),Nodes",
        "Test Case No.,Client Requests,Servers",
        "Menge,Befehle,Knoten",
    ],
)
def test_alternative_column_names_are_accepted(header: str) -> None:
    text = PLAIN.replace("Set Number,Transactions,Live Nodes", header)
    assert summarize(parse(text.encode())) == PLAIN_SUMMARY


@pytest.mark.parametrize(
    "text",
    [
        FILLED_ROWS,
        FILLED_ROWS.replace(";", "\t"),
        FILLED_ROWS.replace(";", ",").replace("_", " "),
        FILLED_ROWS.replace("7;", "7.0;").replace("4;", "4E+00;"),
        FILLED_ROWS.replace("4;F(S5);[S1, S2, S3, S5]", "4;F(S5);[1, 2, 3]"),
        FILLED_ROWS.replace("\n7", "\n\n;;\n   \nSet 7"),
        NO_HEADER,
        NO_HEADER.replace("n", "N_"),
        NO_HEADER.replace('"[', "“[").replace(']"', "]”"),
        "Spring term; team 5\n\n" + NO_HEADER,
        "Exported: today,,\nby: me,,\n,,\n" + PLAIN,
        # Each whole line is quoted as one cell.
        "".join('"' + line.replace('"', '""') + '"\n' for line in PLAIN.splitlines()),
        # There is an extra first column.
        "Index," + PLAIN.replace("\n", "\n1,").removesuffix("1,"),
        PLAIN.replace("(32)", "-32"),
        PLAIN.replace("(32)", "\u221232"),  # the Unicode minus sign
        PLAIN.replace("(32)", "\uff08\uff13\uff12\uff09"),  # full-width characters
        PLAIN.replace("Nodes\n", "Nodes,Why\n").replace('n5]"\n', 'n5]",d\u00e9but\n'),
    ],
)
def test_equivalent_layouts_give_the_same_sets(text: str) -> None:
    assert summarize(parse(text.encode())) == PLAIN_SUMMARY


def test_comment_column_in_cp1252_is_tolerated() -> None:
    text = PLAIN.replace("Nodes\n", "Nodes,Why\n").replace('n5]"\n', 'n5]",d\u00e9but\n')
    assert summarize(parse(text.encode("cp1252"))) == PLAIN_SUMMARY


def test_first_project_format_marks_sets_as_single_cluster() -> None:
    """The course's first project names accounts by letters, and has the command LF (the leader fails)."""
    text = 'Set Number,Transactions,Live Nodes\n1,"(A, C, 3)","[n1, n2, n3]"\n,LF,\n2,(C),[n1]\n'
    sets = parse(text.encode())
    assert [test_set.one_cluster for test_set in sets] == [True, True]
    assert sets[0].commands[0].accounts == (1, 3)
    assert not any(test_set.one_cluster for test_set in parse(PLAIN.encode()))


@pytest.mark.parametrize(
    ("text", "line", "column", "cause"),
    [
        (
            "Set Number,Transactions,Live,Byzantine,Attack\n1,(A),[n1],[n2],[crash]\n",
            1,
            30,
            "Byzantine faults",
        ),
        ('1,"(A, B, 3)","[S1, S2, S3]",[S3]\n', 1, 1, "Byzantine faults"),
        ('Set,Commands,Live\n1,"(A, B, 3)","[S1, S2]",[S2]\n', 2, 1, "Byzantine faults"),
        ('1,1,"(31, 32, 5)",[n1]\n', 1, 1, "columns 1 and 2 may both be the 'set number'"),
        ("Set,Transactions\n1,(31)\n", 1, 1, "lacks the column 'live nodes'"),
        (
            PLAIN + '8,"(A, B, 3)",[n1]\n',
            2,
            4,
            "account 31 is a number, but other rows name accounts by letters",
        ),
        (PLAIN.replace(",F(n5),", ',(33),"[n1, n2]"'), 3, 8, "change here without F or R; write F(n3)"),
        (PLAIN + "4,(32),[n1]\n", 5, 1, "set 4 occurs twice"),
        ("PK\x03\x04", 1, 1, "cannot be unpacked"),
        ("notes of a meeting\n", 1, 1, "the columns are Set Number,Transactions,Live Nodes"),
    ],
)
def test_rejections_give_position_cause_and_remedy(text: str, line: int, column: int, cause: str) -> None:
    with pytest.raises(FaultError) as error_info:
        parse(text.encode())
    assert cause in str(error_info.value)
    assert (error_info.value.line, error_info.value.column) == (line, column)


def test_damaged_files_are_parsed_or_rejected_with_a_position() -> None:
    rng = random.Random(7)
    intact_bytes = PLAIN.encode()
    insertions = [b'"', b",", b"\n", b"(", b")", b"[", b"\xff", b"\0", b"-1", b"LF", b"\xc2\xa0", b"E+05"]
    errors: list[FaultError] = []
    for _ in range(1_000):
        offset = rng.randrange(len(intact_bytes))
        damaged_bytes = (
            intact_bytes[:offset] + rng.choice(insertions) + intact_bytes[offset + rng.randint(0, 9) :]
        )
        try:
            sets = parse(damaged_bytes)
        except FaultError as error:
            errors.append(error)
        else:
            # encode() raises if an undecodable byte got into a command.
            assert all(command.text.encode() for test_set in sets for command in test_set.commands)
    assert 100 < len(errors) < 1_000
    assert all(min(error.line, error.column) >= 1 for error in errors)
