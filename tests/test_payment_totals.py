"""The total of a file's preview."""

import pytest

from consensus.files.payment_totals import Totals


@pytest.mark.parametrize(
    ("rows", "balances", "total", "is_covered"),
    [
        ([(1, 2, 6), (1, 3, 4)], {1: 10}, 10, True),
        ([(1, 2, 6), (1, 3, 6), (1, 4, 6)], {1: 10}, 18, False),
        ([(1, 2, 11), (1, 3, 6)], {1: 10}, 6, False),
        ([(1, 2, 9), (1, 3, 9), (4, 1, 3)], {1: 10, 4: 10}, 21, False),
        ([(1, 2, 6)], {1: None}, 6, False),
        ([(1, 2, 6), (3, 4, 1)], {1: 10}, 7, False),
    ],
)
def test_the_total_is_that_of_all_rows_that_will_be_sent(rows, balances, total, is_covered):
    figures = Totals(zip(*rows, strict=True), accounts=9).figures(balances)
    assert (figures["sum"], figures["is_covered"]) == (total, is_covered)
