"""Parses numbers in the notations of spreadsheets and banks: 1,234.50, 1.234,50, $12, (3), 1.2E+01."""

import re
import unicodedata
from collections.abc import Iterable
from decimal import Decimal
from typing import Final

from consensus.files.rows import RowError, quote_cell
from consensus.files.text import plain_forms

POINT: Final = "point"
COMMA: Final = "comma"
MARKS: Final = {POINT: ".", COMMA: ","}
POWER_MAX: Final = 60
DIGITS_MAX: Final = 17
"""The number of significant digits that are kept. The bank's largest amount has 16 digits."""
CHARS_MAX: Final = 80
"""Length limit for a number; the regular expression would be slow on longer strings."""
_NUMBER: Final = re.compile(r"([+-]?)([\d.,]*\d[\d.,]*)(?:[eE]([+-]?\d{1,4}))?")
_PLAIN_NUMBER: Final = re.compile(r"([+-]?\d{1,18})(?:[.,]0{1,2})?")
# Groups: the sign and first digit, the digits after the decimal mark, and the exponent.
_SCIENTIFIC_NUMBER: Final = re.compile(r"([+-]?\d)(?:[.,](\d{1,17}))?E\+?(\d{1,2})", re.IGNORECASE)
_HEXADECIMAL: Final = re.compile(r"0x[0-9a-fA-F]{1,64}")
"""Matches a hexadecimal number such as ``0x1f``, the form in which Ethereum nodes write amounts."""
_CURRENCY_CODE: Final = re.compile(r"^[A-Z]{3}(?=[\s\d.+-])|(?<=[\s\d.])[A-Z]{3}$")
_GROUPED_BY_THOUSANDS: Final = {
    ".": re.compile(r"(-?\d{1,3}(?:,\d{3})+)(?:\.(\d+))?"),
    ",": re.compile(r"(-?\d{1,3}(?:\.\d{3})+)(?:,(\d+))?"),
}
_SPACE_OR_APOSTROPHE: Final = re.compile(r"(?<=\d)[ '’](?=\d{3}(?!\d))")
_FLOAT_NOISE: Final = re.compile(r"(\d*?)(?:0{6,}|9{6,})\d{1,2}")
"""Matches a fraction that ends in a floating-point rounding error, as in 12.300000000000001."""
NOISE_DIGITS: Final = (15, 18)
"""The fewest and the most significant digits of a number that may end in a floating-point error.

An example is 12.300000000000001, which is read as 12.3.
"""


