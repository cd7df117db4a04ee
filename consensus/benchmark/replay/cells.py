"""Parses many rows of a table at once, from their bytes and the start and end offset of each cell."""

from __future__ import annotations

import csv
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any, Final, NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.replay.rows import DIVIDER, RowError

T = TypeVar("T")
Places = NDArray[np.int64]
Flags = NDArray[np.bool_]
Words = NDArray[np.uint64]

ROOM: Final = 64
"""Padding before and after the text, so that a word of eight bytes can be read at any cell."""
NEW_LINE: Final = ord("\n")
QUOTE: Final = ord('"')
SPACE: Final = ord(" ")
MINUS: Final = ord("-")
DIGITS_MAX: Final = 18
"""Any number with up to this many digits fits in 64 bits."""

_TENS: Final = 10 ** np.arange(DIGITS_MAX + 1, dtype=np.int64)
_FIRST: Final = np.array([(1 << 8 * count) - 1 for count in range(9)], np.uint64)
"""Masks of the first bytes of a word; bytes are little-endian."""
_ZEROS: Final = np.uint64(0x3030303030303030)
_TOP: Final = np.uint64(0x8080808080808080)
_TO_TOP: Final = np.uint64(0x7676767676767676)
"""Added to a word, it raises every byte above 9 to 128 or more."""
_PAIRS: Final = ((10, 8, 0x00FF00FF00FF00FF), (100, 16, 0x0000FFFF0000FFFF), (10_000, 32, 0xFFFFFFFF))
"""Factor, shift and mask for joining neighbours: eight digits to four numbers, then two, then one."""


class Cells(NamedTuple):
    """One column of a block: the start and end of each row's cell, without surrounding spaces and quotes."""

    starts: Places
    ends: Places

    def of(self, rows: Any) -> Cells:
        """The cells of some rows."""
        return Cells(self.starts[rows], self.ends[rows])

    @property
    def lengths(self) -> Places:
        return self.ends - self.starts


