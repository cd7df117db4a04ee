"""Takes long runs of empty rows and cells out of a sheet's XML, since parsing them would take seconds.

A spreadsheet stores every cell that has a format, so a coloured column may add a million empty cells. They
cannot simply be deleted, because a row or cell without a number (the attribute ``r``) gets its position by
counting on from the one before it. So each run is replaced by a placeholder.
"""

import re
from functools import partial
from typing import Final

STANDS_FOR: Final = "standsFor"
"""The name of the XML attribute that says how many empty rows or cells a placeholder element replaces."""
_EMPTY_CELL: Final = rb"<c(?: [^<>]*+)?(?:/>|(?<=/)>|></c>)"
_EMPTY_ROW: Final = rb"<row(?: [^<>]*+)?(?:/>|(?<=/)>|>(?:%s)*</row>)" % _EMPTY_CELL
_RUNS: Final = {
    b"<row": re.compile(rb"%s(?:\s*+%s){1,999}" % (_EMPTY_ROW, _EMPTY_ROW)),
    b"<c": re.compile(rb"%s(?:\s*+%s){7,999}" % (_EMPTY_CELL, _EMPTY_CELL)),
}
"""Patterns for a run of empty rows, and for a run of empty cells.

A match covers at most 1,000 of them, which limits its memory.
"""
_UP_TO_LAST_NUMBER: Final = {
    tag: re.compile(rb""".*%s[^<>]*?\s(r\s*=\s*["'][^"']*["'])""" % tag, re.DOTALL) for tag in _RUNS
}


def count_stored(xml: bytes) -> int:
    """The number of rows and cells in a sheet's XML, empty or not."""
    return sum(map(xml.count, (b"<row", b"<c ", b"<c/", b"<c>")))


def shortened(xml: bytes) -> bytes:
    if b"<![CDATA[" in xml:  # where text may look like elements
        return xml
    for tag, run in _RUNS.items():
        xml = run.sub(partial(_stand_in, tag), xml)
    return xml


def _stand_in(tag: bytes, run: re.Match[bytes]) -> bytes:
    """The XML that replaces a ``run`` of empty rows or cells.

    It has up to two elements. The first is the run's last row or cell that states its own position (the
    attribute ``r``). The second is a placeholder for all those after it.
    """
    numbered = _UP_TO_LAST_NUMBER[tag].match(run[0])
    following = run[0].count(tag, numbered.end() if numbered else 0)
    last = b"%s %s/>" % (tag, numbered[1]) if numbered else b""
    return last + (b'%s %s="%d"/>' % (tag, STANDS_FOR.encode(), following) if following else b"")
