"""Converts the time column of a file of transfers to seconds.

The column may hold dates, times of day, UNIX times, or counts of a unit, such as a simulator's steps.

``dateutil.parser`` (4.0) takes two to eight times as long. It also reads 2024-01-02 as 1 February if days
come first, takes GMT+2 for two hours behind, and makes a date of "May".
"""

import math
import re
from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from email.utils import parsedate_tz
from typing import Final

from consensus.benchmark.replay.serial_dates import seconds_of_fraction
from consensus.benchmark.replay.zones import Zones, split_zone
from consensus.files.numbers import CHARS_MAX, Numbers
from consensus.files.rows import RowError, quote_cell

SECONDS_PER_UNIT: Final = {
    "nanoseconds": 1e-9,
    "microseconds": 1e-6,
    "milliseconds": 1e-3,
    "seconds": 1.0,
    "minutes": 60.0,
    "hours": 3_600.0,
    "days": 86_400.0,
    "blocks": 12.0,
}
DATES: Final = "dates"
"""The format for dates when it is not known whether the day or the month comes first."""
DAY_FIRST: Final = "day-first"
MONTH_FIRST: Final = "month-first"
TIME_OF_DAY: Final = "time-of-day"
"""The format for times such as 15:12 without a date, which are all taken to be of one day."""
FORMATS: Final = (*SECONDS_PER_UNIT, DATES, DAY_FIRST, MONTH_FIRST, TIME_OF_DAY)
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
_DATE: Final = re.compile(
    r"(\d{1,4})([-/.])(\d{1,2})\2(\d{1,4})"
    r"(?:[T ,]+(\d{1,2}):(\d\d)(?::(\d\d(?:[.,]\d+)?))?)?\s*([AaPp][Mm])?\s*(?:UTC|GMT|Z)?"
)
"""Matches a numeric date with an optional time of day, such as 31/01/2017 1:45 PM."""
_TIME_OF_DAY: Final = re.compile(r"([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d(?:[.,]\d+)?))?\s*([AaPp][Mm])?")
_TWELVE_HOURS: Final = re.compile(r"(\d{1,2})([:.]\d\d(?:[:.]\d\d)?)\s*([AaPp])\.?[Mm]\b\.?")
_MONTH: Final = re.compile(r"(?i)(?<![a-z])(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*")
_FRACTION_OF_SECOND: Final = re.compile(r"(?<=:\d\d:\d\d)[.,](\d+)")
_SPACE_BEFORE_OFFSET: Final = re.compile(r"(?<=\d)\s+(?=[+-]\d\d:?\d\d$)")


class Times:
    def __init__(self, form: str, numbers: Numbers, zones: str = "") -> None:
        assert form in FORMATS
        self.form = form
        self.unit_s = SECONDS_PER_UNIT.get(form, 0.0)  # 0 if the column holds dates
        self.numbers = numbers
        self._zones, self._zones_of_clock = Zones(zones), Zones(zones)

    @property
    def ignored_zone(self) -> str:
        return self._zones.ignored or self._zones_of_clock.ignored

    @property
    def problem_description(self) -> str:
        if self.form == TIME_OF_DAY:
            return "not a time of day like 13:45"
        return f"not a number of {self.form}" if self.unit_s else "not a date like 2017-01-31 13:45"

    def read(self, cell: str) -> float:
        """Parse a time as seconds from a fixed moment; NaN if the cell has no time."""
        if self.form == TIME_OF_DAY:
            return self.read_time_of_day(cell)
        if not self.unit_s:
            text, zone = split_zone(cell)
            local_s = _parse_date(text, self.form)
            return local_s if math.isnan(local_s) else local_s - self._zones.offset_s(zone, local_s)
        number = self.numbers.value(cell)
        return math.nan if number is None else float(number) * self.unit_s

    def read_time_of_day(self, cell: str) -> float:
        text, zone = split_zone(cell)
        local_s = parse_time_of_day(text)
        return local_s if math.isnan(local_s) else local_s - self._zones_of_clock.offset_s(zone)


def detect_format(column: str, all_columns: Collection[str], cells: Iterable[str], numbers: Numbers) -> str:
    """Detect how a column writes its times, from its first ``cells``.

    ``column`` is its title, and ``all_columns`` are all titles, each as ``table.normalise`` returns it.
    """
    cells = [cell for cell in cells if cell.strip()]
    for cell in cells:
        if is_date(cell):
            return _detect_date_order(cells)
        try:
            number = numbers.value(cell)
        except RowError:
            continue
        if number is not None:
            return _detect_unit(column, all_columns, float(number))
    return TIME_OF_DAY if any(map(is_time_of_day, cells)) else "seconds"


def is_date(cell: str) -> bool:
    if re.match(r"\s*\d{1,4}([-/.])\d{1,2}\1\d{1,4}(?!\d)", cell):
        return True
    return not math.isnan(_parse_date_with_month_name(split_zone(cell)[0]))


def is_date_only(cell: str) -> bool:
    return is_date(cell) and ":" not in cell


