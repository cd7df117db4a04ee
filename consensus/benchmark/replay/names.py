"""Parses the account names in a file of transfers, even after a spreadsheet has reformatted them.

Each name is reduced to a 64-bit hash, its *key*. Different spellings of one name, such as 7 and 7.0 or 0xAB
and 0xab, get the same key. Each distinct key gets an *index*, from 0 in order of first appearance.
"""

import re
import unicodedata
from collections.abc import Iterator
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from consensus.benchmark.replay.cells import (
    DIGITS_MAX,
    LOWER_CASE_BITS,
    Block,
    Cells,
    IntArray,
    Words,
    packed,
    undecoded_error,
)
from consensus.files.rows import DIVIDER, RowError, quote_cell
from consensus.protocol.types import ACCOUNTS_MAX

MISSING: Final = frozenset(("", "-", "–", "na", "n/a", "nan", "null", "none", "nil", "inf"))
_SPREADSHEET_ERROR: Final = re.compile(r"#[A-Z/0]+[!?]?")
"""Matches errors such as #N/A, which a spreadsheet shows for a value that it cannot compute."""
_NO_WORD: Final = re.compile("[0-9. \\xa0]*|[ \\xa0]*[-–][ \\xa0]*")
"""Matches a cell that is only a number or a dash, perhaps with spaces around it.

In other cells of a file that is not Unicode, the byte 0xA0 may be a letter of an unknown code page. In a cell
that matches, it can be read as a no-break space.
"""
_ZERO_FRACTION: Final = re.compile(r"(\d+)\.0+")
_SCIENTIFIC: Final = re.compile(r"(\d)(?:[.,](\d+))?[eE]\+(\d\d)")
TRUNCATED_FROM_POWER: Final = 11
"""Spreadsheets drop the last digits of numbers from ``10**TRUNCATED_FROM_POWER`` upwards."""
NO_ACCOUNT: Final = np.uint64(0)
HEX_CHARS_MIN: Final = 32
"""Without ``0x``, a name of hexadecimal digits must be this long to count as a number, as a UUID is."""
_HEXADECIMAL: Final = re.compile(rf"0x[0-9a-f-]*|[0-9a-f-]{{{HEX_CHARS_MIN},}}", re.IGNORECASE)
_MISSING_PACKED: Final = (
    np.array([packed(word) for word in MISSING if word.isascii()], np.uint64) | LOWER_CASE_BITS
)
_MISSING_CHARS_MAX: Final = max(map(len, MISSING))
INITIAL_SLOTS: Final = 1 << 16
NO_INDEX: Final = -1


class ParsedNames(NamedTuple):
    """A column of account names, parsed.

    ``keys`` has the hash of each name, or ``NO_ACCOUNT`` if the cell names no account. ``numbers`` has each
    name as an integer, or -1 if it is none.
    """

    keys: Words
    numbers: IntArray


class Names:
    def __init__(self) -> None:
        self._all_numeric = True
        self._parsed_by_spelling: dict[str, tuple[int, int]] = {}

    def read(self, block: Block, cells: Cells) -> ParsedNames:
        keys = _keys(block, cells)
        # A real name must not hash to the reserved key.
        keys[keys == NO_ACCOUNT] = 1
        # Compare the short cells with the values in MISSING. block.heads gives their first eight bytes.
        short_rows = np.flatnonzero(cells.lengths <= _MISSING_CHARS_MAX)
        lower_case_texts = block.heads(cells.select_rows(short_rows)) | LOWER_CASE_BITS
        keys[short_rows[np.isin(lower_case_texts, _MISSING_PACKED)]] = NO_ACCOUNT
        numbers = self._parse_numbers(block, cells)
        # Unusual spellings are parsed one by one, each distinct spelling only once.
        unusual_rows = np.flatnonzero(block.may_need_normalising(cells) & (keys != NO_ACCOUNT))
        if len(unusual_rows):
            parse = partial(self._key_and_number, has_code_page=block.has_code_page)
            parsed, parsed_indexes = block.parse_distinct(cells.select_rows(unusual_rows), parse)
            keys[unusual_rows] = np.array([key for key, _ in parsed], np.uint64)[parsed_indexes]
            numbers[unusual_rows] = np.array([number for _, number in parsed])[parsed_indexes]
        # If any name is not a number, all accounts will be renumbered, so stop parsing names as numbers.
        self._all_numeric = self._all_numeric and bool(((numbers >= 0) | (keys == NO_ACCOUNT)).all())
        return ParsedNames(keys, numbers)

    def _parse_numbers(self, block: Block, cells: Cells) -> IntArray:
        if not self._all_numeric:
            return np.full(len(cells.starts), -1)
        numbers, is_integer = block.parse_integers(cells)
        # 007 and 7 are different accounts, so a name with a leading zero does not count as a number.
        first_bytes = block.heads(cells) & np.uint64(0xFF)
        has_leading_zero = (first_bytes == ord("0")) & (cells.lengths > 1)
        return np.where(is_integer & ~has_leading_zero, numbers, -1)

    def _key_and_number(self, text: str, has_code_page: bool) -> tuple[int, int]:
        parsed = self._parsed_by_spelling.get(text)
        if parsed is None:
            name = canonical_name(text, has_code_page)
            is_number = name.isdecimal() and name[0] != "0" and len(name) < DIGITS_MAX
            key = _hash_name(name) if name else int(NO_ACCOUNT)
            parsed = (key, int(name) if is_number else -1)
            self._parsed_by_spelling[text] = parsed
        return parsed


