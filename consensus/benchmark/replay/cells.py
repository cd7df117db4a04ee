"""Parses many rows of a CSV-like table at once, with NumPy.

A :class:`Block` holds the bytes of the rows, and a cell is a pair of offsets into those bytes. A *word* is
eight consecutive bytes read as one little-endian 64-bit integer, so one array operation processes eight
characters of every cell.
"""

from __future__ import annotations

import csv
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any, Final, NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.replay.rows import DIVIDER, RowError

T = TypeVar("T")
IntArray = NDArray[np.int64]
"""An array of integers, usually byte offsets or row indexes."""
Flags = NDArray[np.bool_]
Words = NDArray[np.uint64]

PADDING: Final = 64
"""Padding before and after the text, so that a word of eight bytes can be read at any cell."""
NEW_LINE: Final = ord("\n")
QUOTE: Final = ord('"')
SPACE: Final = ord(" ")
MINUS: Final = ord("-")
DIGITS_MAX: Final = 18
"""Any number with up to this many digits fits in 64 bits."""

_POWERS_OF_TEN: Final = 10 ** np.arange(DIGITS_MAX + 1, dtype=np.int64)
_PREFIX_MASKS: Final = np.array([(1 << 8 * count) - 1 for count in range(9)], np.uint64)
"""``_PREFIX_MASKS[n]`` selects the first n bytes of a word."""
_ASCII_ZEROS: Final = np.uint64(0x3030303030303030)
_HIGH_BITS: Final = np.uint64(0x8080808080808080)
_DIGIT_CHECK: Final = np.uint64(0x7676767676767676)
"""Adding this to a word sets the high bit of every byte from 10 to 127, which reveals non-digits."""
_COMBINE_STEPS: Final = ((10, 8, 0x00FF00FF00FF00FF), (100, 16, 0x0000FFFF0000FFFF), (10_000, 32, 0xFFFFFFFF))
"""(factor, shift, mask) for each step that combines eight digits into four numbers, then two, then one."""


class Cells(NamedTuple):
    """One column of a block: the start and end of each row's cell, without surrounding spaces and quotes."""

    starts: IntArray
    ends: IntArray

    def of(self, rows: Any) -> Cells:
        """The cells of some rows."""
        return Cells(self.starts[rows], self.ends[rows])

    @property
    def lengths(self) -> IntArray:
        return self.ends - self.starts