class Numbers:
    """Parses the numbers of one file. Its decimal ``mark`` is empty until a number reveals it."""

    def __init__(self, mark: str = "") -> None:
        self.mark = mark

    def detect_decimal_mark(self, cells: Iterable[str]) -> None:
        for cell in cells:
            if self.mark:
                return
            try:
                self.value(cell)  # sets self.mark if the cell reveals it
            except RowError:
                continue

    def parse_digits_and_power(self, cell: str) -> tuple[int, int]:
        """Parse a number as digits and a power of ten: 12.50 is (1250, -2)."""
        text = cell.strip()
        # A fast path for numbers like 1,234.50, a common form of large amounts. The general parser below
        # takes several times as long.
        grouped_match = _GROUPED_BY_THOUSANDS[self.mark].fullmatch(text) if self.mark else None
        if grouped_match and len(text) < DIGITS_MAX:
            integer_part = grouped_match[1].replace(",", "").replace(".", "")
            fraction = grouped_match[2] or ""
            return int(integer_part + fraction), -len(fraction)
        number = self.value(text)
        if number is None:
            raise RowError(f"{quote_cell(cell)} is not a number")
        sign, digits, power = number.as_tuple()
        assert isinstance(power, int)
        excess_digits = max(0, len(digits) - DIGITS_MAX)
        kept_digits = int("".join(map(str, digits))) // 10**excess_digits
        return (-kept_digits if sign else kept_digits), power + excess_digits

    def value(self, cell: str) -> Decimal | None:
        """Parse a number; None if the cell is not a number."""
        if _HEXADECIMAL.fullmatch(cell.strip()):
            return Decimal(int(cell, 16))
        match = _NUMBER.fullmatch(_normalise_notation(cell)) if len(cell) < CHARS_MAX else None
        if match is None:
            return None
        sign, digits, power = match.groups()
        mark = self._decimal_mark(digits, cell, is_scientific=power is not None)
        if mark and mark in digits:
            integer_part, _, fraction = digits.rpartition(mark)
        else:
            integer_part, fraction = digits, ""
        # Any mark left in the integer part is a thousands separator. The groups must have three digits.
        separator = "," if "," in integer_part else "."
        groups_of_three = rf"\d{{1,3}}(?:\{separator}\d{{3}})+"
        if separator in integer_part and not re.fullmatch(groups_of_three, integer_part):
            return None
        if abs(int(power or 0)) > POWER_MAX or (fraction and not fraction.isdecimal()):
            return None
        integer_part = integer_part.replace(separator, "") or "0"
        number = Decimal(f"{sign}{integer_part}.{fraction}E{power or 0}")
        noise_match = _FLOAT_NOISE.fullmatch(fraction)
        digits_min, digits_max = NOISE_DIGITS
        significant_digits = (integer_part + fraction).lstrip("0")
        if noise_match and digits_min <= len(significant_digits) <= digits_max and not power:
            return round(number, len(noise_match[1]))  # keeps only the decimals before the rounding error
        return number

    def _decimal_mark(self, digits: str, cell: str, *, is_scientific: bool) -> str:
        """The decimal mark of one number; empty if it has none.

        The first unambiguous mark also becomes the mark of the file, ``self.mark``.
        """
        marks = [char for char in digits if not char.isdecimal()]
        if not marks:
            return ""
        if len(marks) > 1 and len(set(marks)) == 1:
            return ""  # 1.234.567: a mark that occurs twice is a thousands separator
        last_mark = marks[-1]
        before, _, after = digits.rpartition(last_mark)
        # The mark in 1.234 may be a thousands separator. In 0.234, 1.23 and 1234.567 it cannot be one.
        may_be_thousands = len(marks) == 1 and len(after) == 3 and 1 <= len(before) <= 3 and before[0] != "0"
        if is_scientific or not may_be_thousands:
            self.mark = self.mark or last_mark
            return last_mark
        if not self.mark:
            raise RowError(
                f"{quote_cell(cell)} may be {before}{after} or {before} and a fraction; "
                f"say which with --decimal {COMMA} or --decimal {POINT}",
                is_fatal=True,
            )
        return last_mark if last_mark == self.mark else ""


def whole_number(text: str) -> int | None:
    """Parse a whole number of at most 18 digits, such as ``12``, ``12.0``, ``12,00`` or ``1.2E+01``.

    Returns None if the text is not a whole number, or if it is ambiguous. ``1.000`` is ambiguous because it
    means a thousand in some countries. ``3E+03`` is ambiguous because a spreadsheet also rounds 3001 to that.
    """
    if plain_match := _PLAIN_NUMBER.fullmatch(text):
        return int(plain_match[1])
    scientific_match = _SCIENTIFIC_NUMBER.fullmatch(text)
    if scientific_match is None:
        return None
    fraction, exponent = scientific_match[2] or "", int(scientific_match[3])
    may_be_rounded = len(fraction) < exponent
    has_decimals = bool(fraction[exponent:].strip("0"))
    if may_be_rounded or has_decimals:
        return None
    return int(scientific_match[1] + fraction[:exponent])


def currency_of(cell: str) -> str:
    """The currency code or symbol beside the number in ``cell``, such as "EUR" or "$"; else ""."""
    code = _CURRENCY_CODE.search(cell.strip())
    return code[0] if code else "".join(char for char in cell if unicodedata.category(char) == "Sc")


def _normalise_notation(cell: str) -> str:
    """Strip the currency and the spaces between digit groups. Rewrite both (3) and 3- as -3."""
    text = plain_forms(cell).replace("−", "-").strip()
    text = "".join(char for char in text if unicodedata.category(char) != "Sc")  # currency symbols
    text = _SPACE_OR_APOSTROPHE.sub("", _CURRENCY_CODE.sub("", text.strip()).strip())
    if text.startswith("(") and text.endswith(")"):
        return f"-{text[1:-1].strip()}"
    if text.endswith("-"):
        return f"-{text[:-1].strip()}"
    return text
