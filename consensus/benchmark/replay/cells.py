"""Parses many rows of a CSV-like table at once, with NumPy.

A :class:`Block` holds the bytes of the rows, and a cell is a pair of offsets into those bytes. A *word* is
eight consecutive bytes read as one little-endian 64-bit integer, so one array operation processes eight
characters of every cell.

This module does not handle quotes itself: a block with a quote is first split by Python's :mod:`csv`. Other
blocks bypass :mod:`csv`, because parsing a million rows cell by cell takes more than ten seconds.
"""

import re
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus.files.rows import DIVIDER, RowError, quote_cell
from consensus.files.tables import numbered_rows
from consensus.files.text import SAVE_AS_UTF8

type IntArray = NDArray[np.int64]
type Flags = NDArray[np.bool_]
type Words = NDArray[np.uint64]

PADDING: Final = 64
"""The number of bytes added before and after the text of a block of rows.

Cells are read eight bytes at a time, and the padding keeps such reads inside the array.
"""
NEW_LINE: Final = ord("\n")
QUOTE: Final = ord('"')
SPACE: Final = ord(" ")
MINUS: Final = ord("-")
DIGITS_MAX: Final = 18
"""Any number with up to this many digits fits in 64 bits."""
VALUE_BYTES_MAX: Final = 1 << 16
"""The longest cell that may hold a time, an account or an amount.

There is a limit because the parser runs one NumPy operation for every few bytes of a column's longest cell.
"""

LOWER_CASE_BITS: Final = np.uint64(0x2020202020202020)
"""OR-ing these bits converts letters to lower case; digits and punctuation already have them set."""

_UNDECODED: Final = re.compile("[\udc80-\udcff]")
_IS_NOT_HEXADECIMAL: Final = bytes(byte not in b"0123456789abcdefABCDEF-" for byte in range(256))
_POWERS_OF_TEN: Final = 10 ** np.arange(DIGITS_MAX + 1, dtype=np.int64)
_PREFIX_MASKS: Final = np.array([(1 << 8 * count) - 1 for count in range(9)], np.uint64)
"""``_PREFIX_MASKS[n]`` selects the first n bytes of a word."""
_ASCII_ZEROS: Final = np.uint64(0x3030303030303030)
_HIGH_BITS: Final = np.uint64(0x8080808080808080)
_DIGIT_CHECK: Final = np.uint64(0x7676767676767676)
"""Adding this to a word sets the high bit of every byte from 10 to 127, which reveals non-digits."""
_COMBINE_STEPS: Final = ((10, 8, 0x00FF00FF00FF00FF), (100, 16, 0x0000FFFF0000FFFF), (10_000, 32, 0xFFFFFFFF))
"""The (factor, shift, mask) of three steps that merge eight digits into four numbers, then two, then one."""


class Cells(NamedTuple):
    """One column of a block: the start and end of each row's cell, without surrounding spaces and quotes."""

    starts: IntArray
    ends: IntArray

    def select_rows(self, rows: Any) -> Cells:
        return Cells(self.starts[rows], self.ends[rows])

    @property
    def lengths(self) -> IntArray:
        return self.ends - self.starts


