"""Parses the amount and time columns of a file of transfers.

Each function gets a ``block`` (a chunk of the file) and the ``cells`` of one column in it. Cells in a simple
notation, such as 12.50 or 13:45:07, are parsed together with NumPy. The remaining cells go through a slower
parser, which ``block.parse_distinct`` calls once for each distinct text.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.replay.cells import Block, Cells, Flags, IntArray
from consensus.benchmark.replay.numbers import NOISE_DIGITS, Numbers
from consensus.benchmark.replay.rows import RowError
from consensus.benchmark.replay.times import Times, parse_time_of_day

Seconds = NDArray[np.float64]
NOT_A_NUMBER: Final = 1 << 20
"""Sentinel exponent for a cell that is not a number."""
DATE_LENGTH: Final = len("2017-01-31")


def amounts(block: Block, cells: Cells, numbers: Numbers) -> tuple[IntArray, IntArray, Flags]:
    """Parse a column of amounts. ``numbers`` is the slower parser.

    Returns three arrays: the digits, the power of ten, and whether the cell is a number at all. For example,
    12.50 has the digits 1250 and the power -2.

    Raises:
        RowError: a number is ambiguous.
    """

    def split_number(cell: str) -> tuple[int, int]:
        try:
            return numbers.parse_digits_and_power(cell)
        except RowError as error:
            if error.is_fatal:
                raise
            return 0, NOT_A_NUMBER

    # A number with many digits may carry a floating-point rounding error (0.30000000000000004). Only the
    # slower parser removes that error, so such numbers are left to it.
    fast_digits_max = min(NOISE_DIGITS) - 1
    digits, powers, is_parsed = block.parse_numbers(cells, numbers.mark, fast_digits_max)
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(cells.select_rows(unparsed_rows), split_number)
        values = np.array(distinct_values, np.int64)[value_indexes]
        digits[unparsed_rows], powers[unparsed_rows] = values[:, 0], values[:, 1]
    return digits, powers, powers != NOT_A_NUMBER


def seconds(block: Block, cells: Cells, times: Times) -> Seconds:
    """Parse a column of times as seconds since a fixed moment. ``times`` is the slower parser.

    The result is NaN for a cell without a time.

    Raises:
        RowError: a date is ambiguous.
    """
    if times.unit_s:  # the times are numbers in this unit, not dates
        digits, powers, is_parsed = block.parse_numbers(cells, times.numbers.mark or ".")
        at_s: Seconds = digits * 10.0**powers * times.unit_s
    else:
        # A file has few distinct dates but many distinct times of day, so parse each date only once.
        date_cells = Cells(cells.starts, np.minimum(cells.starts + DATE_LENGTH, cells.ends))
        time_of_day_cells = Cells(date_cells.ends + 1, cells.ends)  # skips the separator after the date
        at_s, is_parsed = block.parse_times_of_day(time_of_day_cells)
        distinct_values, value_indexes = block.parse_distinct(date_cells.select_rows(is_parsed), times.read)
        at_s[is_parsed] += np.array(distinct_values)[value_indexes]
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(cells.select_rows(unparsed_rows), times.read)
        at_s[unparsed_rows] = np.array(distinct_values)[value_indexes]
    return at_s


def times_of_day(block: Block, cells: Cells) -> Seconds:
    """Parse a column of times of day as seconds since midnight. The result is NaN for an invalid cell."""
    at_s, is_parsed = block.parse_times_of_day(cells)
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(
            cells.select_rows(unparsed_rows), parse_time_of_day
        )
        at_s[unparsed_rows] = np.array(distinct_values)[value_indexes]
    return at_s
