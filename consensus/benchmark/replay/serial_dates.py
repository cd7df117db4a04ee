"""Recognises the dates of spreadsheets when they come as numbers: 45292.5 is noon on 1 January 2024."""

import re
from collections.abc import Sequence
from typing import Final, Literal

DAYS: Final = range(32_874, 54_789)
"""The day numbers that are accepted as dates: those of the years 1990 to 2049."""
DAY_S: Final = 86_400
DECIMALS_MIN: Final = 5
"""A day number needs this many decimal places to give the time of day to the second."""
_SERIAL: Final = re.compile(r"(\d{5})(?:[.,](\d{1,20}))?")
_FRACTION: Final = re.compile(r"0(?:[.,]\d{1,20})?")


def is_serial_date(cell: str) -> bool:
    match = _SERIAL.fullmatch(cell.strip())
    return match is not None and int(match[1]) in DAYS


def seconds_of_fraction(cell: str) -> int | None:
    """The time of day that a spreadsheet stores as a fraction of a day, such as 0.5."""
    text = cell.strip()
    return round(float(text.replace(",", ".")) * DAY_S) if _FRACTION.fullmatch(text) else None


def likelihood(column: str, cells: Sequence[str]) -> Literal["sure", "possible"] | None:
    """How likely it is that a column's first ``cells`` are a spreadsheet's dates; None if they are not.

    The same numbers could be seconds since midnight. So the answer is "sure" only if they have many decimals,
    and each fraction of a day is a whole number of seconds.
    """
    numbers = [text for text in map(str.strip, cells) if text[:1].isdecimal()]
    if "sec" in column or not numbers or not all(map(is_serial_date, numbers)):
        return None
    fractions = [number[len("45292.") :].rstrip("0") for number in numbers]
    decimals = max(map(len, fractions))
    rounding_s = max(0.5 * DAY_S / 10**decimals, 0.001)
    times_s = (float(f"0.{fraction}") * DAY_S for fraction in fractions)
    are_whole_seconds = all(abs(time_s - round(time_s)) <= rounding_s for time_s in times_s)
    return "sure" if decimals >= DECIMALS_MIN and are_whole_seconds else "possible"
