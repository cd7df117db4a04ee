"""The work of parsing a file of test sets is proportional to its size, which has a limit."""

from __future__ import annotations

import pytest

from consensus.course.testset.errors import FaultError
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
