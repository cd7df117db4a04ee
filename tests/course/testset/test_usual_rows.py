"""Rows that one pattern reads at once come to the same as those that are read cell by cell."""

from __future__ import annotations

import random
import re

import pytest

from consensus.course.testset import parser
from consensus.course.testset.columns import HEAD_ROWS
from consensus.course.testset.errors import FaultError, Row
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.usualrows import UsualRows

LIVE = "[n1, n2, n3]"
ROWS = (
    ',"(1, 2, 3)",', ",(4,5,6),", ',"(7, 8, 9)"', ',"(7, eventual)",', ",(12),", ",-13,", ",F(n3),",
    ",R(n3),", f'{{n}},"(1, 2, 3)","{LIVE}"', f"{{n}},(12,),{LIVE}", ',"( 1 , 2 , 3 )",,,', ",,", "",
    '"{n}","(3, 4, 5)",', ',"(1, 2, 3, strong)",', ',"(1, 2, 3) (4)",', ",(1, 2, 3) ,",
)  # fmt: skip
"""Some of a set's later rows, ``{n}`` for its number."""


def outcome(data: str) -> list[TestSet] | str:
    try:
        return parse(data.encode())
    except FaultError as error:
        return str(error)


@pytest.mark.parametrize(
    "seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(5, 15))]
)
@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_both_ways_agree(seed: int, separator: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Commands, lines, columns and faults, on rows of all kinds behind those that show the columns."""
    rng = random.Random(seed)
    rows = ["Set Number,Transactions,Live Nodes" + ",Remark" * (seed % 2)]
    for number in range(1, 8):
        rows.append(f'{number},"(1, 2, 3)","{LIVE}"')
        kinds = rng.sample(ROWS, 5)
        rows += [rng.choice(kinds).replace("{n}", str(number)) for _ in range(120)]
    if seed % 5 == 0:
        rows.insert(
            rng.randrange(500, len(rows)), rng.choice((",x,", ',"(1, 2",', f"{{9}},,{LIVE}", ",(1),,y"))
        )
    data = "\n".join(rows)
    data = re.sub(r",(?![^(\[]*[)\]])", separator, data)  # not within brackets
    quick = outcome(data)
    monkeypatch.setattr(UsualRows, "take", lambda *_: iter(()))
    assert quick == outcome(data)
    assert isinstance(quick, str) is (seed % 5 == 0)


def test_a_large_file_is_hardly_read_cell_by_cell(monkeypatch: pytest.MonkeyPatch) -> None:
    looked_at = 0
    read = parser._Reader.read

    def counted(reader: parser._Reader, row: Row) -> None:
        nonlocal looked_at
        looked_at += 1
        read(reader, row)

    monkeypatch.setattr(parser._Reader, "read", counted)
    rows = [f'{number},"(1, 2, 3)","{LIVE}"\n' + ',"(4, 5, 6)",\n' * 1_000 for number in range(1, 6)]
    sets = parse(("Set Number,Transactions,Live Nodes\n" + "".join(rows)).encode())
    assert [len(each.commands) for each in sets] == [1_001] * 5
    assert looked_at < HEAD_ROWS + 2 * len(sets)


@pytest.mark.parametrize("end", ["", "\n"])
def test_too_many_usual_rows_are_refused_before_they_are_read(
    end: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(parser, "COMMANDS_MAX", 400)
    rows = [f'{1 + i // 100},"(1, 2, 3)","{LIVE}"' for i in range(401)]
    data = "Set Number,Transactions,Live Nodes\n" + "\n".join(rows) + end
    with monkeypatch.context() as slow:
        slow.setattr(UsualRows, "line_and_column_of", lambda *_: None)
        one_by_one = outcome(data)
    monkeypatch.setattr(UsualRows, "take", lambda *_: pytest.fail("a row was read"))
    assert outcome(data) == one_by_one
    assert str(one_by_one).startswith("line 402, column 4: more than")


@pytest.mark.parametrize("other", ["# a remark,,", ",,", "", "1,F(n3),"])
def test_only_usual_rows_are_counted(other: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file with exactly the commands that are allowed is not refused for a row without one."""
    monkeypatch.setattr(parser, "COMMANDS_MAX", 400)
    rows = [f'1,"(1, 2, 3)","{LIVE}"', *[',"(4, 5, 6)",'] * 399]
    rows.insert(200, other)
    found = outcome("Set Number,Transactions,Live Nodes\n" + "\n".join(rows))
    assert ("more than" in str(found)) is (other == "1,F(n3),")