class Block:
    """Whole rows of a table.

    Args:
        text: lines that end with a line feed.
        separator: the separator of cells.
        before: the number of lines in the file before this text.

    Attributes:
        rows: the number of rows, excluding empty ones.
        lines: the number of lines.
    """

    def __init__(self, text: str, separator: str, before: int = 0) -> None:
        self._before = before
        self._lines: Places | None = None
        self._signs: dict[str, Places] = {}
        self._is_ascii = text.isascii()
        raw = text.encode("utf-8", "surrogateescape")
        self._quoted = '"' in text
        if self._quoted and not self._find(raw, ord(separator)):
            raw, lines = _split_by_csv(text, separator)
            self._quoted = False
            self._find(raw, ord(DIVIDER))
            self._lines = lines
        elif not self._quoted:
            self._find(raw, ord(separator))
        begins = np.flatnonzero(self._data[self._marks] == NEW_LINE)
        self.lines = text.count("\n") if self._quoted or self._lines is not None else len(begins) - 1
        first, last = begins[:-1], begins[1:]
        counts = last - first
        self._has_text = self._marks[last] - self._marks[first] > counts
        self._first, self._counts = first[self._has_text], counts[self._has_text]
        self.rows = len(self._first)

    def column(self, index: int) -> Cells:
        """The cells at ``index`` of all rows; an empty cell if a row is too short."""
        at = self._first + np.minimum(index, self._counts - 1)
        starts, ends = self._marks[at] + 1, self._marks[at + 1]
        starts = np.where(self._counts > index, starts, ends)
        starts, ends = self._trimmed(starts, ends)
        if self._quoted:
            quoted = (self._data[starts] == QUOTE) & (ends - starts >= 2)
            starts, ends = self._trimmed(starts + quoted, ends - quoted)
        return Cells(starts, ends)

    def row(self, number: int) -> list[str]:
        """The cells of one row as text."""
        first = self._first[number]
        marks = self._marks[first : first + self._counts[number] + 1].tolist()
        cells = [self._text(start + 1, end).strip() for start, end in pairwise(marks)]
        return [cell[1:-1] if self._quoted and cell[:1] == '"' else cell for cell in cells]

    def line(self, place: int) -> int:
        """The file's line number (from 1) for the row that contains byte offset ``place``."""
        if self._lines is not None:
            row = int(np.searchsorted(self._marks[self._first], place)) - 1
            return self._before + int(self._lines[self._has_text][row])
        return self._before + int(np.count_nonzero(self._data[ROOM:place] == NEW_LINE)) + 1

    def texts(self, cells: Cells) -> Iterator[str]:
        """Cells as text."""
        return map(self._text, cells.starts.tolist(), cells.ends.tolist())

    def distinct(self, cells: Cells, read: Callable[[str], T]) -> tuple[list[T], Places]:
        """Call ``read`` once for each distinct text; returns the values, and the index of each cell's value.

        Raises:
            RowError: raised by ``read``; ``place`` is the offset of the first rejected cell.
        """
        _, first, back = np.unique(self.keys(cells), return_index=True, return_inverse=True)
        # Keep file order: the first number with an unambiguous decimal mark sets the mark for the rest.
        order = np.argsort(first)
        places = cells.of(first[order])
        found: list[T] = []
        try:
            for text in self.texts(places):
                found.append(read(text))  # noqa: PERF401  the error handler needs len(found)
        except RowError as error:
            error.place = int(places.starts[len(found)])
            raise
        return found, np.argsort(order)[back]

    # --- numbers --------------------------------------------------------------------

    def whole(self, cells: Cells) -> tuple[Places, Flags]:
        """Parse integers of up to 18 digits; returns the values and whether each cell is valid."""
        lengths = cells.lengths
        good = (lengths > 0) & (lengths <= DIGITS_MAX)
        value = np.zeros(len(lengths), np.int64)
        most = min(int(lengths.max(initial=0)), DIGITS_MAX)
        for done in range(0, most, 8):
            # The last eight remaining digits, with zeros for the bytes before them.
            foreign = _FIRST[8 - np.clip(lengths - done, 0, 8)]
            word = self._words[cells.ends - done - 8]
            digits = ((word & ~foreign) | (_ZEROS & foreign)) ^ _ZEROS
            good &= ((digits + _TO_TOP) | digits) & _TOP == 0
            for ten, shift, mask in _PAIRS:
                digits = (digits * np.uint64(ten) + (digits >> np.uint64(shift))) & np.uint64(mask)
            value += digits.astype(np.int64) * _TENS[done]
        return value, good

    def numbers(self, cells: Cells, mark: str, most: int = DIGITS_MAX) -> tuple[Places, Places, Flags]:
        """Parse plain numbers as digits and a power of ten: 12.50 is (1250, -2); also flags the valid cells.

        An integer of more than 17 digits keeps only its first 17.

        Args:
            cells: the cells of one column.
            mark: the decimal mark, if there is one.
            most: the maximum number of digits in a number with a fraction.
        """
        starts, ends = cells
        negative = self._data[starts] == MINUS
        starts = starts + negative
        points = ends
        if mark:
            points = np.minimum(self._next(mark, starts), ends)
        fractions = np.maximum(ends - points - 1, 0)
        digits, good = self.whole(Cells(starts, points))
        powers = -fractions
        if fractions.any():
            rest, right = self.whole(Cells(np.minimum(points + 1, ends), ends))
            good &= (fractions == 0) | (right & (points - starts + fractions <= most))
            digits = digits * _TENS[np.minimum(fractions, DIGITS_MAX)] + rest
        long = np.flatnonzero((ends == points) & (points - starts > DIGITS_MAX - 1))
        if len(long):
            cut = starts[long] + DIGITS_MAX - 1
            digits[long], first = self.whole(Cells(starts[long], cut))
            _, last = self.whole(Cells(cut, ends[long]))
            good[long] = first & last
            powers[long] = ends[long] - cut
        return np.where(negative, -digits, digits), powers, good

    def clocks(self, cells: Cells) -> tuple[NDArray[np.float64], Flags]:
        """Parse times like 13:45:07, with or without UTC, to seconds of the day; also flags valid cells."""
        starts = np.minimum(cells.starts, len(self._data) - 2 * CLOCK_CHARS)
        digits = self._words[starts] ^ CLOCK
        good = (((digits + _TO_TOP) | digits) & _TOP == 0) & (cells.lengths >= CLOCK_CHARS)
        tails = Cells(starts + CLOCK_CHARS, np.maximum(cells.ends, starts + CLOCK_CHARS))
        good &= np.isin(self.heads(tails), UTC) & (tails.lengths <= 4)
        at_s = np.zeros(len(starts))
        for place, size_s in enumerate((36_000, 3_600, 0, 600, 60, 0, 10, 1)):
            at_s += (digits >> np.uint64(8 * place) & np.uint64(0xFF)) * np.float64(size_s)
        return at_s, good & (at_s < 86_400)

    # --- names ----------------------------------------------------------------------

    def keys(self, cells: Cells) -> Words:
        """A 64-bit key for the text of each cell.

        Strings of up to eight bytes have distinct keys. With a million longer strings, a collision occurs in
        one file out of 30 million.
        """
        lengths = cells.lengths
        key = lengths.astype(np.uint64)
        shortest = int(lengths.min(initial=0))
        for done in range(0, max(int(lengths.max(initial=0)), 1), 8):
            rows: Any = slice(None) if done < max(shortest, 1) else np.flatnonzero(lengths > done)
            word = self._words[cells.starts[rows] + done] & _FIRST[np.clip(lengths[rows] - done, 0, 8)]
            key[rows] = mixed(key[rows] ^ word)
        return key

    def heads(self, cells: Cells) -> Words:
        """The first eight bytes of each cell, encoded as by :func:`packed`."""
        return self._words[cells.starts] & _FIRST[np.clip(cells.lengths, 0, 8)]

    def unusual(self, cells: Cells) -> Flags:
        """Whether each name may have several spellings: 1.0, 1E+05, #N/A, letters that are not ASCII."""
        first = self._data[cells.starts]
        found: Flags = first == ord("#")
        numbers = np.flatnonzero((first >= ord("0")) & (first <= ord("9")))
        if len(numbers):
            for sign in ".+":
                found[numbers] |= self._next(sign, cells.starts[numbers]) < cells.ends[numbers]
        if not self._is_ascii:
            places = np.append(np.flatnonzero(self._data >= 128), len(self._data))
            found |= places[np.searchsorted(places, cells.starts)] < cells.ends
        return found

    # --- internals ------------------------------------------------------------------

    def _next(self, sign: str, starts: Places) -> Places:
        """The offset of the next ``sign`` at or after each of ``starts``, or the end of the block."""
        found = self._signs.get(sign)
        if found is None:
            found = np.append(np.flatnonzero(self._data == ord(sign)), len(self._data))
            self._signs[sign] = found
        return found[np.searchsorted(found, starts)]

    def _find(self, raw: bytes, separator: int) -> bool:
        """Find the ends of cells. False: there are quotes within cells, which only :mod:`csv` can parse."""
        room = b"\n" * ROOM
        self._bytes = b"".join((room, raw, b"" if raw.endswith(b"\n") else b"\n", room))
        data = np.frombuffer(self._bytes, np.uint8)
        self._data = data
        self._words: Words = np.ndarray((len(data) - 7,), "<u8", data.data, 0, (1,))
        inner = data[ROOM - 1 : len(data) - ROOM]
        marks = np.flatnonzero((inner == separator) | (inner == NEW_LINE)) + ROOM - 1
        if self._quoted:
            quotes = np.flatnonzero(data == QUOTE)
            outside = data[np.concatenate((quotes[::2] - 1, quotes[1::2] + 1))]
            if len(quotes) % 2 or not ((outside == separator) | (outside == NEW_LINE)).all():
                return False
            marks = marks[np.searchsorted(quotes, marks) % 2 == 0]
        self._marks = marks
        return True

    def _trimmed(self, starts: Places, ends: Places) -> tuple[Places, Places]:
        while (space := (self._data[starts] <= SPACE) & (starts < ends)).any():
            starts = starts + space
        while (space := (self._data[ends - 1] <= SPACE) & (starts < ends)).any():
            ends = ends - space
        return starts, ends

    def _text(self, start: int, end: int) -> str:
        return self._bytes[start:end].decode("utf-8", "surrogateescape")


