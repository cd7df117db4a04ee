"""Picks random accounts for a load, with a uniform, Zipf or hotspot distribution."""

import random
from bisect import bisect_right
from collections.abc import Callable
from itertools import accumulate
from typing import Final

UNIFORM: Final = "uniform"
ZIPF: Final = "zipf"
HOTSPOT: Final = "hotspot"
DISTRIBUTIONS: Final = (UNIFORM, ZIPF, HOTSPOT)

SKEWNESS: Final = 1.0
HOT_ACCOUNT_SHARE: Final = 0.1
HOT_ACCESS_SHARE: Final = 0.8

type Draw = Callable[[], float]
"""A function that returns a random number in [0, 1)."""
type Picker = Callable[[Draw], int]


def picker(distribution: str, count: int, *, skewness: float = SKEWNESS, seed: str = "") -> Picker:
    """Return a function that picks a random account index from 0 to ``count - 1``.

    The popular indexes are scattered over the range. Which ones are popular depends only on ``seed``, so all
    clients of a run favour the same accounts.
    """
    assert count >= 1
    if distribution == UNIFORM:
        return lambda draw: int(draw() * count)
    if distribution == HOTSPOT:
        return _hotspot_picker(_by_popularity(count, seed))
    return _weighted_picker(_by_popularity(count, seed), _weights(distribution, count, skewness))


def shares(distribution: str, count: int, skewness: float, seed: str) -> list[float]:
    """How likely the :func:`picker` of the same arguments is to pick each index."""
    weights = _weights(distribution, count, skewness)
    total = sum(weights)
    return [weight / total for _, weight in sorted(zip(_by_popularity(count, seed), weights, strict=True))]


def _by_popularity(count: int, seed: str) -> list[int]:
    indexes = list(range(count))
    random.Random(seed).shuffle(indexes)
    return indexes


def _hot_count(count: int) -> int:
    return max(1, int(count * HOT_ACCOUNT_SHARE))


def _weights(distribution: str, count: int, skewness: float) -> list[float]:
    """The weight of each account, the most popular first."""
    if distribution == UNIFORM:
        return [1.0] * count
    if distribution == ZIPF:
        return [rank**-skewness for rank in range(1, count + 1)]
    if distribution == HOTSPOT:
        hot_count = _hot_count(count)
        cold = [(1 - HOT_ACCESS_SHARE) / (count - hot_count) for _ in range(hot_count, count)]
        return [HOT_ACCESS_SHARE / hot_count] * hot_count + cold
    raise ValueError(f"distribution {distribution!r:.40} is none of {', '.join(DISTRIBUTIONS)}")


def _hotspot_picker(by_popularity: list[int]) -> Picker:
    count, hot_count = len(by_popularity), _hot_count(len(by_popularity))

    def pick(draw: Draw) -> int:
        if hot_count == count or draw() < HOT_ACCESS_SHARE:
            return by_popularity[int(draw() * hot_count)]
        return by_popularity[hot_count + int(draw() * (count - hot_count))]

    return pick


def _weighted_picker(by_popularity: list[int], weights: list[float]) -> Picker:
    """Pick by binary search in the cumulative weights. That is exact for any weights, and takes 0.3 µs."""
    cumulative_weights = list(accumulate(weights))
    total_weight = cumulative_weights[-1]
    last_position = len(weights) - 1

    def pick(draw: Draw) -> int:
        position = bisect_right(cumulative_weights, draw() * total_weight)
        return by_popularity[min(position, last_position)]

    return pick
