"""Named random streams. The nth number of a stream depends only on the seed, the stream's name, and n.

Every link, disk, client and clock has its own stream. So removing a fault or a message does not change the
numbers that other parts of the simulation draw. This lets the simulator remove faults from a failing run, to
find out which of them cause the failure.

All numbers come from ``Random.random()``, because no other method of that class is guaranteed to return the
same numbers in every Python version.
"""

from collections.abc import Callable, Sequence
from hashlib import blake2b
from random import Random
from typing import Final

_CHUNK_BYTES: Final = 6
"""Number of bytes that :meth:`SeededRandom.raw` takes from each 53-bit random number."""


def key_of(seed: int, *name: object) -> int:
    text = repr((seed, name)).encode()
    return int.from_bytes(blake2b(text, digest_size=8).digest(), "little")


def stream(seed: int, *name: object) -> Callable[[], float]:
    return Random(key_of(seed, *name)).random


class SeededRandom:
    __slots__ = ("_next",)

    def __init__(self, seed: int, *name: object) -> None:
        self._next = stream(seed, *name)

    def below(self, bound: int) -> int:
        assert bound > 0
        return int(self._next() * bound)

    def between(self, low: int, high: int) -> int:
        """A uniformly random integer from ``low`` to ``high``, both included."""
        return low + int(self._next() * (high - low + 1))

    def chance(self, probability: float) -> bool:
        return self._next() < probability

    def pick[T](self, choices: Sequence[T]) -> T:
        return choices[int(self._next() * len(choices))]

    def subset[T](self, choices: Sequence[T], probability: float) -> list[T]:
        return [choice for choice in choices if self._next() < probability]

    def raw(self, size: int) -> bytes:
        chunk_count = (size + _CHUNK_BYTES - 1) // _CHUNK_BYTES
        chunk_bound = 1 << (8 * _CHUNK_BYTES)
        chunks = [self.below(chunk_bound).to_bytes(_CHUNK_BYTES, "little") for _ in range(chunk_count)]
        return b"".join(chunks)[:size]