def packed(text: str) -> int:
    """A text of up to eight bytes as a word, as in :meth:`Block.heads`."""
    return int.from_bytes(text.encode(), "little")


CLOCK: Final = np.uint64(packed("00:00:00"))
CLOCK_CHARS: Final = 8
UTC: Final = np.array(list(map(packed, ("", "Z", " UTC", " GMT"))), np.uint64)
"""Suffixes of a time that do not change its value."""


def mixed(word: Words) -> Words:
    """Mix the bits of each word; different words stay different."""
    word = word * np.uint64(0x9E3779B97F4A7C15)
    word = (word ^ (word >> np.uint64(32))) * np.uint64(0xD6E8FEB86659FD93)
    return word ^ (word >> np.uint64(32))


def _split_by_csv(text: str, separator: str) -> tuple[bytes, Places]:
    """Parse rows with embedded quotes; returns them with :data:`DIVIDER` between cells, and line numbers."""
    lined = text.replace(DIVIDER, " ").splitlines(keepends=True)
    reader = csv.reader(lined, delimiter=separator, skipinitialspace=True)
    rows, lines, line = [], [], 1
    for row in reader:
        # A block has one row per line.
        rows.append(DIVIDER.join(row).replace("\n", " "))
        lines.append(line)
        line = reader.line_num + 1
    return "\n".join((*rows, "")).encode("utf-8", "surrogateescape"), np.array(lines)
