"""Parses the account names in a file of transfers, even after a spreadsheet has reformatted them.

Each name is reduced to a 64-bit hash, its *key*. Different spellings of one name, such as 7 and 7.0, get the
same key.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final, NamedTuple

import numpy as np

from consensus.benchmark.replay.cells import Block, Cells, IntArray, Words, packed
from consensus.benchmark.replay.rows import DIVIDER, RowError, shown

MISSING: Final = frozenset(("", "-", "–", "na", "n/a", "nan", "null", "none", "nil", "inf"))
"""Cell values, in lower case, that mean "no account"."""
_SPREADSHEET_ERROR: Final = re.compile(r"#[A-Z/0]+[!?]?")
"""The errors that spreadsheets show for a value that they cannot compute."""
_ZERO_FRACTION: Final = re.compile(r"(\d+)\.0+")
_SCIENTIFIC: Final = re.compile(r"(\d)(?:[.,](\d+))?[eE]\+(\d\d)")
TRUNCATED_FROM_POWER: Final = 11
"""Spreadsheets drop the last digits of numbers that are at least 10 to this power."""
NO_ACCOUNT: Final = np.uint64(0)
"""The key of a cell without the name of an account."""
_LOWER_CASE_BITS: Final = np.uint64(0x2020202020202020)
"""OR-ing these bits converts letters to lower case; digits and punctuation already have them set."""
_MISSING_PACKED: Final = (
    np.array([packed(word) for word in MISSING if word.isascii()], np.uint64) | _LOWER_CASE_BITS
)
_MISSING_CHARS_MAX: Final = max(map(len, MISSING))


class ParsedNames(NamedTuple):
    """The accounts in some cells.

    Attributes:
        keys: the key of each cell's account; ``NO_ACCOUNT`` if it has none.
        numbers: the names as numbers; -1 for a name that is not a number.
    """

    keys: Words
    numbers: IntArray


class Names:
    """Parses the names of one file."""

    def __init__(self) -> None:
        self._all_numeric = True
        self._spellings: dict[str, tuple[int, int]] = {}
        """Caches an account's key and number for each unusual spelling of its name."""

    def read(self, block: Block, cells: Cells) -> ParsedNames:
        """Parse the names in ``cells``.

        Raises:
            RowError: a spreadsheet has shortened a name.
        """
        keys = block.keys(cells)
        # A real name must not hash to the reserved key.
        keys[keys == NO_ACCOUNT] = 1
        short = np.flatnonzero(cells.lengths <= _MISSING_CHARS_MAX)
        lower_case = block.heads(cells.of(short)) | _LOWER_CASE_BITS
        keys[short[np.isin(lower_case, _MISSING_PACKED)]] = NO_ACCOUNT
        numbers = self._numbers(block, cells)
        unusual = np.flatnonzero(block.may_need_normalising(cells) & (keys != NO_ACCOUNT))
        if len(unusual):
            parsed, inverse = block.distinct(cells.of(unusual), self._key_and_number)
            keys[unusual] = np.array([key for key, _ in parsed], np.uint64)[inverse]
            numbers[unusual] = np.array([number for _, number in parsed])[inverse]
        # If any name is not a number, all accounts will be renumbered, so stop parsing names as numbers.
        self._all_numeric = self._all_numeric and bool(((numbers >= 0) | (keys == NO_ACCOUNT)).all())
        return ParsedNames(keys, numbers)

    def _numbers(self, block: Block, cells: Cells) -> IntArray:
        if not self._all_numeric:
            return np.full(len(cells.starts), -1)
        numbers, is_integer = block.whole(cells)
        # 007 and 7 are different accounts.
        has_leading_zero = (block.heads(cells) & np.uint64(0xFF) == ord("0")) & (cells.lengths > 1)
        return np.where(is_integer & ~has_leading_zero, numbers, -1)

    def _key_and_number(self, text: str) -> tuple[int, int]:
        parsed = self._spellings.get(text)
        if parsed is None:
            name = canonical(text)
            is_number = name.isdecimal() and name[0] != "0" and len(name) < 18
            key = _key(name) if name else int(NO_ACCOUNT)
            parsed = (key, int(name) if is_number else -1)
            self._spellings[text] = parsed
        return parsed


def _key(name: str) -> int:
    block = Block(f"{name}\n", DIVIDER)
    return int(block.keys(block.column(0))[0]) or 1


def canonical(cell: str) -> str:
    """Undo the changes that spreadsheets make to an account's name; empty if there is no name.

    Raises:
        RowError: a spreadsheet has removed its last digits.
    """
    name = cell.strip()
    if not name.isascii():
        name = unicodedata.normalize("NFKC", name)
    if name.casefold() in MISSING or (name[0] == "#" and _SPREADSHEET_ERROR.fullmatch(name)):
        return ""
    if name.isalnum():
        return name
    if whole := _ZERO_FRACTION.fullmatch(name):
        return whole[1]
    if scientific := _SCIENTIFIC.fullmatch(name):
        first, rest, power = scientific[1], scientific[2] or "", int(scientific[3])
        if power >= TRUNCATED_FROM_POWER and len(rest) < power:
            raise RowError(
                f"a spreadsheet has cut the last digits off the account {shown(cell)}; "
                "save the file again with this column as text",
                is_fatal=True,
            )
        if len(rest.rstrip("0")) <= power:
            return (first + rest).ljust(power + 1, "0")[: power + 1]
    return name