class Block:
    """A chunk of a table that consists of complete rows.

    Args:
        text: lines that end with a line feed.
        separator: the separator of cells.
        before: the number of lines in the file before this text.

    Attributes:
        rows: the number of rows, excluding empty ones.
        lines: the number of lines.
    """

    def __init__(self, text: str, separator: str, before: int = 0) -> None:
        self._lines_before = before
        self._row_line_numbers: IntArray | None = None
        self._char_offsets: dict[str, IntArray] = {}
        self._is_ascii = text.isascii()
        raw = text.encode("utf-8", "surrogateescape")
        self._quoted = '"' in text
        if self._quoted and not self._find_boundaries(raw, ord(separator)):
            raw, lines = _split_by_csv(text, separator)
            self._quoted = False
            self._find_boundaries(raw, ord(DIVIDER))
            self._row_line_numbers = lines
        elif not self._quoted:
            self._find_boundaries(raw, ord(separator))
        # Indexes into _boundaries. Each row lies between two consecutive line ends.
        line_ends = np.flatnonzero(self._data[self._boundaries] == NEW_LINE)
        # With quotes, a row may span several lines.
        has_quotes = self._quoted or self._row_line_numbers is not None
        self.lines = text.count("\n") if has_quotes else len(line_ends) - 1
        first, last = line_ends[:-1], line_ends[1:]
        counts = last - first
        # An empty row has only one byte per cell: the separator or line end that follows the cell.
        self._has_text = self._boundaries[last] - self._boundaries[first] > counts
        self._first_boundary, self._cell_counts = first[self._has_text], counts[self._has_text]
        self.rows = len(self._first_boundary)

    def column(self, index: int) -> Cells:
        """The cells at ``index`` of all rows; an empty cell if a row is too short."""
        at = self._first_boundary + np.minimum(index, self._cell_counts - 1)
        starts, ends = self._boundaries[at] + 1, self._boundaries[at + 1]
        starts = np.where(self._cell_counts > index, starts, ends)
        starts, ends = self._trimmed(starts, ends)
        if self._quoted:
            quoted = (self._data[starts] == QUOTE) & (ends - starts >= 2)
            starts, ends = self._trimmed(starts + quoted, ends - quoted)
        return Cells(starts, ends)

    def row(self, number: int) -> list[str]:
        """The cells of one row as text."""
        first = self._first_boundary[number]
        boundaries = self._boundaries[first : first + self._cell_counts[number] + 1].tolist()
        cells = [self._text(start + 1, end).strip() for start, end in pairwise(boundaries)]
        return [cell[1:-1] if self._quoted and cell[:1] == '"' else cell for cell in cells]

    def line(self, place: int) -> int:
        """The file's line number (from 1) for the row that contains byte offset ``place``."""
        if self._row_line_numbers is not None:
            row = int(np.searchsorted(self._boundaries[self._first_boundary], place)) - 1
            return self._lines_before + int(self._row_line_numbers[self._has_text][row])
        return self._lines_before + int(np.count_nonzero(self._data[PADDING:place] == NEW_LINE)) + 1

    def texts(self, cells: Cells) -> Iterator[str]:
        """Cells as text."""
        return map(self._text, cells.starts.tolist(), cells.ends.tolist())

    def distinct(self, cells: Cells, read: Callable[[str], T]) -> tuple[list[T], IntArray]:
        """Call ``read`` once for each distinct text; returns the values, and the index of each cell's value.

        Raises:
            RowError: raised by ``read``; ``byte_offset`` is the offset of the first rejected cell.
        """
        _, first, inverse = np.unique(self.keys(cells), return_index=True, return_inverse=True)
        # Keep file order: the first number with an unambiguous decimal mark sets the mark for the rest.
        order = np.argsort(first)
        distinct_cells = cells.of(first[order])
        values: list[T] = []
        try:
            for text in self.texts(distinct_cells):
                values.append(read(text))  # noqa: PERF401  the error handler needs len(values)
        except RowError as error:
            error.byte_offset = int(distinct_cells.starts[len(values)])
            raise
        return values, np.argsort(order)[inverse]

    # --- numbers --------------------------------------------------------------------

    def whole(self, cells: Cells) -> tuple[IntArray, Flags]:
        """Parse integers of up to 18 digits. Returns the values and whether each cell is valid."""
        lengths = cells.lengths
        valid = (lengths > 0) & (lengths <= DIGITS_MAX)
        value = np.zeros(len(lengths), np.int64)
        max_digits = min(int(lengths.max(initial=0)), DIGITS_MAX)
        for digits_done in range(0, max_digits, 8):
            # Read eight digits at a time, from the right. Bytes before the start of the cell become "0".
            outside_cell = _PREFIX_MASKS[8 - np.clip(lengths - digits_done, 0, 8)]
            word = self._words[cells.ends - digits_done - 8]
            digits = ((word & ~outside_cell) | (_ASCII_ZEROS & outside_cell)) ^ _ASCII_ZEROS
            valid &= ((digits + _DIGIT_CHECK) | digits) & _HIGH_BITS == 0
            for factor, shift, mask in _COMBINE_STEPS:
                digits = (digits * np.uint64(factor) + (digits >> np.uint64(shift))) & np.uint64(mask)
            value += digits.astype(np.int64) * _POWERS_OF_TEN[digits_done]
        return value, valid

    def numbers(self, cells: Cells, mark: str, most: int = DIGITS_MAX) -> tuple[IntArray, IntArray, Flags]:
        """Parse plain numbers as digits and a power of ten, so that 12.50 becomes (1250, -2).

        The third array that is returned shows which cells are valid.

        An integer of more than 17 digits keeps only its first 17.

        Args:
            cells: the cells of one column.
            mark: the decimal mark, if there is one.
            most: the maximum number of digits in a number with a fraction.
        """
        starts, ends = cells
        negative = self._data[starts] == MINUS
        starts = starts + negative
        points = ends  # the offset of each cell's decimal mark, or its end if it has none
        if mark:
            points = np.minimum(self._find_next(mark, starts), ends)
        fraction_lengths = np.maximum(ends - points - 1, 0)
        digits, valid = self.whole(Cells(starts, points))
        powers = -fraction_lengths
        if fraction_lengths.any():
            fraction_digits, fraction_valid = self.whole(Cells(np.minimum(points + 1, ends), ends))
            valid &= (fraction_lengths == 0) | (fraction_valid & (points - starts + fraction_lengths <= most))
            digits = digits * _POWERS_OF_TEN[np.minimum(fraction_lengths, DIGITS_MAX)] + fraction_digits
        long_rows = np.flatnonzero((ends == points) & (points - starts > DIGITS_MAX - 1))
        if len(long_rows):
            cut = starts[long_rows] + DIGITS_MAX - 1
            digits[long_rows], head_valid = self.whole(Cells(starts[long_rows], cut))
            _, tail_valid = self.whole(Cells(cut, ends[long_rows]))
            valid[long_rows] = head_valid & tail_valid
            powers[long_rows] = ends[long_rows] - cut
        return np.where(negative, -digits, digits), powers, valid

    def clocks(self, cells: Cells) -> tuple[NDArray[np.float64], Flags]:
        """Parse times like 13:45:07 or 13:45:07 UTC. Returns seconds of the day and which cells are valid."""
        starts = np.minimum(cells.starts, len(self._data) - 2 * _TIME_OF_DAY_LENGTH)
        # XOR with "00:00:00" turns each digit into its value, and each colon into 0.
        digits = self._words[starts] ^ _MIDNIGHT
        all_digits = ((digits + _DIGIT_CHECK) | digits) & _HIGH_BITS == 0
        valid = all_digits & (cells.lengths >= _TIME_OF_DAY_LENGTH)
        suffixes = Cells(starts + _TIME_OF_DAY_LENGTH, np.maximum(cells.ends, starts + _TIME_OF_DAY_LENGTH))
        valid &= np.isin(self.heads(suffixes), _UTC_SUFFIXES) & (suffixes.lengths <= 4)
        at_s = np.zeros(len(starts))
        # The seconds that each character of HH:MM:SS is worth; the colons are worth 0.
        for position, size_s in enumerate((36_000, 3_600, 0, 600, 60, 0, 10, 1)):
            at_s += (digits >> np.uint64(8 * position) & np.uint64(0xFF)) * np.float64(size_s)
        return at_s, valid & (at_s < 86_400)

    # --- names ----------------------------------------------------------------------

    def keys(self, cells: Cells) -> Words:
        """A 64-bit key for the text of each cell.

        Strings of up to eight bytes have distinct keys. Longer strings can collide: for a file with a million
        of them, the probability is about 1 in 30 million.
        """
        lengths = cells.lengths
        key = lengths.astype(np.uint64)
        shortest = int(lengths.min(initial=0))
        for bytes_done in range(0, max(int(lengths.max(initial=0)), 1), 8):
            # Only the cells that have bytes left. A slice is faster while that is all of them.
            rows: Any = slice(None) if bytes_done < max(shortest, 1) else np.flatnonzero(lengths > bytes_done)
            inside_cell = _PREFIX_MASKS[np.clip(lengths[rows] - bytes_done, 0, 8)]
            word = self._words[cells.starts[rows] + bytes_done] & inside_cell
            key[rows] = _scramble(key[rows] ^ word)
        return key

    def heads(self, cells: Cells) -> Words:
        """The first eight bytes of each cell, encoded as by :func:`packed`."""
        return self._words[cells.starts] & _PREFIX_MASKS[np.clip(cells.lengths, 0, 8)]

    def may_need_normalising(self, cells: Cells) -> Flags:
        """Flag the names that may need normalising, such as 1.0, 1E+05, #N/A or non-ASCII text."""
        first_byte = self._data[cells.starts]
        flags: Flags = first_byte == ord("#")
        numeric = np.flatnonzero((first_byte >= ord("0")) & (first_byte <= ord("9")))
        if len(numeric):
            for sign in ".+":
                flags[numeric] |= self._find_next(sign, cells.starts[numeric]) < cells.ends[numeric]
        if not self._is_ascii:
            non_ascii = np.append(np.flatnonzero(self._data >= 128), len(self._data))
            flags |= non_ascii[np.searchsorted(non_ascii, cells.starts)] < cells.ends
        return flags

    # --- internals ------------------------------------------------------------------

    def _find_next(self, char: str, starts: IntArray) -> IntArray:
        """The offset of the next ``char`` at or after each of ``starts``, or the end of the block."""
        offsets = self._char_offsets.get(char)
        if offsets is None:
            offsets = np.append(np.flatnonzero(self._data == ord(char)), len(self._data))
            self._char_offsets[char] = offsets
        return offsets[np.searchsorted(offsets, starts)]

    def _find_boundaries(self, raw: bytes, separator: int) -> bool:
        """Find the offsets of all separators and line ends.

        Returns False if there are quotes inside cells, which only :mod:`csv` can parse.
        """
        padding = b"\n" * PADDING
        self._bytes = b"".join((padding, raw, b"" if raw.endswith(b"\n") else b"\n", padding))
        data = np.frombuffer(self._bytes, np.uint8)
        self._data = data
        # A view with a stride of one byte: _words[i] is the word that starts at offset i.
        self._words: Words = np.ndarray((len(data) - 7,), "<u8", data.data, 0, (1,))
        inner = data[PADDING - 1 : len(data) - PADDING]
        boundaries = np.flatnonzero((inner == separator) | (inner == NEW_LINE)) + PADDING - 1
        if self._quoted:
            quotes = np.flatnonzero(data == QUOTE)
            # The bytes before opening quotes and after closing quotes must all be boundaries.
            outside = data[np.concatenate((quotes[::2] - 1, quotes[1::2] + 1))]
            if len(quotes) % 2 or not ((outside == separator) | (outside == NEW_LINE)).all():
                return False
            # A separator or line end after an odd number of quotes is inside a quoted cell.
            boundaries = boundaries[np.searchsorted(quotes, boundaries) % 2 == 0]
        self._boundaries = boundaries
        return True

    def _trimmed(self, starts: IntArray, ends: IntArray) -> tuple[IntArray, IntArray]:
        while (space := (self._data[starts] <= SPACE) & (starts < ends)).any():
            starts = starts + space
        while (space := (self._data[ends - 1] <= SPACE) & (starts < ends)).any():
            ends = ends - space
        return starts, ends

    def _text(self, start: int, end: int) -> str:
        return self._bytes[start:end].decode("utf-8", "surrogateescape")


