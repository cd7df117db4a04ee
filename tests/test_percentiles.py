"""Percentiles are by the nearest rank."""

import pytest

from consensus.percentiles import percentile


@pytest.mark.parametrize(
    ("count", "percent", "value"),
    [(1, 0, 1), (4, 50, 2), (5, 50, 3), (20, 95, 19), (1_000, 99.9, 999), (7, 100, 7)],
)
def test_a_percentile_is_a_value_that_occurred(count: int, percent: float, value: int) -> None:
    assert percentile(range(1, count + 1), percent) == value
