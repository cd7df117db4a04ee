"""Parsing the commands in one cell of a test set's CSV file."""

import pytest

from consensus.course.testset.commands import read_commands
from consensus.course.testset.errors import Cell, FaultError
from consensus.protocol.messages.client import Level


def parse_as_tuples(text: str) -> list[tuple[object, ...]]:
    """Parse a cell into tuples: (kind, node), (kind, sender, receiver, amount) or (kind, account)."""
    tuples: list[tuple[object, ...]] = []
    for command in read_commands(Cell(text, line=5, column=3)):
        if not command.accounts:
            tuples.append((command.kind, command.node))
        elif command.amount:
            tuples.append((command.kind, *command.accounts, command.amount))
        else:
            tuples.append((command.kind, *command.accounts))
    return tuples


@pytest.mark.parametrize(
    ("text", "commands"),
    [
        ("(21, 22, 3)", [("transfer", 21, 22, 3)]),
        ("( 21;22 ; 3 )", [("transfer", 21, 22, 3)]),
        ("(21.0, 22, 3.0)", [("transfer", 21, 22, 3)]),
        ("(21, 22, 3), (23, 24, 5)", [("transfer", 21, 22, 3), ("transfer", 23, 24, 5)]),
        ("[(21, 22, 3); F(n4)\n(23)]", [("transfer", 21, 22, 3), ("fail", 4), ("read", 23)]),
        ("-1502", [("read", 1502)]),  # spreadsheets turn (1502) into -1502
        ("-1.502E+03", [("read", 1502)]),
        ("-1502, -1503", [("read", 1502), ("read", 1503)]),
        ("F(N_3)", [("fail", 3)]),
        ("r(s3)", [("recover", 3)]),
        ("fail(3) recover(node 3)", [("fail", 3), ("recover", 3)]),
        ("LF", [("fail", 0)]),  # the leader fails; node 0 stands for the leader
        ("(B, J, 4)", [("transfer", 2, 10, 4)]),
        ("(S2, S5, 4)", [("transfer", 2, 5, 4)]),
        ("(C)", [("read", 3)]),
        ("F(n1, n2)", [("fail", 1), ("fail", 2)]),
        ("crash n3 restart: n3", [("fail", 3), ("recover", 3)]),
        ("leader fails", [("fail", 0)]),
        ("Transfer(21, 22, 3) Balance(21)", [("transfer", 21, 22, 3), ("read", 21)]),
        ("21, 22, 3", [("transfer", 21, 22, 3)]),
        ("[21; 22; 3]", [("transfer", 21, 22, 3)]),
        ("('21', '22', '3')", [("transfer", 21, 22, 3)]),
        ("(21, 22, 3) # the first", [("transfer", 21, 22, 3)]),
        ("// only a remark", []),
        ("n/a", []),
    ],
)
def test_accepted_spellings_of_commands(text: str, commands: list[tuple[object, ...]]) -> None:
    assert parse_as_tuples(text) == commands


@pytest.mark.parametrize(
    ("name", "level"),
    [
        ("quorum", Level.LINEARIZABLE),
        ("Strong", Level.LINEARIZABLE),
        ("majority", Level.LINEARIZABLE),
        ("strong consistency", Level.LINEARIZABLE),
        ("local", Level.EVENTUAL),
        ("eventual read", Level.EVENTUAL),
        ("read-your-writes", Level.RYW),
        ("bounded staleness", Level.BOUNDED),
        ("leader lease", Level.LEASE),
    ],
)
def test_consistency_levels_accept_synonyms(name: str, level: Level) -> None:
    read_and_transfer = list(read_commands(Cell(f"(7, {name}) (7, 8, 1, {name})", line=1, column=1)))
    assert [command.level for command in read_and_transfer] == [level] * 2


@pytest.mark.parametrize(
    ("text", "line", "column", "cause"),
    [
        ("(21, sometimes)", 5, 8, "no such level: 'sometimes'; levels are linearizable, lease"),
        ("(21, 22, 3, causal)", 5, 15, "no such level: 'causal'"),
        ("(21, 22, 3), (23, 24, 5.5)", 5, 25, "the amount must be a whole number"),
        ("(21, 22, 3)\n(23, ?, 5)", 6, 6, "the account must be a whole number"),
        ("(21, 22, 1,000)", 5, 3, "not 4"),
        ("(21, 22, 1.000)", 5, 12, "'1.000'"),
        ("-1E+03", 5, 3, "may be a rounded number; write the balance of an account as (1002)"),
        ("(21, B, 3)", 5, 8, "one account is a letter"),
        ("(21, 22, 3) and more", 5, 15, "not a command: 'and more'"),
    ],
)
def test_invalid_command_is_rejected_with_its_position(text: str, line: int, column: int, cause: str) -> None:
    with pytest.raises(FaultError) as error_info:
        list(read_commands(Cell(text, line=5, column=3)))
    assert cause in str(error_info.value)
    assert (error_info.value.line, error_info.value.column) == (line, column)
