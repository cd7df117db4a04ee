"""Gain buckets: a priority queue of the possible moves, as used in Fiduccia-Mattheyses refinement.

A *move* puts a vertex into a target block, and its *gain* is the cost that it saves. Each target block has
its own buckets. A bucket is a doubly linked list of vertices, last in first out.

Every gain below ``EXACT`` has its own bucket. For larger gains, each range from one power of two to the next
(an *octave*) is divided into 128 buckets, which bounds the number of buckets for any weights. A bitmap marks
the non-empty buckets, so that a search can skip the empty ones.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled

Bitmap = NDArray[np.uint64]

EXACT: Final = 1024
_BUCKETS_PER_OCTAVE: Final = 128
_OCTAVES: Final = 40
_HALF: Final = EXACT + _OCTAVES * _BUCKETS_PER_OCTAVE
"""The number of buckets for each sign. It is also the index of the bucket for gain 0."""
BUCKETS: Final = 2 * _HALF + 1
_WORD_BITS: Final = 64
_BITMAP_WORDS: Final = BUCKETS // _WORD_BITS + 1


class Buckets(NamedTuple):
    """The buckets for n vertices and k blocks. In the first four arrays, -1 means none.

    Attributes:
        head: shape (k, BUCKETS), the first vertex in each bucket.
        after, before: shape (n, k), the next and the previous vertex in the same bucket.
        where: shape (n, k), the bucket that holds the move of a vertex to a block.
        used: shape (k, words), a bitmap of the non-empty buckets in 64-bit words.
        top: shape (k,), the highest word of ``used`` that may have a bit set.
    """

    head: Ids
    after: Ids
    before: Ids
    where: Ids
    used: Bitmap
    top: Ints


@compiled
def empty(vertices: int, k: int) -> Buckets:
    head = np.full((k, BUCKETS), -1, dtype=np.int32)
    where = np.full((vertices, k), -1, dtype=np.int32)
    after = np.empty((vertices, k), dtype=np.int32)
    before = np.empty((vertices, k), dtype=np.int32)
    used = np.zeros((k, _BITMAP_WORDS), dtype=np.uint64)
    return Buckets(head, after, before, where, used, np.full(k, -1, dtype=np.int64))


@compiled
def bucket_of(gain: int) -> int:
    """The number of a gain's bucket; a larger gain never has a smaller number."""
    magnitude = abs(gain)
    if magnitude < EXACT:
        distance = magnitude
    else:
        octave = 0
        while (magnitude >> octave) >= 2 * EXACT:
            octave += 1
        within_octave = ((magnitude >> octave) - EXACT) * _BUCKETS_PER_OCTAVE // EXACT
        distance = min(EXACT + octave * _BUCKETS_PER_OCTAVE + within_octave, _HALF)
    return _HALF + distance if gain >= 0 else _HALF - distance


@compiled
def remove(buckets: Buckets, vertex: int, target: int) -> None:
    """Remove a move, if it is there."""
    bucket = buckets.where[vertex, target]
    if bucket < 0:
        return
    after, before = buckets.after[vertex, target], buckets.before[vertex, target]
    if before < 0:
        buckets.head[target, bucket] = after
        if after < 0:
            buckets.used[target, bucket // _WORD_BITS] &= ~(np.uint64(1) << np.uint64(bucket % _WORD_BITS))
    else:
        buckets.after[before, target] = after
    if after >= 0:
        buckets.before[after, target] = before
    buckets.where[vertex, target] = -1


@compiled
def put(buckets: Buckets, vertex: int, target: int, gain: int) -> None:
    """Add a move, or put it into the bucket of its new gain."""
    bucket = bucket_of(gain)
    if buckets.where[vertex, target] == bucket:
        return
    remove(buckets, vertex, target)
    first = buckets.head[target, bucket]
    buckets.after[vertex, target] = first
    buckets.before[vertex, target] = -1
    if first >= 0:
        buckets.before[first, target] = vertex
    else:
        buckets.used[target, bucket // _WORD_BITS] |= np.uint64(1) << np.uint64(bucket % _WORD_BITS)
    buckets.head[target, bucket] = vertex
    buckets.where[vertex, target] = bucket
    if bucket // _WORD_BITS > buckets.top[target]:
        buckets.top[target] = bucket // _WORD_BITS


@compiled
def _highest_bit(word: int) -> int:
    """The number of the highest bit set in ``word``, which is not 0."""
    bit = 0
    for step in (32, 16, 8, 4, 2, 1):
        if word >> np.uint64(bit + step):
            bit += step
    return bit


@compiled
def top_of(buckets: Buckets, target: int) -> int:
    """The highest bucket in use for ``target``; -1 for none."""
    word_index = int(buckets.top[target])
    while word_index >= 0 and not buckets.used[target, word_index]:
        word_index -= 1
    buckets.top[target] = word_index
    return word_index * _WORD_BITS + _highest_bit(buckets.used[target, word_index]) if word_index >= 0 else -1


@compiled
def below(buckets: Buckets, target: int, place: int) -> int:
    """The highest bucket in use for ``target`` below the bucket number ``place``; -1 for none."""
    word_index = place // _WORD_BITS
    # In the first word, keep only the bits below that of ``place``.
    word = buckets.used[target, word_index] & ((np.uint64(1) << np.uint64(place % _WORD_BITS)) - np.uint64(1))
    while not word:
        word_index -= 1
        if word_index < 0:
            return -1
        word = buckets.used[target, word_index]
    return word_index * _WORD_BITS + _highest_bit(word)
