"""Separates a time from its zone, and finds the zone's offset from UTC."""

import re
from datetime import UTC, datetime
from functools import cache
from typing import Final
from zoneinfo import ZoneInfo, available_timezones

from consensus.benchmark.generator import LoadError
from consensus.files.rows import RowError, quote_cell

_HOURS: Final = {
    "": 0, "Z": 0, "UT": 0, "UTC": 0, "GMT": 0,
    "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3,
    "AST": -4, "ADT": -3, "EST": -5, "EDT": -4, "CST": -6, "CDT": -5,
    "MST": -7, "MDT": -6, "PST": -8, "PDT": -7,
}  # fmt: skip
_ZONE: Final = re.compile(
    r"""(?: \d:\d\d(?::\d\d(?:[.,]\d+)?)?+ | \d{4}\s\d\d?\.\d\d(?:\.\d\d)?+ )  # the time of day
        (?:\s*[ap]\.?m\b\.?)?+ (?:\s\d{4})?+                                   # the year is on either side
        (?!,\d)                                                                # a fraction of a second
        (?P<zone>\s*+[^\d:.].{0,80}?) (?:\s\d{4})?$""",
    re.VERBOSE | re.IGNORECASE,
)
_OFFSET: Final = re.compile(r"(?:UTC|GMT)?\s*([+-])([01]?\d|2[0-3])(?::?([0-5]\d)(?::00)?)?(?:[\s(\[]\D*)?")
"""Matches an offset from UTC. A zone's name may follow the offset, as in ``+0200 (CEST)``."""
_FIXED_ZONE: Final = re.compile(r"[A-Z]{3,5}")
"""Matches a zone's abbreviation such as CET, which has one offset all year, unlike ET or Europe/Berlin."""


def split_zone(cell: str) -> tuple[str, str]:
    """The cell without its zone, and the zone, which may be empty."""
    text = cell.strip()
    match = _ZONE.search(text)
    if match is None:
        return text, ""
    return text[: match.start("zone")] + text[match.end("zone") :], match["zone"].strip(" ,()[]").upper()


class Zones:
    """Finds the UTC offsets of the time zones that occur in one file.

    ``given`` has the user's own offsets from ``--time-zones``, such as ``IST=+05:30,BST=+1``. A replay uses
    only differences between times, so if a file has a single zone, its offset need not be known.
    """

    def __init__(self, given: str = "") -> None:
        self._offsets_s: dict[str, int | None] = {name: hours * 3_600 for name, hours in _HOURS.items()}
        self._first: str | None = None
        self._unknown = ""
        for part in filter(str.strip, given.split(",")):
            name, _, offset = map(str.strip, part.upper().partition("="))
            offset_s = _parse_offset(offset)
            if not name or offset_s is None:
                raise LoadError(f"time-zones: {part!r:.80} is not a name with an offset, such as IST=+05:30")
            self._offsets_s[name] = offset_s

    @property
    def ignored(self) -> str:
        """The name of the time zone whose daylight saving time had to be ignored; "" if there is none.

        That happens if the file has only one zone, which is unknown and is no fixed abbreviation such as CET.
        """
        return "" if _FIXED_ZONE.fullmatch(self._unknown) else self._unknown

    def offset_s(self, zone: str, local_s: float | None = None) -> int:
        """The offset of ``zone`` from UTC, in seconds; 0 if it is the file's only zone and is unknown.

        ``local_s`` is what the zone's clocks show, in seconds since 1970, if the date is known.
        """
        offset_s = self._known_offset_s(zone, local_s)
        if self._first is None:
            self._first = zone
        if offset_s is None:
            self._unknown = self._unknown or zone
        if self._unknown and zone != self._first:
            raise RowError(
                f"comparing its times needs the offset of the zone {quote_cell(self._unknown)}; "
                "give it with --time-zones NAME=+HH:MM",
                is_fatal=True,
            )
        return offset_s or 0

    def _known_offset_s(self, zone: str, local_s: float | None) -> int | None:
        if zone not in self._offsets_s:
            self._offsets_s[zone] = _parse_offset(zone)
        if self._offsets_s[zone] is not None or local_s is None or zone not in _regions():
            return self._offsets_s[zone]
        # Of an hour that the clocks show twice, this takes the first.
        local = datetime.fromtimestamp(local_s, UTC).replace(tzinfo=ZoneInfo(_regions()[zone]))
        return round(local_s - local.timestamp())


@cache
def _regions() -> dict[str, str]:
    """The names like Europe/Berlin that this machine knows, by their form in capitals."""
    return {name.upper(): name for name in available_timezones() if "/" in name}


def _parse_offset(text: str) -> int | None:
    match = _OFFSET.fullmatch(text)
    if match is None:
        return None
    sign, hours, minutes = match.groups()
    return (-60 if sign == "-" else 60) * (60 * int(hours) + int(minutes or 0))