def packed(text: str) -> int:
    """Encode a text of up to eight bytes as one word, for comparison with :meth:`Block.heads`."""
    return int.from_bytes(text.encode(), "little")


_MIDNIGHT: Final = np.uint64(packed("00:00:00"))
_TIME_OF_DAY_LENGTH: Final = 8
_UTC_SUFFIXES: Final = np.array(list(map(packed, ("", "Z", " UTC", " GMT"))), np.uint64)
"""Suffixes of a time that do not change its value."""


def _scramble(word: Words) -> Words:
    """Scramble the bits of each word, for hashing. Different inputs give different outputs."""
    word = word * np.uint64(0x9E3779B97F4A7C15)
    word = (word ^ (word >> np.uint64(32))) * np.uint64(0xD6E8FEB86659FD93)
    return word ^ (word >> np.uint64(32))


def _split_by_csv(text: str, separator: str) -> tuple[bytes, IntArray]:
    """Parse rows that have embedded quotes with :mod:`csv`.

    Returns the rows with :data:`DIVIDER` between their cells, and the line number at which each row starts.
    """
    text_lines = text.replace(DIVIDER, " ").splitlines(keepends=True)
    reader = csv.reader(text_lines, delimiter=separator, skipinitialspace=True)
    rows, line_numbers, line_number = [], [], 1
    for row in reader:
        # A block has one row per line.
        rows.append(DIVIDER.join(row).replace("\n", " "))
        line_numbers.append(line_number)
        line_number = reader.line_num + 1
    return "\n".join((*rows, "")).encode("utf-8", "surrogateescape"), np.array(line_numbers)
