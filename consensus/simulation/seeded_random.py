"""Named random streams. The nth number of a stream depends only on the seed, the stream's name, and n.

Every link, disk, client and clock has its own stream. So removing a fault or a message does not change the
numbers that other parts draw, and failing schedules can be shrunk.

All numbers come from ``random()`` of a Mersenne Twister, the only method of Python's generator that is
guaranteed to return the same numbers in every version.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from random import Random
from typing import Final, TypeVar

_WORD_BYTES: Final = 6
"""Number of bytes that :meth:`SeededRandom.raw` takes from each 53-bit random number."""
T = TypeVar("T")


def key_of(seed: int, *name: object) -> int:
    """64-bit key of a stream. Names consist of strings and integers."""
    text = repr((seed, name)).encode()
    return int.from_bytes(blake2b(text, digest_size=8).digest(), "little")


def stream(seed: int, *name: object) -> Callable[[], float]:
    """A function that returns the stream's next number, uniform in [0, 1)."""
    return Random(key_of(seed, *name)).random


class SeededRandom:
    """One stream with the usual distributions."""

    __slots__ = ("_next",)

    def __init__(self, seed: int, *name: object) -> None:
        self._next = stream(seed, *name)

    def below(self, bound: int) -> int:
        """Uniform in 0 … bound - 1."""
        assert bound > 0
        return int(self._next() * bound)

    def between(self, low: int, high: int) -> int:
        """Uniform in low … high, both included."""
        return low + int(self._next() * (high - low + 1))

    def chance(self, probability: float) -> bool:
        return self._next() < probability

    def pick(self, choices: Sequence[T]) -> T:
        return choices[int(self._next() * len(choices))]

    def subset(self, choices: Sequence[T], probability: float) -> list[T]:
        """Select each of ``choices`` with ``probability``, keeping their order."""
        return [choice for choice in choices if self._next() < probability]

    def raw(self, size: int) -> bytes:
        """Return ``size`` random bytes."""
        word_count = (size + _WORD_BYTES - 1) // _WORD_BYTES
        word_bound = 1 << (8 * _WORD_BYTES)
        words = [self.below(word_bound).to_bytes(_WORD_BYTES, "little") for _ in range(word_count)]
        return b"".join(words)[:size]
