"""Separates a time from its zone, and finds the zone's offset from UTC."""

from __future__ import annotations

import re
from typing import Final

from consensus.benchmark.generator import LoadError
from consensus.text_files.rows import RowError, quote_cell

_HOURS: Final = {
    "": 0, "Z": 0, "UT": 0, "UTC": 0, "GMT": 0,
    "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3,
    "AST": -4, "ADT": -3, "EST": -5, "EDT": -4, "CST": -6, "CDT": -5,
    "MST": -7, "MDT": -6, "PST": -8, "PDT": -7,
}  # fmt: skip
_ZONE: Final = re.compile(
    r"""(?: \d:\d\d(?::\d\d(?:[.,]\d+)?)?+ | \d{4}\s\d\d?\.\d\d(?:\.\d\d)?+ )  # the time of day
        (?:\s*[ap]\.?m\b\.?)?+ (?:\s\d{4})?+                                   # the year is on either side
        (?P<zone>\s*+[^\d:.].{0,80}?) (?:\s\d{4})?$""",
    re.VERBOSE | re.IGNORECASE,
)
_OFFSET: Final = re.compile(r"(?:UTC|GMT)?\s*([+-])([01]?\d|2[0-3])(?::?([0-5]\d)(?::00)?)?(?:[\s(\[]\D*)?")
"""A name may follow it, as in ``+0200 (CEST)``."""
_FIXED_ZONE: Final = re.compile(r"[A-Z]{3,5}")
"""Such a name has one offset all year, unlike ET or Europe/Berlin."""


def split_zone(cell: str) -> tuple[str, str]:
    """The cell without its zone, and the zone, which may be empty."""
    text = cell.strip()
    match = _ZONE.search(text)
    if match is None:
        return text, ""
    return text[: match.start("zone")] + text[match.end("zone") :], match["zone"].strip(" ,()[]").upper()


class Zones:
    """The zones of one file. ``given`` is ``--time-zones``, such as ``IST=+05:30,BST=+1``."""

    def __init__(self, given: str = "") -> None:
        self._offsets_s = {name: hours * 3_600 for name, hours in _HOURS.items()}
        self._first: str | None = None
        for part in filter(str.strip, given.split(",")):
            name, _, offset = map(str.strip, part.upper().partition("="))
            offset_s = _parse_offset(offset)
            if not name or offset_s is None:
                raise LoadError(f"time-zones: {part!r:.80} is not a name with an offset, such as IST=+05:30")
            self._offsets_s[name] = offset_s

    def offset_s(self, zone: str) -> int:
        """A replay uses only the differences of times, so a file's only zone need not be known."""
        if self._first is None:
            self._first = zone
        if zone == self._first and _FIXED_ZONE.fullmatch(zone):
            return self._offsets_s.get(zone, 0)
        self._learn(self._first)
        self._learn(zone)
        return self._offsets_s[zone]

    def _learn(self, zone: str) -> None:
        if zone in self._offsets_s:
            return
        offset_s = _parse_offset(zone)
        if offset_s is None:
            raise RowError(
                f"comparing its times needs the offset of the zone {quote_cell(zone)}; "
                "give it with --time-zones NAME=+HH:MM",
                is_fatal=True,
            )
        self._offsets_s[zone] = offset_s


def _parse_offset(text: str) -> int | None:
    match = _OFFSET.fullmatch(text)
    if match is None:
        return None
    sign, hours, minutes = match.groups()
    return (-60 if sign == "-" else 60) * (60 * int(hours) + int(minutes or 0))
