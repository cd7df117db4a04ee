"""The work of parsing a file of test sets is proportional to its size, which has a limit."""

import pytest

from consensus.course.testset import commands, csvtext
from consensus.course.testset.errors import FaultError, slice_cell
from consensus.course.testset.parser import parse
from tests.site.loop_watch import count_lines

HEADER = b"Set Number,Transactions,Live Nodes\n"


def lines_to_parse(set_count: int) -> float:
    rows = b"".join(b"%d,,[n1]\n" % number for number in range(set_count))
    return count_lines(lambda: parse(HEADER + rows))


def test_eight_times_the_sets_execute_about_eight_times_the_lines() -> None:
    lines_to_parse(1)  # the first call compiles regular expressions
    assert lines_to_parse(1_600) < 9 * lines_to_parse(200)


@pytest.mark.parametrize("extra_row", [b"# a remark,,", b",,", b""])
def test_only_commands_count_toward_the_limit(extra_row: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus.course.testset.parser.COMMANDS_MAX", 400)
    half = b'1,"(4, 5, 6)",[n1]\n' * 200
    data = HEADER + half + extra_row + b"\n" + half
    assert len(parse(data)[0].commands) == 400
    with pytest.raises(FaultError, match="line 403, column 3: more than"):
        parse(data + b"1,F(n1),")


@pytest.fixture
def passed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """For each item that is cut out of a cell, how many characters are passed to find its line."""
    counts = []

    def counting(cell, start, end):
        counts.append(end)
        return slice_cell(cell, start, end)

    monkeypatch.setattr(commands, "slice_cell", counting)
    return counts


def test_commands_in_one_cell_are_passed_once_and_know_their_places(passed: list[int]) -> None:
    data = HEADER + b'1,"' + b"(1,2,1) (3)\n " * 500 + b'",[n1]'
    places = [(each.line, each.column) for each in parse(data)[0].commands]
    assert places[:4] + places[-1:] == [(2, 4), (2, 12), (3, 2), (3, 10), (501, 10)]
    assert sum(passed) < 3 * len(data)


@pytest.mark.parametrize(
    "data",
    [
        HEADER + b'1,"' + b"(1,2,1) " * 20_000 + b'",[n1]',
        b'"' + b"(1,2,1) " * 20_000 + b'",\n(1)',
        HEADER + b'1,"(' + b"1," * 20_000 + b'1)",[n1]',
        HEADER + b'1,(1),"' + b",".join(b"n%d" % node for node in range(1, 20_000)) + b'"',
    ],
    ids=["a set", "a plain list", "fields", "nodes"],
)
def test_a_cell_beyond_a_limit_is_not_read_to_its_end(data: bytes, passed: list[int], monkeypatch) -> None:
    monkeypatch.setattr("consensus.course.testset.parser.COMMANDS_MAX", 400)
    with pytest.raises(FaultError, match=r"more than|not 20001"):
        parse(data)
    assert len(passed) < 2_000


@pytest.mark.long
@pytest.mark.parametrize("empty_row", [b" \n", b",,\r\n"])
@pytest.mark.parametrize("start", [HEADER + b'1,"(1, 2, 3)",[n1]\n', b"(1, 2, 3)\n"])
def test_empty_rows_cost_no_work_and_keep_the_numbers_of_lines(start, empty_row) -> None:
    def lines_to_refuse(count):
        def refuse():
            with pytest.raises(FaultError) as refusal:
                parse(start + empty_row * count + b"," * (HEADER in start) + b'"(1, 2, -x)"\n')
            assert refusal.value.line == start.count(b"\n") + count + 1

        return count_lines(refuse)

    lines_to_refuse(1)
    assert lines_to_refuse(200_000) < 2 * lines_to_refuse(20_000)  # both exceed the sample for the separator


def test_rows_without_commands_have_a_limit_too(monkeypatch) -> None:
    monkeypatch.setattr(csvtext, "ROWS_MAX", 1_000)
    with pytest.raises(FaultError, match="more than 1,000 rows"):
        parse(b"(1, 2, 3)\n" + b"# a comment\n" * 1_000)