def _keys(block: Block, cells: Cells) -> Words:
    """Hash names. Case counts, except in hexadecimal numbers, where Ethereum uses it for a checksum."""
    has_prefix = (block.heads(cells) | LOWER_CASE_BITS) & np.uint64(0xFFFF) == packed("0x")
    ignores_case = has_prefix | (cells.lengths >= HEX_CHARS_MIN)
    if not ignores_case.any():
        return block.keys(cells)
    ignores_case &= block.is_hexadecimal(Cells(cells.starts + 2 * has_prefix, cells.ends))
    return block.keys(cells, ignores_case)


def _hash_name(name: str) -> int:
    """Hash one account name to the 64-bit number that identifies it, as is done for the cells of a file.

    The result is never 0, since that stands for ``NO_ACCOUNT``.
    """
    block = Block(f"{name}\n", DIVIDER)
    return int(_keys(block, block.column(0))[0]) or 1


def canonical_name(cell: str, has_code_page: bool) -> str:
    """Undo the changes that spreadsheets make to an account's name. Returns "" if the cell has no name."""
    if has_code_page and not cell.isascii() and not _NO_WORD.fullmatch(cell):
        # What looks like a space or a superscript may be a letter, which tells two names apart.
        if cell.strip("\xa0") != cell and re.search("[A-Za-z]", cell):
            raise undecoded_error(cell)  # Tom and a no-break space in Windows-1252, but Tomá in DOS
        return cell
    name = cell.strip()
    if not name.isascii():
        name = unicodedata.normalize("NFKC", name)
    if name.casefold() in MISSING or (name[0] == "#" and _SPREADSHEET_ERROR.fullmatch(name)):
        return ""
    if name.isalnum():
        return name
    if zero_fraction := _ZERO_FRACTION.fullmatch(name):
        return zero_fraction[1]
    if scientific := _SCIENTIFIC.fullmatch(name):
        first_digit, other_digits, power = scientific[1], scientific[2] or "", int(scientific[3])
        if power >= TRUNCATED_FROM_POWER and len(other_digits) < power:
            raise RowError(
                f"a spreadsheet has cut the last digits off the account {quote_cell(cell)}; "
                "save the file again with this column as text",
                is_fatal=True,
            )
        if len(other_digits.rstrip("0")) <= power:  # the value is an integer: 1.2E+03 becomes 1200
            return (first_digit + other_digits).ljust(power + 1, "0")[: power + 1]
    return name


class Spellings:
    """The account names of a replayed file, in order of first appearance. They are decoded only on demand."""

    def __init__(self) -> None:
        self._chunks: list[tuple[bytes, IntArray, bool]] = []

    def add(self, block: Block, cells: Cells) -> None:
        self._chunks.append((block.joined(cells), cells.lengths, block.has_code_page))

    def __iter__(self) -> Iterator[str]:
        for data, lengths, has_code_page in self._chunks:
            for start, end in pairwise([0, *np.cumsum(lengths).tolist()]):
                name = canonical_name(data[start:end].decode(), has_code_page)
                yield name.lower() if _HEXADECIMAL.fullmatch(name) else name


