"""The time to parse a file of test sets is proportional to the size of the file."""

from __future__ import annotations

import time

import pytest

from consensus.course.testset.parser import parse

HEADER = b"Set Number,Transactions,Live Nodes\n"


def rows_of_empty_sets(size_bytes: int) -> bytes:
    """Rows of roughly ``size_bytes`` in total, each of which is a set without commands."""
    return b"".join(b"%d,,[n1]\n" % number for number in range(1, size_bytes // 10))


@pytest.mark.long
def test_eight_times_the_sets_take_about_eight_times_as_long() -> None:
    def parse_time_s(size_bytes: int) -> float:
        started_at = time.thread_time()
        parse(HEADER + rows_of_empty_sets(size_bytes))
        return time.thread_time() - started_at

    # Linear growth gives a factor of 8, and quadratic growth a factor of 64.
    limit_s = 25 * min(parse_time_s(50_000) for _ in range(3))
    assert any(parse_time_s(400_000) < limit_s for _ in range(2))
