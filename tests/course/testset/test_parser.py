"""Parsing CSV files of test sets: the accepted syntax, and the positions reported for errors."""

from pathlib import Path

import pytest

from consensus.course.testset.commands import Command
from consensus.course.testset.csvtext import BYTES_MAX, Table
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import parse, read
from consensus.protocol.messages.client import Level

DATA_DIR = Path(__file__).resolve().parents[2] / "data" / "testsets"
COURSE_SETS_FILE = Path(__file__).resolve().parents[3] / "testcases" / "course-testcases.csv"
HEADER = "Set Number,Transactions,Live Nodes\n"


def as_tuple(command: Command) -> tuple[object, ...]:
    match command.kind:
        case "transfer":
            return (*command.accounts, command.amount, command.level.name)
        case "read":
            return (*command.accounts, command.level.name)
    return (command.kind, command.node)


def test_file_with_mixed_syntax_is_parsed() -> None:
    """The file has a byte-order mark, CRLF line endings, and no line ending after its last row.

    Its commands come with and without quotes, spaces and a trailing comma. One read is written as ``-1002``,
    which is what a spreadsheet makes of ``(1002)``.
    """
    first_set, second_set = parse((DATA_DIR / "forms.csv").read_bytes())
    assert (first_set.number, first_set.live) == (1, (1, 2, 4, 5, 7, 8))
    assert [as_tuple(command) for command in first_set.commands] == [
        (21, 700, 2, "LINEARIZABLE"),
        (9, 37, 4, "LINEARIZABLE"),
        (44, "LINEARIZABLE"),
        (1002, "LINEARIZABLE"),
        ("fail", 3),
        ("recover", 3),
    ]
    assert [as_tuple(command) for command in second_set.commands] == [
        (1002, "LINEARIZABLE"),
        (5, "EVENTUAL"),
        (6, "RYW"),
        (1, 2, 3, "LINEARIZABLE"),
    ]
    assert [command.text for command in first_set.commands][:4] == [
        "(21, 700, 2)",
        "(9,37,4)",
        "(44,)",
        "-1002",
    ]


def test_spaces_and_empty_rows_are_ignored() -> None:
    first_set, third_set = parse((DATA_DIR / "spaces.csv").read_bytes())
    assert [as_tuple(command) for command in first_set.commands] == [
        (1, 2, 3, "LINEARIZABLE"),
        ("fail", 1),
        ("recover", 1),
    ]
    assert (third_set.number, third_set.live, third_set.commands) == (3, (), [])


def csv_line(row: list[str], separator: str) -> str:
    return separator.join(f'"{cell}"' if separator in cell else cell for cell in row) + "\r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("separator", [",", ";", "\t"])
@pytest.mark.parametrize("has_sep_line", [False, True])
def test_spreadsheet_exports_are_parsed(encoding: str, separator: str, has_sep_line: bool) -> None:
    """Excel may use a local separator, name it in a ``sep=`` line, and save "Unicode text" (UTF-16)."""
    table = [["Set Number", "Transactions", "Live Nodes"], ["7", "(1, 2, 3)", "[n1, n2]"], ["", "-44", ""]]
    sep_line = f"sep={separator}\r\n" if has_sep_line else ""
    text = sep_line + "".join(csv_line(row, separator) for row in table)
    (test_set,) = parse(text.encode(encoding))
    assert (test_set.number, test_set.live, test_set.line) == (7, (1, 2), 2 + has_sep_line)
    assert [as_tuple(command) for command in test_set.commands] == [
        (1, 2, 3, "LINEARIZABLE"),
        (44, "LINEARIZABLE"),
    ]


def test_columns_may_be_in_any_order_and_unknown_ones_are_ignored() -> None:
    text = 'Live Nodes,Why,Transactions,Set Number,\n[n2],"first, of all",(1),5,\n,,F(n2),,\n'
    (test_set,) = parse(text.encode())
    assert (test_set.number, test_set.live) == (5, (2,))
    assert [as_tuple(command) for command in test_set.commands] == [(1, "LINEARIZABLE"), ("fail", 2)]


def test_course_file_has_the_expected_sets_and_commands() -> None:
    sets = parse(COURSE_SETS_FILE.read_bytes())
    assert [test_set.number for test_set in sets] == [*range(1, 11), 15]
    assert [len(test_set.commands) for test_set in sets] == [5, 9, 12, 7, 6, 18, 9, 12, 13, 300, 10]
    assert sum(command.kind == "fail" for test_set in sets for command in test_set.commands) == 15


def test_doubled_quote_in_a_quoted_cell_stands_for_one_quote() -> None:
    _, row = Table(HEADER + '1,"say ""a, b"" twice",""""\n')
    assert [cell.text for cell in row] == ["1", 'say "a, b" twice', '"']


def test_quoted_cell_may_span_lines() -> None:
    text = HEADER + '1,"(1,\n 2, 3)",[n1]\n,"(4)",\n'
    (test_set,) = parse(text.encode())
    assert [as_tuple(command)[0] for command in test_set.commands] == [1, 4]
    assert test_set.commands[1].line == 4