class Accounts:
    """All accounts of a trace, in the order of their first appearance.

    The accounts are stored in an open-addressing hash table that is at most half full. Each slot holds a key
    and its index side by side, so that one memory access reads both.
    """

    def __init__(self) -> None:
        self.count = 0
        self._allocate_table(INITIAL_SLOTS)
        self._numeric_names: list[IntArray] | None = []
        """The account names as integers, in order of index. None once any name is not an integer."""

    def add(self, keys: Words, numbers: IntArray) -> IntArray:
        """Register the keys that are new, and return the account index for every key."""
        while 2 * (self.count + len(keys)) > len(self._keys):
            self._grow()
        slots = self._find_slots(keys)
        indexes = self._indexes[slots]
        unindexed_positions = np.flatnonzero(indexes == NO_INDEX)
        if len(unindexed_positions):
            # Find the first occurrence of each new key by temporarily writing ranks (0, 1, 2, ...) into the
            # slots. If one assignment writes a slot several times, NumPy keeps the last value. The ranks are
            # therefore written in reverse, which leaves the lowest one in each slot.
            ranks, unindexed_slots = np.arange(len(unindexed_positions)), slots[unindexed_positions]
            self._indexes[unindexed_slots[::-1]] = ranks[::-1]
            is_first_occurrence = self._indexes[unindexed_slots] == ranks
            first_occurrences = unindexed_positions[is_first_occurrence]
            self._indexes[slots[first_occurrences]] = np.arange(
                self.count, self.count + len(first_occurrences)
            )
            self.count += len(first_occurrences)
            if self._numeric_names is not None and (numbers[first_occurrences] >= 0).all():
                self._numeric_names.append(numbers[first_occurrences])
            else:
                self._numeric_names = None
            indexes[unindexed_positions] = self._indexes[unindexed_slots]
        return indexes

    def numbers(self, highest_account: int) -> IntArray | None:
        """Return each account's name as an integer, in order of index.

        Returns None unless every name is a number from 1 to ``highest_account``.
        """
        if not self._numeric_names:
            return None
        numbers = np.concatenate(self._numeric_names)
        return numbers if numbers.min() >= 1 and numbers.max() <= highest_account else None

    def _find_slots(self, keys: Words) -> IntArray:
        mask = len(self._keys) - 1
        slots = (keys & np.uint64(mask)).astype(np.int64)
        pending_positions = np.arange(len(keys))
        while len(pending_positions):
            probed_slots, wanted_keys = slots[pending_positions], keys[pending_positions]
            stored_keys = self._keys[probed_slots]
            free_positions = np.flatnonzero(stored_keys == NO_ACCOUNT)
            # If several new keys share a slot, the last one gets it and the others try the next.
            self._keys[probed_slots[free_positions]] = wanted_keys[free_positions]
            stored_keys[free_positions] = self._keys[probed_slots[free_positions]]
            pending_positions = pending_positions[stored_keys != wanted_keys]
            slots[pending_positions] = (slots[pending_positions] + 1) & mask
        return slots

    def _allocate_table(self, slot_count: int) -> None:
        # Every key starts as NO_ACCOUNT (0), which marks a free slot.
        table = np.zeros((slot_count, 2), np.uint64)
        self._keys: Words = table[:, 0]
        self._indexes: IntArray = table.view(np.int64)[:, 1]
        self._indexes[:] = NO_INDEX

    def _grow(self) -> None:
        is_occupied = self._keys != NO_ACCOUNT
        keys, indexes = self._keys[is_occupied], self._indexes[is_occupied]
        self._allocate_table(4 * len(self._keys))
        self._indexes[self._find_slots(keys)] = indexes


def too_many_accounts_error(transfers_that_fit: int) -> RowError:
    return RowError(
        f"the trace has more than the {ACCOUNTS_MAX:,} accounts that a bank can have; "
        f"replay the first {transfers_that_fit:,} transfers, "
        f"with --transactions {transfers_that_fit}",
        is_fatal=True,  # skipping the row would not help
    )
