"""Computes percentiles by the nearest-rank method, so that each is a value that was really measured."""

import math
from collections.abc import Sequence


def rank(count: int, percent: float) -> int:
    """The position of a percentile among ``count`` sorted values. The smallest value has position 1."""
    return max(1, math.ceil(round(percent * count / 100, 6)))  # 99.9 % of 1,000 must be 999 in floats, too


def percentile(ascending: Sequence[float], percent: float) -> float:
    return ascending[rank(len(ascending), percent) - 1]
