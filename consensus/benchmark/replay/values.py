"""Parses the amount and time columns of a file of transfers.

Plain notations are parsed for many rows at once, with NumPy. The remaining cells are parsed one by one.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.replay.cells import Block, Cells, Flags, IntArray
from consensus.benchmark.replay.numbers import NOISE_DIGITS, Numbers
from consensus.benchmark.replay.rows import RowError
from consensus.benchmark.replay.times import Times, clock

Seconds = NDArray[np.float64]
NOT_A_NUMBER: Final = 1 << 20
"""Sentinel exponent for a cell that is not a number."""
DAY_CHARS: Final = len("2017-01-31")


def amounts(block: Block, cells: Cells, numbers: Numbers) -> tuple[IntArray, IntArray, Flags]:
    """Parse a column as digits and powers of ten; also returns whether each cell is a number.

    Raises:
        RowError: a number is ambiguous.
    """

    def split(cell: str) -> tuple[int, int]:
        try:
            return numbers.split(cell)
        except RowError as error:
            if error.is_fatal:
                raise
            return 0, NOT_A_NUMBER

    # Longer numbers may carry a floating-point rounding error, which only ``split`` removes.
    plain_digits_max = min(NOISE_DIGITS) - 1
    digits, powers, valid = block.numbers(cells, numbers.mark, plain_digits_max)
    unparsed = np.flatnonzero(~valid)
    if len(unparsed):
        parsed, inverse = block.distinct(cells.of(unparsed), split)
        values = np.array(parsed, np.int64)[inverse]
        digits[unparsed], powers[unparsed] = values[:, 0], values[:, 1]
    return digits, powers, powers != NOT_A_NUMBER


def seconds(block: Block, cells: Cells, times: Times) -> Seconds:
    """Parse a column of times as seconds from a fixed moment; NaN for a cell without a time.

    Raises:
        RowError: a date is ambiguous.
    """
    if times.unit_s:
        digits, powers, valid = block.numbers(cells, times.numbers.mark or ".")
        at_s: Seconds = digits * 10.0**powers * times.unit_s
    else:
        # A file has few distinct dates but many distinct times of day, so parse each date only once.
        days = Cells(cells.starts, np.minimum(cells.starts + DAY_CHARS, cells.ends))
        time_of_day_cells = Cells(days.ends + 1, cells.ends)
        at_s, valid = block.clocks(time_of_day_cells)
        parsed, inverse = block.distinct(days.of(valid), times.read)
        at_s[valid] += np.array(parsed)[inverse]
    unparsed = np.flatnonzero(~valid)
    if len(unparsed):
        parsed, inverse = block.distinct(cells.of(unparsed), times.read)
        at_s[unparsed] = np.array(parsed)[inverse]
    return at_s


def times_of_day(block: Block, cells: Cells) -> Seconds:
    """Parse a column of times of day as seconds since midnight; NaN for a cell without one."""
    at_s, valid = block.clocks(cells)
    unparsed = np.flatnonzero(~valid)
    if len(unparsed):
        parsed, inverse = block.distinct(cells.of(unparsed), clock)
        at_s[unparsed] = np.array(parsed)[inverse]
    return at_s
