"""Packed columns to and from NumPy arrays."""

import struct
from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.protocol.messages.packed import Flat, width_for

type Integers = NDArray[np.int64]
_TYPES: Final = {width: np.dtype(f"<i{width}") for width in (1, 2, 4, 8)}


def lowest(values: Integers) -> int:
    """The smallest value. For a few thousand values, this takes half the time of ``values.min()``."""
    return values.item(values.argmin())


def highest(values: Integers) -> int:
    return values.item(values.argmax())


def pack(values: Integers) -> bytes:
    width = width_for(lowest(values), highest(values)) if len(values) else 1
    return values.astype(_TYPES[width]).tobytes() + bytes([width])


def unpack(column: bytes) -> Integers:
    width = column[-1]
    return np.frombuffer(column, _TYPES[width], (len(column) - 1) // width).astype(np.int64)


def as_tuple(flat: Flat) -> tuple[int, ...]:
    """Convert ``flat`` to a plain tuple. This is faster than ``tuple(flat)``, as it builds no lists."""
    if isinstance(flat, tuple):
        return flat
    values = np.empty(len(flat), np.int64)
    values[::2], values[1::2] = unpack(flat.firsts), unpack(flat.seconds)
    return struct.unpack(f"{len(values)}q", values.data)