class Block:
    """A run of complete rows from a table. ``before`` is the number of lines that precede it in the file.

    ``rows`` is the number of non-empty rows, and ``lines`` that of all lines. If the file ``has_code_page``
    (it is not Unicode), the characters beyond ASCII are only a guess.
    """

    def __init__(self, text: str, separator: str, before: int = 0, has_code_page: bool = False) -> None:
        self.has_code_page = has_code_page
        self._lines_before = before
        self._row_line_numbers: IntArray | None = None
        self._char_offsets: dict[str, IntArray] = {}
        self._is_ascii = text.isascii()
        if '"' in text:
            encoded_text, self._row_line_numbers = _split_with_csv_module(text, separator, before)
            self._find_boundaries(encoded_text, ord(DIVIDER))
        else:
            self._find_boundaries(text.encode("utf-8", "surrogateescape"), ord(separator))

        # _boundaries now holds the offsets of all separators and line ends. line_ends holds indexes into
        # _boundaries, and each row lies between two consecutive line ends.
        line_ends = np.flatnonzero(self._data[self._boundaries] == NEW_LINE)
        self.lines = len(line_ends) - 1 if self._row_line_numbers is None else text.count("\n")
        first_boundaries, last_boundaries = line_ends[:-1], line_ends[1:]
        cell_counts = last_boundaries - first_boundaries
        row_lengths = self._boundaries[last_boundaries] - self._boundaries[first_boundaries]
        # An empty row has only one byte per cell: the separator or line end that follows the cell.
        self._row_has_text = row_lengths > cell_counts
        self._first_boundaries = first_boundaries[self._row_has_text]
        self._cell_counts = cell_counts[self._row_has_text]
        self.rows = len(self._first_boundaries)

    def keep(self, is_kept: Flags) -> None:
        """Keep only the rows that ``is_kept`` flags. From now on, the other rows count as empty."""
        self._row_has_text[np.flatnonzero(self._row_has_text)[~is_kept]] = False
        self._first_boundaries, self._cell_counts = (
            self._first_boundaries[is_kept],
            self._cell_counts[is_kept],
        )
        self.rows = len(self._first_boundaries)

    def column(self, index: int, cut_at: int = 0) -> Cells:
        """The cells of column ``index``, or their first ``cut_at`` bytes. A short row has an empty one."""
        left_boundaries = self._first_boundaries + np.minimum(index, self._cell_counts - 1)
        starts, ends = self._boundaries[left_boundaries] + 1, self._boundaries[left_boundaries + 1]
        starts = np.where(self._cell_counts > index, starts, ends)
        if cut_at:
            cuts = np.minimum(ends, starts + cut_at)
            for _ in range(3):  # not inside a character
                cuts += (cuts < ends) & (self._data[cuts] >> 6 == 0b10)
            ends = cuts
        for row in np.flatnonzero(ends - starts > VALUE_BYTES_MAX)[:1].tolist():
            raise self.row_error(row, f"cell {index + 1} has more than {VALUE_BYTES_MAX:,} bytes, the limit")
        return Cells(*self._trim_spaces(starts, ends))

    @property
    def widths(self) -> IntArray:
        return self._cell_counts

    def row_offset(self, row_index: int) -> int:
        return int(self._boundaries[self._first_boundaries[row_index]]) + 1

    def row_error(self, row_index: int, text: str) -> RowError:
        """Build the error with the message ``text`` about one row. It rejects the whole file."""
        error = RowError(text, is_fatal=True)
        error.byte_offset = self.row_offset(row_index)
        return error

    def is_empty_from(self, index: int, rows: IntArray) -> Flags:
        """For each of ``rows``, whether its cell ``index`` and all later cells are empty.

        Each of the rows must have a cell ``index``.
        """
        first, last = self._first_boundaries[rows] + index, self._first_boundaries[rows] + self.widths[rows]
        is_text = (self._data > SPACE) & (self._data != QUOTE)
        is_text[self._boundaries] = False
        text_bytes = np.cumsum(is_text)
        is_empty: Flags = text_bytes[self._boundaries[first]] == text_bytes[self._boundaries[last]]
        return is_empty

    def row(self, row_index: int) -> list[str]:
        first_boundary = self._first_boundaries[row_index]
        last_boundary = first_boundary + self._cell_counts[row_index]
        boundaries = self._boundaries[first_boundary : last_boundary + 1].tolist()
        return [self._decode(start + 1, end).strip() for start, end in pairwise(boundaries)]

    def row_hashes(self, rows: IntArray) -> IntArray:
        """A hash for each of ``rows``.

        Rows with the same cells get the same hash in all blocks of a file, but only within one process.
        """
        first = self._first_boundaries[rows]
        starts, ends = self._boundaries[first] + 1, self._boundaries[first + self._cell_counts[rows]]
        data = self._bytes.replace(bytes([self._separator]), DIVIDER.encode())
        texts = map(data.__getitem__, map(slice, starts.tolist(), ends.tolist()))
        return np.fromiter(map(hash, texts), np.int64, len(rows))

    def row_lines(self, rows: IntArray) -> IntArray:
        places = np.flatnonzero(self._row_has_text)[rows]
        return self._lines_before + (
            places + 1 if self._row_line_numbers is None else self._row_line_numbers[places]
        )

    def line(self, byte_offset: int) -> int:
        if self._row_line_numbers is not None:
            row = int(np.searchsorted(self._boundaries[self._first_boundaries], byte_offset)) - 1
            return self._lines_before + int(self._row_line_numbers[self._row_has_text][row])
        return self._lines_before + int(np.count_nonzero(self._data[PADDING:byte_offset] == NEW_LINE)) + 1

    def texts(self, cells: Cells) -> Iterator[str]:
        return map(self._decode, cells.starts.tolist(), cells.ends.tolist())

    def joined(self, cells: Cells) -> bytes:
        """The bytes of ``cells``, one after the other."""
        lengths = cells.lengths
        shifts = np.repeat(cells.starts - (np.cumsum(lengths) - lengths), lengths)
        return bytes(self._data[np.arange(len(shifts)) + shifts])

    def parse_distinct[T](self, cells: Cells, parse: Callable[[str], T]) -> tuple[list[T], IntArray]:
        """Call ``parse`` once for each distinct text among ``cells``.

        Returns the list of parsed values and, for each cell, the index of its value in that list.
        """
        _, first_occurrences, inverse = np.unique(self.keys(cells), return_index=True, return_inverse=True)
        # Parse in file order, because the first unambiguous number sets the decimal mark for later ones.
        file_order = np.argsort(first_occurrences)
        distinct_cells = cells.select_rows(first_occurrences[file_order])
        values: list[T] = []
        try:
            for text in self.texts(distinct_cells):
                if not text.isascii() and _UNDECODED.search(text):
                    raise undecoded_error(text)
                values.append(parse(text))
        except RowError as error:
            error.byte_offset = int(distinct_cells.starts[len(values)])
            raise
        return values, np.argsort(file_order)[inverse]

    # --- numbers --------------------------------------------------------------------

    def parse_integers(self, cells: Cells) -> tuple[IntArray, Flags]:
        """Parse integers of up to 18 digits. Returns the values and whether each cell is valid."""
        lengths = cells.lengths
        is_valid = (lengths > 0) & (lengths <= DIGITS_MAX)
        values = np.zeros(len(lengths), np.int64)
        digits_to_read = min(int(lengths.max(initial=0)), DIGITS_MAX)
        for digits_done in range(0, digits_to_read, 8):
            # Read eight digits at a time, from the right. Bytes before the start of the cell become "0".
            outside_cell = _PREFIX_MASKS[8 - np.clip(lengths - digits_done, 0, 8)]
            word = self._words[cells.ends - digits_done - 8]
            # XOR with "00000000" turns each digit character into its value.
            digits = ((word & ~outside_cell) | (_ASCII_ZEROS & outside_cell)) ^ _ASCII_ZEROS
            is_valid &= ((digits + _DIGIT_CHECK) | digits) & _HIGH_BITS == 0
            for factor, shift, mask in _COMBINE_STEPS:
                digits = (digits * np.uint64(factor) + (digits >> np.uint64(shift))) & np.uint64(mask)
            values += digits.astype(np.int64) * _POWERS_OF_TEN[digits_done]
        return values, is_valid

    def parse_numbers(
        self, cells: Cells, mark: str, digits_max: int = DIGITS_MAX
    ) -> tuple[IntArray, IntArray, Flags]:
        """Parse plain numbers as digits and a power of ten, so that 12.50 becomes (1250, -2).

        Returns three arrays: the digits, the powers, and whether each cell is valid. If an integer has more
        than 17 digits, only the first 17 are kept, and the power makes up for the rest.

        Args:
            mark: the decimal mark; empty to accept integers only.
            digits_max: the maximum number of digits in a number with a fraction.
        """
        starts, ends = cells
        is_negative = self._data[starts] == MINUS
        starts = starts + is_negative
        mark_offsets = ends  # a cell without a decimal mark counts as having one at its end
        if mark:
            mark_offsets = np.minimum(self._find_next(mark, starts), ends)
        fraction_lengths = np.maximum(ends - mark_offsets - 1, 0)
        digits, is_valid = self.parse_integers(Cells(starts, mark_offsets))
        powers = -fraction_lengths
        if fraction_lengths.any():
            fraction_cells = Cells(np.minimum(mark_offsets + 1, ends), ends)
            fraction_digits, is_fraction_valid = self.parse_integers(fraction_cells)
            is_short_enough = mark_offsets - starts + fraction_lengths <= digits_max
            is_valid &= (fraction_lengths == 0) | (is_fraction_valid & is_short_enough)
            digits = digits * _POWERS_OF_TEN[np.minimum(fraction_lengths, DIGITS_MAX)] + fraction_digits
        # Split each long integer into a head of 17 digits and a tail, which is only validated.
        long_rows = np.flatnonzero((ends == mark_offsets) & (mark_offsets - starts > DIGITS_MAX - 1))
        if len(long_rows):
            head_ends = starts[long_rows] + DIGITS_MAX - 1
            digits[long_rows], is_head_valid = self.parse_integers(Cells(starts[long_rows], head_ends))
            _, is_tail_valid = self.parse_integers(Cells(head_ends, ends[long_rows]))
            is_valid[long_rows] = is_head_valid & is_tail_valid
            powers[long_rows] = ends[long_rows] - head_ends
        return np.where(is_negative, -digits, digits), powers, is_valid

    def parse_times_of_day(self, cells: Cells) -> tuple[NDArray[np.float64], Flags]:
        """Parse times like 13:45:07 or 13:45:07 UTC.

        Returns the seconds since midnight, and whether each cell is valid.
        """
        starts = np.minimum(cells.starts, len(self._data) - 2 * _TIME_OF_DAY_LENGTH)
        # XOR with "00:00:00" turns each digit into its value, and each colon into 0.
        digits = self._words[starts] ^ _MIDNIGHT
        is_all_digits = ((digits + _DIGIT_CHECK) | digits) & _HIGH_BITS == 0
        is_valid = is_all_digits & (cells.lengths >= _TIME_OF_DAY_LENGTH)
        suffixes = Cells(starts + _TIME_OF_DAY_LENGTH, np.maximum(cells.ends, starts + _TIME_OF_DAY_LENGTH))
        is_valid &= np.isin(self.heads(suffixes), _UTC_SUFFIXES) & (suffixes.lengths <= len(" UTC"))
        time_of_day_s = np.zeros(len(starts))
        # The seconds that each character of HH:MM:SS is worth; the colons are worth 0.
        for position, weight_s in enumerate((36_000, 3_600, 0, 600, 60, 0, 10, 1)):
            time_of_day_s += (digits >> np.uint64(8 * position) & np.uint64(0xFF)) * np.float64(weight_s)
        return time_of_day_s, is_valid & (time_of_day_s < 86_400)

    # --- names ----------------------------------------------------------------------

    def keys(self, cells: Cells, ignores_case: Flags | None = None) -> Words:
        """Hash the text of each cell to a 64-bit key.

        Strings of up to eight bytes have distinct keys. In a file with a million longer strings, the
        probability of a collision is about 1 in 30 million. ``ignores_case`` flags cells of ASCII letters,
        digits and dashes that are hashed as if in lower case.
        """
        lengths = cells.lengths
        hashes = lengths.astype(np.uint64)
        length_min = int(lengths.min(initial=0))
        for bytes_done in range(0, max(int(lengths.max(initial=0)), 1), 8):
            # Select the cells that have bytes left. If all cells do, a slice is faster than indexes.
            all_have_bytes_left = bytes_done < max(length_min, 1)
            rows: Any = slice(None) if all_have_bytes_left else np.flatnonzero(lengths > bytes_done)
            inside_cell = _PREFIX_MASKS[np.clip(lengths[rows] - bytes_done, 0, 8)]
            word = self._words[cells.starts[rows] + bytes_done]
            if ignores_case is not None:
                word |= ignores_case[rows] * LOWER_CASE_BITS
            hashes[rows] = _scramble(hashes[rows] ^ (word & inside_cell))
        return hashes

    def is_hexadecimal(self, cells: Cells) -> Flags:
        other_offsets = np.flatnonzero(np.frombuffer(self._bytes.translate(_IS_NOT_HEXADECIMAL), np.bool_))
        flags: Flags = other_offsets[np.searchsorted(other_offsets, cells.starts)] >= cells.ends
        return flags

    def heads(self, cells: Cells) -> Words:
        """The first eight bytes of each cell, encoded as by :func:`packed`."""
        return self._words[cells.starts] & _PREFIX_MASKS[np.clip(cells.lengths, 0, 8)]

    def may_need_normalising(self, cells: Cells) -> Flags:
        """Flag the account names that a spreadsheet may have changed: 1.0, 1E+05, #N/A, non-ASCII text."""
        first_byte = self._data[cells.starts]
        flags: Flags = first_byte == ord("#")
        numeric_rows = np.flatnonzero((first_byte >= ord("0")) & (first_byte <= ord("9")))
        if len(numeric_rows):
            for char in ".+":
                flags[numeric_rows] |= (
                    self._find_next(char, cells.starts[numeric_rows]) < cells.ends[numeric_rows]
                )
        if not self._is_ascii:
            non_ascii_offsets = np.append(np.flatnonzero(self._data >= 128), len(self._data))
            flags |= non_ascii_offsets[np.searchsorted(non_ascii_offsets, cells.starts)] < cells.ends
        return flags

    # --- internals ------------------------------------------------------------------

    def _find_next(self, char: str, starts: IntArray) -> IntArray:
        offsets = self._char_offsets.get(char)
        if offsets is None:
            offsets = np.append(np.flatnonzero(self._data == ord(char)), len(self._data))
            self._char_offsets[char] = offsets
        return offsets[np.searchsorted(offsets, starts)]

    def _find_boundaries(self, encoded_text: bytes, separator: int) -> None:
        self._separator = separator
        padding = b"\n" * PADDING
        self._bytes = b"".join(
            (padding, encoded_text, b"" if encoded_text.endswith(b"\n") else b"\n", padding)
        )
        data = np.frombuffer(self._bytes, np.uint8)
        self._data = data
        # A view with a stride of one byte: _words[i] is the word that starts at offset i.
        self._words: Words = np.ndarray((len(data) - 7,), "<u8", data.data, 0, (1,))
        # Include the last line feed of the front padding: it is the boundary before the first row.
        unpadded = data[PADDING - 1 : len(data) - PADDING]
        self._boundaries = np.flatnonzero((unpadded == separator) | (unpadded == NEW_LINE)) + PADDING - 1

    def _trim_spaces(self, starts: IntArray, ends: IntArray) -> tuple[IntArray, IntArray]:
        while (is_space := (self._data[starts] <= SPACE) & (starts < ends)).any():
            starts = starts + is_space
        while (is_space := (self._data[ends - 1] <= SPACE) & (starts < ends)).any():
            ends = ends - is_space
        return starts, ends

    def _decode(self, start: int, end: int) -> str:
        return self._bytes[start:end].decode("utf-8", "surrogateescape")


