"""Accounts as people type them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus.files.account_ranges import describe, merged, parse


@pytest.mark.parametrize(
    ("text", "ranges"),
    [
        ("1-10", [(1, 10)]),
        ("1..10", [(1, 10)]),
        ("1 \u2013 10", [(1, 10)]),
        ("1, 2, 3", [(1, 3)]),
        (" 9 7\t5 , ", [(5, 5), (7, 7), (9, 9)]),
        ("4,500", [(4, 4), (500, 500)]),
        ("003,001", [(1, 1), (3, 3)]),
        ("3, 001", [(1, 1), (3, 3)]),
        ("3,0010", [(3, 3), (10, 10)]),
    ],
)
def test_a_list_is_read(text, ranges):
    assert parse(text) == ranges


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("4,500-4,600", "500-4 .* thousands"),
        ("10..1", "10-1"),
        ("3,001", "3,001"),
        ("3\u202f001", "3 001"),
        ("1-1,000", "1,000"),
        ("3.001", "3.001"),
        ("1...3", "1-.3"),
    ],
)
def test_what_may_mean_other_accounts_is_refused(text, named):
    with pytest.raises(ValueError, match=named):
        parse(text)


@given(st.lists(st.tuples(st.integers(1, 30), st.integers(1, 30)).map(sorted).map(tuple)))
def test_merged_ranges_name_each_account_once(ranges):
    accounts = {account for first, last in ranges for account in range(first, last + 1)}
    assert [each for first, last in merged(ranges) for each in range(first, last + 1)] == sorted(accounts)


def test_a_long_list_is_counted_whole_and_named_in_part():
    text = describe([(account, account) for account in range(1, 4_000, 2)])
    assert text.startswith("2,000 accounts: 1, 3, ") and text.endswith("…") and len(text) < 100
