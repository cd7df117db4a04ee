"""Converts the time column of a file of transfers to seconds: simulator steps, UNIX times or dates."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from email.utils import mktime_tz, parsedate_tz
from typing import Final

from consensus.benchmark.replay.numbers import CHARS_MAX, Numbers
from consensus.benchmark.replay.rows import RowError, shown

SECONDS: Final = {
    "nanoseconds": 1e-9,
    "microseconds": 1e-6,
    "milliseconds": 1e-3,
    "seconds": 1.0,
    "minutes": 60.0,
    "hours": 3_600.0,
    "days": 86_400.0,
    "blocks": 12.0,
}
"""The length of each unit in seconds; ``blocks`` are Ethereum blocks."""
DATES: Final = "dates"
DAY_FIRST: Final = "day-first"
MONTH_FIRST: Final = "month-first"
FORMATS: Final = (*SECONDS, DATES, DAY_FIRST, MONTH_FIRST)
UNIX_TIME_MINIMUMS: Final = (
    ("nanoseconds", 1e17),
    ("microseconds", 1e14),
    ("milliseconds", 1e11),
    ("seconds", 1e8),
)
"""Pairs of (unit, minimum): a number of at least this size is read as a UNIX timestamp in this unit."""
YYYYMMDD_RANGE: Final = (19_000_101, 21_001_231)
"""Numbers in this range, such as 20170131, are dates if the column name contains "date"."""
YYMMDD_RANGE: Final = (100_101, 991_231)
"""Like ``YYYYMMDD_RANGE``, but for dates without the century, such as 930131."""
_DATE: Final = re.compile(
    r"(\d{1,4})([-/.])(\d{1,2})\2(\d{1,4})"
    r"(?:[T ,]+(\d{1,2}):(\d\d)(?::(\d\d)(?:[.,]\d+)?)?)?\s*([AaPp][Mm])?\s*(?:UTC|GMT|Z)?"
)

_TIME_OF_DAY: Final = re.compile(r"([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d(?:\.\d+)?))?\s*([AaPp][Mm])?")
_MONTH: Final = re.compile(r"(?i)(?<![a-z])(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*")
_SPACE_BEFORE_OFFSET: Final = re.compile(r"(?<=\d)\s+(?=[+-]\d\d:?\d\d$)")


class Times:
    """Parses the times of one column.

    Args:
        form: one of ``FORMATS``.
        numbers: parses the file's numbers.
    """

    def __init__(self, form: str, numbers: Numbers) -> None:
        assert form in FORMATS
        self.form = form
        self.unit_s = SECONDS.get(form, 0.0)
        self.numbers = numbers

    @property
    def expected(self) -> str:
        """The text that completes the message "the time <cell> is …" if a cell cannot be parsed."""
        return f"not a number of {self.form}" if self.unit_s else "not a date like 2017-01-31 13:45"

    def read(self, cell: str) -> float:
        """Parse a time as seconds from a fixed moment; NaN if the cell has no time.

        Raises:
            RowError: the cell has an ambiguous date.
        """
        if not self.unit_s:
            return _date(cell, self.form)
        number = self.numbers.value(cell)
        return math.nan if number is None else float(number) * self.unit_s


def detect_format(column: str, others: Collection[str], cells: Iterable[str], numbers: Numbers) -> str:
    """Detect the format of a column of times.

    Args:
        column, others: the name of this column and of all columns, normalised by ``columns.normalise``.
        cells: its first cells.
        numbers: parses the file's numbers.
    """
    cells = [cell for cell in cells if cell.strip()]
    for cell in cells:
        if is_date(cell):
            return _date_order(cells)
        try:
            number = numbers.value(cell)
        except RowError:
            continue
        if number is not None:
            return _unit(column, others, float(number))
    return "seconds"


def is_date(cell: str) -> bool:
    """Whether the cell starts with a numeric date, or contains a date with a month name."""
    if re.match(r"\s*\d{1,4}([-/.])\d{1,2}\1\d{1,4}(?!\d)", cell):
        return True
    return (
        len(cell) < CHARS_MAX
        and _MONTH.search(cell) is not None
        and not math.isnan(_date_with_month_name(cell))
    )


def is_day(cell: str) -> bool:
    """Whether the cell has a date without a time of day."""
    return is_date(cell) and ":" not in cell


def is_clock(cell: str) -> bool:
    """Whether the cell has only a time of day."""
    return _TIME_OF_DAY.fullmatch(cell.strip()) is not None


def clock(cell: str) -> float:
    """Parse a cell like 13:45 or 1:45:07 PM as seconds since midnight; NaN for others."""
    match = _TIME_OF_DAY.fullmatch(cell.strip())
    if match is None:
        return math.nan
    hour, minute, second, am_pm = match.groups()
    return _hour_of_24(int(hour), am_pm) * 3_600.0 + int(minute) * 60 + float(second or 0)


def _hour_of_24(hour: int, am_pm: str | None) -> int:
    if not am_pm:
        return hour
    return hour % 12 + (12 if am_pm.lower() == "pm" else 0)


def _unit(column: str, all_columns: Collection[str], value: float) -> str:
    if "date" in column and (
        YYYYMMDD_RANGE[0] <= value <= YYYYMMDD_RANGE[1] or YYMMDD_RANGE[0] <= value <= YYMMDD_RANGE[1]
    ):
        return DATES
    for unit, minimum in UNIX_TIME_MINIMUMS:
        if value >= minimum:
            return unit
    # Payment simulators count time in steps. A step is an hour in PaySim, and a day in AMLSim and BankSim.
    # AMLSim files are recognised by their alert columns, and BankSim files by "zipMerchant".
    steps_are_days = any(name in all_columns for name in ("alertid", "issar", "zipmerchant"))
    if column == "step":
        return "days" if steps_are_days else "hours"
    if column in ("start", "day", "days") or "date" in column or (steps_are_days and column == "timestamp"):
        return "days"
    for part, unit in (
        ("hour", "hours"),
        ("minute", "minutes"),
        ("block", "blocks"),
        ("milli", "milliseconds"),
    ):
        if part in column:
            return unit
    return "seconds"


def _date_order(cells: Iterable[str]) -> str:
    """Detect whether the day or the month comes first, from the first value above 12."""
    for cell in cells:
        match = _DATE.match(cell.strip())
        if match is None:
            continue
        first, separator, second = match.group(1, 2, 3)
        # Skip dates that begin with the year, and dates with dots, which are read day first.
        if len(first) < 3 and separator != ".":
            if int(first) > 12:
                return DAY_FIRST
            if int(second) > 12:
                return MONTH_FIRST
    return DATES


def _date(cell: str, order: str) -> float:
    """Parse a date as seconds since 1970, or NaN.

    A date without a time zone is read as UTC, which avoids the ambiguous hour at the end of daylight saving
    time.
    """
    text = cell.strip()
    try:
        parsed = datetime.fromisoformat(
            _SPACE_BEFORE_OFFSET.sub("", text.removesuffix(" UTC").removesuffix(" GMT"))
        )
    except ValueError:
        numeric = _numeric_date(text, order)
        if numeric is None:
            return _date_with_month_name(text)
        parsed = numeric
    return (parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp()


def _date_with_month_name(text: str) -> float:
    """Seconds since 1970 of a date like 31 Jan 2024 13:45 +0100 or Jan 31, 2024; NaN for others."""
    if len(text) >= CHARS_MAX or not _MONTH.search(text):
        return math.nan
    # Shorten the month to three letters, and replace the punctuation around it with spaces.
    words = re.sub(r"[,-](?=\s*[A-Za-z])|(?<=[A-Za-z])[,.-]|(?<=\d),", " ", _MONTH.sub(r"\1", text))
    parts = parsedate_tz(words if ":" in words else f"{words} 00:00:00")
    try:
        # parts[9] is the offset from UTC, if the date has one.
        return math.nan if parts is None else float(mktime_tz((*parts[:9], parts[9] or 0)))
    except (ValueError, OverflowError):
        return math.nan


def _numeric_date(text: str, order: str) -> datetime | None:
    match = _DATE.fullmatch(text)
    if match is None:
        try:
            return datetime.strptime(text, "%y%m%d").replace(tzinfo=UTC) if len(text) == 6 else None
        except ValueError:
            return None
    first, separator, second, third, hour, minute, seconds, am_pm = match.groups()
    if len(first) == 4:
        year, month, day = int(first), int(second), int(third)
    else:
        year, month, day = int(third), int(second), int(first)
        year += 2_000 if len(third) == 2 else 0
        if separator != "." and order == DATES and day != month:
            raise RowError(
                f"the date {shown(text)} may begin with its day or its month; "
                f"say which with --time-format {DAY_FIRST} or --time-format {MONTH_FIRST}",
                is_fatal=True,
            )
        if order == MONTH_FIRST:
            month, day = day, month
    hours = _hour_of_24(int(hour or 0), am_pm)
    try:
        return datetime(year, month, day, hours, int(minute or 0), int(seconds or 0), tzinfo=UTC)
    except ValueError:
        return None
