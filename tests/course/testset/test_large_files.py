"""Reading a file takes time in proportion to its size."""

from __future__ import annotations

import time

import pytest

from consensus.course.testset.parser import parse

HEAD = b"Set Number,Transactions,Live Nodes\n"


def many_sets(size: int) -> bytes:
    return b"".join(b"%d,,[n1]\n" % number for number in range(1, size // 10))


@pytest.mark.long
def test_eight_times_the_sets_take_about_eight_times_as_long() -> None:
    def took(size: int) -> float:
        before = time.thread_time()
        parse(HEAD + many_sets(size))
        return time.thread_time() - before

    limit_s = 25 * min(took(50_000) for _ in range(3))
    assert any(took(400_000) < limit_s for _ in range(2))
