"""Picks random accounts for a load, with a uniform, Zipf or hotspot distribution."""

import random
from bisect import bisect_right
from collections.abc import Callable
from itertools import accumulate
from typing import Final, NamedTuple

UNIFORM: Final = "uniform"
ZIPF: Final = "zipf"
HOTSPOT: Final = "hotspot"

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
    return _kind(distribution).picker(count, skewness, seed)


def shares(distribution: str, count: int, skewness: float, seed: str) -> list[float]:
    """How likely the :func:`picker` of the same arguments is to pick each index."""
    weights = _kind(distribution).weights(count, skewness)
    total = sum(weights)
    return [weight / total for _, weight in sorted(zip(_by_popularity(count, seed), weights, strict=True))]


def _by_popularity(count: int, seed: str) -> list[int]:
    indexes = list(range(count))
    random.Random(seed).shuffle(indexes)
    return indexes


def _uniform_weights(count: int, skewness: float) -> list[float]:
    return [1.0] * count


def _uniform_picker(count: int, skewness: float, seed: str) -> Picker:
    return lambda draw: int(draw() * count)


def _hot_count(count: int) -> int:
    return max(1, int(count * HOT_ACCOUNT_SHARE))


def _hotspot_weights(count: int, skewness: float) -> list[float]:
    hot_count = _hot_count(count)
    cold = [(1 - HOT_ACCESS_SHARE) / (count - hot_count) for _ in range(hot_count, count)]
    return [HOT_ACCESS_SHARE / hot_count] * hot_count + cold


def _hotspot_picker(count: int, skewness: float, seed: str) -> Picker:
    by_popularity, hot_count = _by_popularity(count, seed), _hot_count(count)

    def pick(draw: Draw) -> int:
        if hot_count == count or draw() < HOT_ACCESS_SHARE:
            return by_popularity[int(draw() * hot_count)]
        return by_popularity[hot_count + int(draw() * (count - hot_count))]

    return pick


def _zipf_weights(count: int, skewness: float) -> list[float]:
    return [rank**-skewness for rank in range(1, count + 1)]


def _zipf_picker(count: int, skewness: float, seed: str) -> Picker:
    """Return a function that picks one of ``count`` account indexes by Zipf's law.

    It draws a random number and looks it up in the cumulative weights by binary search. That is exact for any
    exponent, and takes 0.3 µs.
    """
    by_popularity = _by_popularity(count, seed)
    cumulative_weights = list(accumulate(_zipf_weights(count, skewness)))
    total_weight = cumulative_weights[-1]
    last_position = count - 1

    def pick(draw: Draw) -> int:
        position = bisect_right(cumulative_weights, draw() * total_weight)
        return by_popularity[min(position, last_position)]

    return pick


class _Kind(NamedTuple):
    """A kind of distribution. ``weights`` gives the weight of each account, the most popular first."""

    picker: Callable[[int, float, str], Picker]
    weights: Callable[[int, float], list[float]]


_KINDS: Final = {
    UNIFORM: _Kind(_uniform_picker, _uniform_weights),
    ZIPF: _Kind(_zipf_picker, _zipf_weights),
    HOTSPOT: _Kind(_hotspot_picker, _hotspot_weights),
}
DISTRIBUTIONS: Final = tuple(_KINDS)


def _kind(distribution: str) -> _Kind:
    if distribution not in _KINDS:
        raise ValueError(f"distribution {distribution!r:.40} is none of {', '.join(DISTRIBUTIONS)}")
    return _KINDS[distribution]