def undecoded_error(cell: str) -> RowError:
    return RowError(f"{quote_cell(cell)} is not UTF-8 text; {SAVE_AS_UTF8}", is_fatal=True)


def packed(text: str) -> int:
    """Encode a text of up to eight bytes as one word, for comparison with :meth:`Block.heads`."""
    return int.from_bytes(text.encode(), "little")


_MIDNIGHT: Final = np.uint64(packed("00:00:00"))
_TIME_OF_DAY_LENGTH: Final = 8
_UTC_SUFFIXES: Final = np.array(list(map(packed, ("", "Z", " UTC", " GMT"))), np.uint64)


def _scramble(word: Words) -> Words:
    """Scramble the bits of each word, for hashing. Different inputs give different outputs."""
    word = word * np.uint64(0x9E3779B97F4A7C15)
    word = (word ^ (word >> np.uint64(32))) * np.uint64(0xD6E8FEB86659FD93)
    return word ^ (word >> np.uint64(32))


def _split_with_csv_module(text: str, separator: str, lines_before: int) -> tuple[bytes, IntArray]:
    """Split ``text`` into cells with Python's :mod:`csv`, which handles quotes.

    Returns the rows as lines with :data:`DIVIDER` between their cells, and the line of ``text`` on which each
    row starts.
    """
    rows, line_numbers = [], []
    if separator != DIVIDER:
        text = text.replace(DIVIDER, " ")
    for row, line_number in numbered_rows(text, separator, lines_before):
        # Replace line feeds inside cells, so that each row of the result is one line.
        rows.append(DIVIDER.join(row).replace("\n", " "))
        line_numbers.append(line_number - lines_before)
    return "\n".join((*rows, "")).encode("utf-8", "surrogateescape"), np.array(line_numbers)
