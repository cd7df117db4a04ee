"""Files as people, spreadsheets and other years write them: read as the plain one, or refused."""

from __future__ import annotations

import random

import pytest

from consensus.course.testset.csvtext import FaultError
from consensus.course.testset.parser import TestSet, parse

PLAIN = """Set Number,Transactions,Live Nodes
4,"(31, 32, 5)","[n1, n2, n3, n5]"
,F(n5),
7,(32),"[n1, n2]"
"""


def content(sets: list[TestSet]) -> list[tuple[object, ...]]:
    return [
        (each.number, each.live, [(one.kind, one.accounts, one.amount, one.node) for one in each.commands])
        for each in sets
    ]


EXPECTED = content(parse(PLAIN.encode()))
EVERY_ROW = """
set_number;Commands;Active Servers
4;(31, 32, 5);[S1, S2, S3, S5]
4;F(S5);[S1, S2, S3, S5]
7;(32);[S1, S2]
"""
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
def test_remarks_and_rules_between_rows(text: str) -> None:
    assert content(parse(text.encode())) == EXPECTED


@pytest.mark.parametrize("name", ["Failed Nodes", "Down", "Crashed Servers", "Offline nodes"])
def test_nodes_that_are_down_are_not_taken_for_live_ones(name: str) -> None:
    with pytest.raises(FaultError, match=r"line 1, column 25: .* lists nodes that are down"):
        parse(PLAIN.replace("Live Nodes", name).encode())
    both = f'Set Number,Transactions,{name},Live Nodes\n4,(31),"[n4, n6]","[n1, n2]"\n'
    assert parse(both.encode())[0].live == (1, 2)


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
def test_what_could_be_a_misreading_is_refused(row: str, cause: str) -> None:
    text = PLAIN + (f"8,{row}" if row.startswith("(") else f",{row},")
    with pytest.raises(FaultError, match=cause):
        parse(text.encode())


@pytest.mark.parametrize("number", ["#DIV/0!", "#"])
def test_a_row_with_a_command_is_never_taken_for_a_remark(number: str) -> None:
    row = '{},"(1, 2, 3)","[n1, n2]"\n'
    with pytest.raises(FaultError, match="line 5, column 1: the set number must be a whole number"):
        parse((PLAIN + row.format(number)).encode())
    assert parse((PLAIN + row.format("# 8")).encode())[-1].number == 8


@pytest.mark.parametrize("ends", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_encodings_and_line_ends(encoding: str, ends: str) -> None:
    assert content(parse(PLAIN.replace("\n", ends).encode(encoding))) == EXPECTED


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
def test_names_of_columns(header: str) -> None:
    assert content(parse(PLAIN.replace("Set Number,Transactions,Live Nodes", header).encode())) == EXPECTED


@pytest.mark.parametrize(
    "text",
    [
        EVERY_ROW,
        EVERY_ROW.replace(";", "\t"),
        EVERY_ROW.replace(";", ",").replace("_", " "),
        EVERY_ROW.replace("7;", "7.0;").replace("4;", "4E+00;"),
        EVERY_ROW.replace("4;F(S5);[S1, S2, S3, S5]", "4;F(S5);[1, 2, 3]"),
        EVERY_ROW.replace("\n7", "\n\n;;\n   \nSet 7"),
        NO_HEADER,
        NO_HEADER.replace("n", "N_"),
        NO_HEADER.replace('"[', "“[").replace(']"', "]”"),
        "Spring term; team 5\n\n" + NO_HEADER,
        "Exported: today,,\nby: me,,\n,,\n" + PLAIN,
        "".join('"' + line.replace('"', '""') + '"\n' for line in PLAIN.splitlines()),
        "Index," + PLAIN.replace("\n", "\n1,").removesuffix("1,"),
        PLAIN.replace("(32)", "-32"),
        PLAIN.replace("(32)", "\u221232"),
        PLAIN.replace("(32)", "\uff08\uff13\uff12\uff09"),
        PLAIN.replace("Nodes\n", "Nodes,Why\n").replace('n5]"\n', 'n5]",d\u00e9but\n'),
    ],
)
def test_tables_that_say_the_same(text: str) -> None:
    assert content(parse(text.encode())) == EXPECTED


def test_remarks_in_an_old_code_page_do_no_harm() -> None:
    text = PLAIN.replace("Nodes\n", "Nodes,Why\n").replace('n5]"\n', 'n5]",d\u00e9but\n')
    assert content(parse(text.encode("cp1252"))) == EXPECTED


def test_the_first_project_is_for_one_cluster() -> None:
    text = 'Set Number,Transactions,Live Nodes\n1,"(A, C, 3)","[n1, n2, n3]"\n,LF,\n2,(C),[n1]\n'
    sets = parse(text.encode())
    assert [each.one_cluster for each in sets] == [True, True]
    assert sets[0].commands[0].accounts == (1, 3)
    assert not any(each.one_cluster for each in parse(PLAIN.encode()))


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
        ("PK\x03\x04", 1, 1, "save the sheet as CSV"),
        ("notes of a meeting\n", 1, 1, "the columns are Set Number,Transactions,Live Nodes"),
    ],
)
def test_refusals_name_the_cause_and_the_way_out(text: str, line: int, column: int, cause: str) -> None:
    with pytest.raises(FaultError) as caught:
        parse(text.encode())
    assert cause in str(caught.value)
    assert (caught.value.line, caught.value.column) == (line, column)


def test_damaged_files_are_read_or_refused_with_a_place() -> None:
    draw = random.Random(7)
    whole = PLAIN.encode()
    pieces = [b'"', b",", b"\n", b"(", b")", b"[", b"\xff", b"\0", b"-1", b"LF", b"\xc2\xa0", b"E+05"]
    refused: list[FaultError] = []
    for _ in range(1_000):
        at = draw.randrange(len(whole))
        text = whole[:at] + draw.choice(pieces) + whole[at + draw.randint(0, 9) :]
        try:
            sets = parse(text)
        except FaultError as error:
            refused.append(error)
        else:
            assert all(command.text.encode() for each in sets for command in each.commands)
    assert 100 < len(refused) < 1_000
    assert all(min(error.line, error.column) >= 1 for error in refused)
