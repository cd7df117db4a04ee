"""The ``@compiled`` decorator (Numba), array types and random numbers for the partitioner's inner loops.

The machine code is cached on disk, in a folder that :mod:`.cache` selects for this version of the sources.
"""

import os
from collections.abc import Callable
from typing import Any, Final, cast

import numpy as np
from numpy.typing import NDArray

from consensus.redistribution.partitioner import cache

type Ints = NDArray[np.int64]
type Ids = NDArray[np.int32]
"""Indices, such as those of accounts or clusters."""
type Flags = NDArray[np.bool_]
type Seeds = NDArray[np.uint64]
"""The state of a random number generator, in an array of one element so that it can change in place."""


INTERPRETED: Final = os.environ.get("NUMBA_DISABLE_JIT") == "1"
"""Whether Numba is disabled. For a small input, plain Python finishes sooner than Numba loads."""
_CACHE_FOLDER: Final = None if INTERPRETED else cache.folder()
if _CACHE_FOLDER is not None:
    import numba

    vars(numba.config)["CACHE_DIR"] = str(_CACHE_FOLDER)


def compiled[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Compile ``function`` at its first call, for the types of the arguments of that call.

    In compiled functions, use loops and ``ndarray.fill`` instead of arithmetic on whole rows or assignments
    to ``[:]``. Those two constructs make Numba also compile code that formats error messages. That adds ten
    seconds to a compilation of about a minute.
    """
    return _compile(function)


def compiled_in_place[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Compile ``function`` like :func:`compiled`, but without Numba's reference counting.

    That speeds up inner loops, in which each call would otherwise update an atomic counter for every array
    that it is passed. The function must neither create nor return an array.
    """
    return _compile(function, _nrt=False)


def _compile[**P, R](function: Callable[P, R], **options: Any) -> Callable[P, R]:
    if INTERPRETED:
        return function
    import numba

    jit: Any = numba.njit(cache=_CACHE_FOLDER is not None, nogil=True, **options)
    return cast(Callable[P, R], jit(function))


def seed_state(seed: int) -> Seeds:
    """The initial state of a random number generator. A seed gives the same numbers on every machine."""
    return np.array([(seed * 0x9E3779B97F4A7C15 + 0x1234567) & (2**64 - 1)], dtype=np.uint64)


@compiled
def random_below(state: Seeds, bound: int) -> int:
    """A random number from 0 to ``bound`` - 1. The generator is SplitMix64 (Steele, Lea and Flood 2014)."""
    state[0] += np.uint64(0x9E3779B97F4A7C15)
    z = state[0]
    z = (z ^ (z >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    z = (z ^ (z >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    z = z ^ (z >> np.uint64(31))
    return int(z >> np.uint64(1)) % int(bound)


@compiled
def shuffled(count: int, state: Seeds) -> Ids:
    """The numbers 0 … ``count`` - 1 in a random order (Fisher-Yates shuffle)."""
    order = np.arange(count).astype(np.int32)
    for position in range(count - 1, 0, -1):
        swap_position = random_below(state, position + 1)
        order[position], order[swap_position] = order[swap_position], order[position]
    return order
