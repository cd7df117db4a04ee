"""The fast path of the test set parser gives the same results as parsing cell by cell.

The fast path uses a single regex to parse *usual* rows, which are rows with one plain transfer or read.
"""

from __future__ import annotations

import random
import re

import pytest

from consensus.course.testset import parser
from consensus.course.testset.columns import HEAD_ROWS
from consensus.course.testset.errors import FaultError, Row
from consensus.course.testset.parser import TestSet, UsualRows, parse

LIVE_NODES = "[n1, n2, n3]"
CONTINUATION_ROWS = (
    ',"(1, 2, 3)",', ",(4,5,6),", ',"(7, 8, 9)"', ',"(7, eventual)",', ",(12),", ",-13,", ",F(n3),",
    ",R(n3),", f'{{n}},"(1, 2, 3)","{LIVE_NODES}"', f"{{n}},(12,),{LIVE_NODES}", ',"( 1 , 2 , 3 )",,,',
    ",,", "", '"{n}","(3, 4, 5)",', ',"(1, 2, 3, strong)",', ',"(1, 2, 3) (4)",', ",(1, 2, 3) ,",
)  # fmt: skip
"""Rows that may follow the first row of a set. ``{n}`` stands for the set's number."""


def sets_or_error(text: str) -> list[TestSet] | str:
    try:
        return parse(text.encode())
    except FaultError as error:
        return str(error)


@pytest.mark.parametrize(
    "seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(5, 15))]
)
@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_fast_path_agrees_with_cell_by_cell_parsing(
    seed: int, separator: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Commands, positions and errors are the same for a random mix of rows.

    The file is long, because the parser first uses its initial rows to work out the columns.
    """
    rng = random.Random(seed)
    rows = ["Set Number,Transactions,Live Nodes" + ",Remark" * (seed % 2)]
    for number in range(1, 8):
        rows.append(f'{number},"(1, 2, 3)","{LIVE_NODES}"')
        row_templates = rng.sample(CONTINUATION_ROWS, 5)
        rows += [rng.choice(row_templates).replace("{n}", str(number)) for _ in range(120)]
    has_invalid_row = seed % 5 == 0
    if has_invalid_row:
        rows.insert(
            rng.randrange(500, len(rows)), rng.choice((",x,", ',"(1, 2",', f"{{9}},,{LIVE_NODES}", ",(1),,y"))
        )
    text = "\n".join(rows)
    text = re.sub(r",(?![^(\[]*[)\]])", separator, text)  # replace the commas outside brackets
    fast_result = sets_or_error(text)
    monkeypatch.setattr(UsualRows, "take", lambda *_: iter(()))  # disable the fast path
    assert fast_result == sets_or_error(text)
    assert isinstance(fast_result, str) is has_invalid_row


def test_large_file_is_mostly_parsed_by_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    slow_row_count = 0
    original_read = parser._Reader.read

    def counting_read(reader: parser._Reader, row: Row) -> None:
        nonlocal slow_row_count
        slow_row_count += 1
        original_read(reader, row)

    monkeypatch.setattr(parser._Reader, "read", counting_read)
    rows = [f'{number},"(1, 2, 3)","{LIVE_NODES}"\n' + ',"(4, 5, 6)",\n' * 1_000 for number in range(1, 6)]
    sets = parse(("Set Number,Transactions,Live Nodes\n" + "".join(rows)).encode())
    assert [len(test_set.commands) for test_set in sets] == [1_001] * 5
    assert slow_row_count < HEAD_ROWS + 2 * len(sets)


@pytest.mark.parametrize("final_newline", ["", "\n"])
def test_too_many_usual_rows_are_rejected_before_they_are_parsed(
    final_newline: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(parser, "COMMANDS_MAX", 400)
    rows = [f'{1 + i // 100},"(1, 2, 3)","{LIVE_NODES}"' for i in range(401)]
    text = "Set Number,Transactions,Live Nodes\n" + "\n".join(rows) + final_newline
    # First get the error without the early check, which counts the usual rows before parsing them.
    with monkeypatch.context() as patch:
        patch.setattr(UsualRows, "line_and_column_of", lambda *_: None)
        row_by_row_error = sets_or_error(text)
    monkeypatch.setattr(UsualRows, "take", lambda *_: pytest.fail("a row was read"))
    assert sets_or_error(text) == row_by_row_error
    assert str(row_by_row_error).startswith("line 402, column 4: more than")


@pytest.mark.parametrize("extra_row", ["# a remark,,", ",,", "", "1,F(n3),"])
def test_rows_without_a_command_do_not_count_toward_the_limit(
    extra_row: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file with the maximum number of commands is rejected only if the extra row has a command."""
    monkeypatch.setattr(parser, "COMMANDS_MAX", 400)
    rows = [f'1,"(1, 2, 3)","{LIVE_NODES}"', *[',"(4, 5, 6)",'] * 399]
    rows.insert(200, extra_row)
    result = sets_or_error("Set Number,Transactions,Live Nodes\n" + "\n".join(rows))
    assert ("more than" in str(result)) is (extra_row == "1,F(n3),")
