"""Gain buckets: a priority queue of the possible moves, as used in Fiduccia-Mattheyses refinement.

A partition assigns each vertex (account) to a block (cluster). A *move* puts a vertex into a target block,
and its *gain* is the cost that it saves, which may be negative. Each target block has its own buckets. A
bucket holds the vertices whose moves have about the same gain, as a doubly linked list, last in first out.

Every gain with a magnitude below ``EXACT_GAIN_LIMIT`` has its own bucket. Above that, each range from one
power of two to the next (an *octave*) is divided into 128 buckets. This keeps the number of buckets fixed,
however large the gains are. A bitmap marks the non-empty buckets, so that a search can skip the empty ones.
"""

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.redistribution.partitioner.compiled import Ids, Ints, compiled, compiled_in_place

type Bitmap = NDArray[np.uint64]

EXACT_GAIN_LIMIT: Final = 1024
_BUCKETS_PER_OCTAVE: Final = 128
_OCTAVES: Final = 40
_ZERO_BUCKET: Final = EXACT_GAIN_LIMIT + _OCTAVES * _BUCKETS_PER_OCTAVE
"""The index of the bucket for gain 0. There are this many buckets below it, and as many above it."""
BUCKETS: Final = 2 * _ZERO_BUCKET + 1
_WORD_BITS: Final = 64
_BITMAP_WORDS: Final = BUCKETS // _WORD_BITS + 1


class Buckets(NamedTuple):
    """The buckets for n vertices and k blocks. In the arrays of vertices or buckets, -1 means none.

    Attributes:
        head: shape (k, BUCKETS), the first vertex in each bucket.
        after, before: shape (n, k), the next and the previous vertex in the same bucket.
        where: shape (n, k), the bucket that holds the move of a vertex to a block.
        used: shape (k, words), a bitmap of the non-empty buckets in 64-bit words.
        top: shape (k,), the index of the highest word of ``used`` that may have a bit set.
    """

    head: Ids
    after: Ids
    before: Ids
    where: Ids
    used: Bitmap
    top: Ints


@compiled
def empty_buckets(vertices: int, k: int) -> Buckets:
    head = np.full((k, BUCKETS), -1, dtype=np.int32)
    where = np.full((vertices, k), -1, dtype=np.int32)
    after = np.empty((vertices, k), dtype=np.int32)
    before = np.empty((vertices, k), dtype=np.int32)
    used = np.zeros((k, _BITMAP_WORDS), dtype=np.uint64)
    return Buckets(head, after, before, where, used, np.full(k, -1, dtype=np.int64))


@compiled
def bucket_of(gain: int) -> int:
    """The index of the bucket for ``gain``. The buckets are in ascending order of gain."""
    magnitude = abs(gain)
    if magnitude < EXACT_GAIN_LIMIT:
        offset_from_zero = magnitude
    else:
        octave = 0
        while (magnitude >> octave) >= 2 * EXACT_GAIN_LIMIT:
            octave += 1
        # The shifted magnitude is at least EXACT and less than 2 * EXACT.
        within_octave = ((magnitude >> octave) - EXACT_GAIN_LIMIT) * _BUCKETS_PER_OCTAVE // EXACT_GAIN_LIMIT
        offset_from_zero = min(EXACT_GAIN_LIMIT + octave * _BUCKETS_PER_OCTAVE + within_octave, _ZERO_BUCKET)
    return _ZERO_BUCKET + offset_from_zero if gain >= 0 else _ZERO_BUCKET - offset_from_zero


@compiled_in_place
def remove(buckets: Buckets, vertex: int, target: int) -> None:
    """Remove the move of ``vertex`` to ``target``, if it is in a bucket."""
    bucket = buckets.where[vertex, target]
    if bucket < 0:
        return
    next_vertex, previous_vertex = buckets.after[vertex, target], buckets.before[vertex, target]
    if previous_vertex < 0:
        buckets.head[target, bucket] = next_vertex
        if next_vertex < 0:  # the bucket is empty now
            buckets.used[target, bucket // _WORD_BITS] &= ~(np.uint64(1) << np.uint64(bucket % _WORD_BITS))
    else:
        buckets.after[previous_vertex, target] = next_vertex
    if next_vertex >= 0:
        buckets.before[next_vertex, target] = previous_vertex
    buckets.where[vertex, target] = -1


@compiled_in_place
def put(buckets: Buckets, vertex: int, target: int, gain: int) -> None:
    """Add the move of ``vertex`` to ``target`` with ``gain``. If the move is present, update its bucket."""
    bucket = bucket_of(gain)
    if buckets.where[vertex, target] == bucket:
        return
    remove(buckets, vertex, target)
    old_head = buckets.head[target, bucket]
    buckets.after[vertex, target] = old_head
    buckets.before[vertex, target] = -1
    if old_head >= 0:
        buckets.before[old_head, target] = vertex
    else:
        buckets.used[target, bucket // _WORD_BITS] |= np.uint64(1) << np.uint64(bucket % _WORD_BITS)
    buckets.head[target, bucket] = vertex
    buckets.where[vertex, target] = bucket
    if bucket // _WORD_BITS > buckets.top[target]:
        buckets.top[target] = bucket // _WORD_BITS


@compiled
def _highest_bit(word: int) -> int:
    """The position of the highest set bit, found by binary search. ``word`` must not be 0."""
    bit = 0
    for step in (32, 16, 8, 4, 2, 1):
        if word >> np.uint64(bit + step):
            bit += step
    return bit


@compiled_in_place
def highest_bucket(buckets: Buckets, target: int) -> int:
    """The highest non-empty bucket of block ``target``, or -1 if there is none."""
    word_index = int(buckets.top[target])
    while word_index >= 0 and not buckets.used[target, word_index]:
        word_index -= 1
    buckets.top[target] = word_index
    if word_index < 0:
        return -1
    return word_index * _WORD_BITS + _highest_bit(buckets.used[target, word_index])


@compiled_in_place
def highest_bucket_below(buckets: Buckets, target: int, place: int) -> int:
    """The highest non-empty bucket of block ``target`` with an index below ``place``, or -1."""
    word_index = place // _WORD_BITS
    lower_bits_mask = (np.uint64(1) << np.uint64(place % _WORD_BITS)) - np.uint64(1)
    word = buckets.used[target, word_index] & lower_bits_mask
    while not word:
        word_index -= 1
        if word_index < 0:
            return -1
        word = buckets.used[target, word_index]
    return word_index * _WORD_BITS + _highest_bit(word)