@pytest.mark.parametrize(
    ("text", "line", "column", "cause"),
    [
        ("", 1, 1, "empty"),
        ("Why,Transactions,Live Nodes\n", 1, 1, "lacks the column 'set number'; this line has 'Why, Tr"),
        ("Set Number,Transactions\n", 1, 1, "lacks the column 'live nodes'"),
        ("sep=;\nSet Number;Transactions\n", 2, 1, "lacks the column 'live nodes'"),
        ("sep=;\n" + HEADER + "1,(x),[n1]\n", 3, 4, "'x'"),
        (HEADER.replace(",", ";") + "1;(1, 2, x);[n1]\n", 2, 10, "'x'"),
        ("Live Nodes,Why,Set Number,Transactions\n[n1],so,1,(1),more\n", 2, 15, "more than 4 columns"),
        (HEADER + '1,"(1, 2, 3)",[n1]\n,"(4, x, 6)",\n', 3, 7, "'x'"),
        (HEADER + '1,"(1, 2, 3)",[n1]\n,"(4, 5, 1.5)",\n', 3, 10, "'1.5'"),
        (HEADER + "1,(12,[n1]\n", 2, 3, "not a command"),
        (HEADER + '1,"(1, 2)",[n1]\n', 2, 4, "not 2"),
        (HEADER + '1,"(1, 2, 3, 4)",[n1]\n', 2, 4, "not 4"),
        (HEADER + '1,"(1, 2, 3, sometimes)",[n1]\n', 2, 14, "levels are linearizable"),
        (HEADER + "1,(),[n1]\n", 2, 4, "''"),
        (HEADER + "1,1002,[n1]\n", 2, 3, "not a command"),
        (HEADER + "1,F(nx),[n1]\n", 2, 5, "not a node: 'nx'"),
        (HEADER + f"1,({'9' * 19}),[n1]\n", 2, 4, "18 digits"),
        (HEADER + "x,(1),[n1]\n", 2, 1, "'x'"),
        (HEADER + "-1,(1),[n1]\n", 2, 1, "whole number"),
        (HEADER + "1,(1),[n1]\n2,(1),[n1]\n1,(1),[n1]\n", 4, 1, "set 1 occurs twice"),
        (HEADER + "1,(1),all\n", 2, 7, "[n1, n2, …]"),
        (HEADER + "1,(1),\n", 2, 7, "[n1, n2, …]"),
        (HEADER + '1,(1),"[n1, m2]"\n', 2, 13, "'m2'"),
        (HEADER + '1,(1),"[n1, n2, n1]"\n', 2, 17, "node 1 occurs twice"),
        (HEADER + ",(1),\n", 2, 2, "before the first set number"),
        (HEADER + "1,(1),[n1]\n,(2),[n2]\n", 3, 6, "change here without F or R"),
        (HEADER + "1,(1),[n1],more\n", 2, 12, "more than 3 columns"),
        (HEADER + '1,"(1),[n1]\n', 2, 3, "never closed"),
        (HEADER + '1,"(1)"x,[n1]\n', 2, 8, "after the closing quote"),
    ],
)
def test_malformed_file_is_rejected_with_position_and_cause(
    text: str, line: int, column: int, cause: str
) -> None:
    with pytest.raises(FaultError) as error_info:
        parse(text.encode())
    assert (error_info.value.line, error_info.value.column) == (line, column)
    assert cause in str(error_info.value)
    assert str(error_info.value).startswith(f"line {line}, column {column}: ")


def test_invalid_utf8_is_rejected() -> None:
    with pytest.raises(FaultError, match=r"line 2, column 4: .* not UTF-8"):
        parse(HEADER.encode() + b"1,(\xff),[n1]\n")


def test_invalid_utf16_is_rejected() -> None:
    with pytest.raises(FaultError, match="UTF-16 that is damaged"):
        parse(HEADER.encode("utf-16") + b"x")


def test_oversized_file_is_rejected() -> None:
    with pytest.raises(FaultError, match="more than"):
        parse(b"x" * (BYTES_MAX + 1))


def test_every_consistency_level_of_the_client_is_accepted() -> None:
    text = HEADER + "1,(1),[n1]\n" + "".join(f',"(1, {level.name.title()})",\n' for level in Level)
    (test_set,) = parse(text.encode())
    assert [command.level for command in test_set.commands[1:]] == list(Level)


def test_shipped_files_are_found_from_any_folder_unless_it_has_its_own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path = Path("testcases/course-testcases.csv")
    assert read(path) == read(COURSE_SETS_FILE)
    for missing in ("testcases/mine.csv", "other/course-testcases.csv"):
        with pytest.raises(FileNotFoundError):
            read(Path(missing))
    path.parent.mkdir()
    path.write_text('Set Number,Transactions,Live Nodes\n77,"(1, 2, 3)","[n1, n2]"\n')
    assert [test_set.number for test_set in read(path)] == [77]
