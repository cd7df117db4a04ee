"""Columns of integers as bytes, so that the thousands of numbers of a bulk need no Python objects.

A *packed column* is signed little-endian integers of one width, followed by one byte with that width. Nodes
use the smallest width that fits, so that equal columns have equal bytes and the replicas' hashes agree.
"""

import struct
from array import array
from collections.abc import Iterator, Sequence
from typing import Final, overload

import msgspec

_TYPECODES: Final = {1: "b", 2: "h", 4: "i", 8: "q"}
IS_BIG_ENDIAN: Final = array("h", [1]).tobytes() == b"\0\1"


def width_for(lowest: int, highest: int) -> int:
    bits = max(highest, ~lowest).bit_length()
    return 1 if bits < 8 else 2 if bits < 16 else 4 if bits < 32 else 8


def pack(values: Sequence[int]) -> bytes:
    width = width_for(min(values), max(values)) if values else 1
    return struct.pack(f"<{len(values)}{_TYPECODES[width]}B", *values, width)


def is_column(data: bytes) -> bool:
    return bool(data) and data[-1] in _TYPECODES and (len(data) - 1) % data[-1] == 0


def length_of(column: bytes) -> int:
    return (len(column) - 1) // column[-1]


def unpack(column: bytes) -> array[int]:
    values = array(_TYPECODES[column[-1]], column[:-1])
    if IS_BIG_ENDIAN:
        values.byteswap()
    return values


class Pairs(msgspec.Struct, frozen=True, gc=False):
    """A compact list of integer pairs, stored as two columns of bytes.

    It can be read like the flat tuple (first, second, first, second, …). In a packed bulk's two-phase commit,
    it replaces the tuples of (account, delta) and of (version, balance). It is encoded as a map, so that a
    decoder can tell it from such a tuple.
    """

    firsts: bytes
    seconds: bytes

    @classmethod
    def of(cls, flat: Sequence[int]) -> Pairs:
        return cls(pack(flat[::2]), pack(flat[1::2]))

    def __len__(self) -> int:
        return 2 * length_of(self.firsts)

    def __iter__(self) -> Iterator[int]:
        flat = [0] * len(self)
        flat[::2], flat[1::2] = unpack(self.firsts).tolist(), unpack(self.seconds).tolist()
        return iter(flat)

    @overload
    def __getitem__(self, index: int) -> int: ...

    @overload
    def __getitem__(self, index: slice) -> tuple[int, ...]: ...

    def __getitem__(self, index: int | slice) -> int | tuple[int, ...]:
        if isinstance(index, int):
            return unpack(self.seconds if index % 2 else self.firsts)[index // 2]
        if index.step != 2:
            return tuple(self)[index]
        wanted = range(len(self))[index]
        column, start = unpack(self.seconds if wanted.start % 2 else self.firsts), wanted.start // 2
        return tuple(column[start : start + len(wanted)].tolist())


type Flat = tuple[int, ...] | Pairs
"""Pairs of integers in one flat sequence: either a plain tuple, or packed into bytes."""


def accounts_in(legs: Flat) -> Sequence[int]:
    """The account of each leg, where ``legs`` has flattened (account, delta) pairs."""
    return legs[::2]


def deltas_in(legs: Flat) -> Sequence[int]:
    return legs[1::2]


def pairs_in(flat: Sequence[int] | Pairs) -> Iterator[tuple[int, int]]:
    """Each (account, delta) of legs, or each (version, balance) of states."""
    return zip(flat[::2], flat[1::2], strict=True)