def is_time_of_day(cell: str) -> bool:
    return _TIME_OF_DAY.fullmatch(split_zone(cell)[0]) is not None


def parse_time_of_day(cell: str) -> float:
    """Parse a cell like 13:45, 1:45:07 PM or 0.5 as seconds since midnight; NaN for any other text."""
    match = _TIME_OF_DAY.fullmatch(cell.strip())
    if match is None:
        seconds = seconds_of_fraction(cell)
        return math.nan if seconds is None else float(seconds)
    hour, minute, second, am_pm = match.groups()
    return (
        _to_24_hour(int(hour), am_pm) * 3_600.0 + int(minute) * 60 + float((second or "0").replace(",", "."))
    )


def _to_24_hour(hour: int, am_pm: str | None) -> int:
    if not am_pm:
        return hour
    return hour % 12 + (12 if am_pm[0] in "Pp" else 0)


def _detect_unit(column: str, all_columns: Collection[str], value: float) -> str:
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
    for name_part, unit in (
        ("hour", "hours"),
        ("minute", "minutes"),
        ("block", "blocks"),
        ("milli", "milliseconds"),
    ):
        if name_part in column:
            return unit
    return "seconds"


def _detect_date_order(cells: Iterable[str]) -> str:
    """Detect whether the day or the month comes first. A number above 12 can only be the day."""
    for cell in cells:
        match = _DATE.match(cell.strip())
        if match is None:
            continue
        first_number, separator, second_number = match.group(1, 2, 3)
        # A date that begins with the year says nothing about the order. Nor does a date with dots, which is
        # read day first by default.
        if len(first_number) < 3 and separator != ".":
            if int(first_number) > 12:
                return DAY_FIRST
            if int(second_number) > 12:
                return MONTH_FIRST
    return DATES


def _parse_date(cell: str, order: str) -> float:
    """Parse a date as seconds since 1970, or NaN.

    A date without a time zone is read as UTC, which avoids the ambiguous hour at the end of daylight saving
    time.
    """
    text = cell.strip()
    try:
        moment = datetime.fromisoformat(
            _SPACE_BEFORE_OFFSET.sub("", text.removesuffix(" UTC").removesuffix(" GMT"))
        )
    except ValueError:
        numeric_date = _parse_numeric_date(text, order)
        if numeric_date is None:
            return _parse_date_with_month_name(text)
        moment = numeric_date
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


def _parse_date_with_month_name(text: str) -> float:
    """Parse a date like 31 Jan 2024 13:45 or Jan 31, 2024 as seconds since 1970, or NaN."""
    if len(text) >= CHARS_MAX or not _MONTH.search(text):
        return math.nan
    fraction_s = 0.0
    if fraction := _FRACTION_OF_SECOND.search(text):  # parsedate_tz knows only whole seconds
        text, fraction_s = text[: fraction.start()] + text[fraction.end() :], float(f"0.{fraction[1]}")
    # parsedate_tz would take PM for an unknown time zone, and drop it.
    text = _TWELVE_HOURS.sub(lambda time: f"{_to_24_hour(int(time[1]), time[3])}{time[2]}", text)
    # Shorten the month to three letters, and replace the punctuation around it with spaces.
    cleaned_text = re.sub(r"[,-](?=\s*[A-Za-z])|(?<=[A-Za-z])[,.-]|(?<=\d),", " ", _MONTH.sub(r"\1", text))
    date_fields = parsedate_tz(cleaned_text if ":" in cleaned_text else f"{cleaned_text} 00:00:00")
    if date_fields is None:
        return math.nan
    try:
        return datetime(*date_fields[:6], tzinfo=UTC).timestamp() + fraction_s
    except ValueError, OverflowError:
        return math.nan


def _parse_numeric_date(text: str, order: str) -> datetime | None:
    match = _DATE.fullmatch(text)
    if match is None:
        try:
            return datetime.strptime(text, "%y%m%d").replace(tzinfo=UTC) if len(text) == 6 else None
        except ValueError:
            return None
    first_number, separator, second_number, third_number, hour, minute, second, am_pm = match.groups()
    if len(first_number) == 4:
        year, month, day = int(first_number), int(second_number), int(third_number)
    else:
        year, month, day = int(third_number), int(second_number), int(first_number)
        year += 2_000 if len(third_number) == 2 else 0
        if separator != "." and order == DATES and day != month:
            raise RowError(
                f"the date {quote_cell(text)} may begin with its day or its month; "
                f"say which with --time-format {DAY_FIRST} or --time-format {MONTH_FIRST}",
                is_fatal=True,
            )
        if order == MONTH_FIRST:
            month, day = day, month
    hour_of_day = _to_24_hour(int(hour or 0), am_pm)
    try:
        whole, fraction = divmod(float((second or "0").replace(",", ".")), 1)
        return datetime(year, month, day, hour_of_day, int(minute or 0), int(whole), int(fraction * 1e6), UTC)
    except ValueError:
        return None
