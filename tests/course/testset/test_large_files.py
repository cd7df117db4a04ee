"""The work of parsing a file of test sets is proportional to the size of the file."""

from __future__ import annotations

from consensus.course.testset.parser import parse
from tests.site.loop_watch import count_lines

HEADER = b"Set Number,Transactions,Live Nodes\n"


def lines_to_parse(set_count: int) -> float:
    rows = b"".join(b"%d,,[n1]\n" % number for number in range(set_count))
    return count_lines(lambda: parse(HEADER + rows))


def test_eight_times_the_sets_execute_about_eight_times_the_lines() -> None:
    lines_to_parse(1)  # the first call compiles regular expressions
    assert lines_to_parse(1_600) < 9 * lines_to_parse(200)
