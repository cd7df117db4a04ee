"""Reads accounts as people type them, on the map and in the shell: ``21, 30-40`` or ``21,30..40``."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

HINT: Final = "give numbers and ranges of accounts, such as 21, 30-40"
_NAMED_RANGES_MAX: Final = 12

_DASH: Final = re.compile(r" ?(?:\.\.|[-\u2010-\u2014\u2212]) ?")
_SEPARATOR: Final = re.compile(r" ?, ?| ")
_RANGE: Final = re.compile(r"([0-9]{1,18})(?:-([0-9]{1,18}))?")
_THOUSANDS: Final = re.compile(r"(?<![0-9])[1-9][0-9]{0,17}[, ]0[0-9]{2}(?![0-9])")
"""Matches a number that seems to have a thousands separator, such as 3,001, which is then refused.

4,500 and 003,001 do not match, since each may well mean two accounts.
"""


def parse(text: str) -> list[tuple[int, int]]:
    """Parse a list of accounts such as ``21, 30-40`` into sorted, disjoint ranges (first, last).

    A comma always separates two items, and is never read as a thousands separator.

    Raises:
        ValueError: the text is no such list, or seems to have a thousands separator.
    """
    text = _DASH.sub("-", " ".join(text.split())).strip(", ")
    if number := _THOUSANDS.search(text):
        raise ValueError(f"{number[0]!r} may be one account or two; write numbers without separators")
    ranges = []
    for word in _SEPARATOR.split(text):
        if not (match := _RANGE.fullmatch(word)):
            raise ValueError(f"{HINT}, not {word[:40]!r}" if word else HINT)
        first, last = int(match[1]), int(match[2] or match[1])
        if first > last:
            advice = "; a comma separates accounts, not thousands" if re.search(",[0-9]{3}", text) else ""
            raise ValueError(f"the range {word} ends before it begins{advice}")
        ranges.append((first, last))
    return merged(ranges)


def merged(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping and adjacent ranges, and sort them.

    Otherwise a request that repeats a large range many times would expand to a huge list of accounts.
    """
    result: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if result and first <= result[-1][1] + 1:
            result[-1] = (result[-1][0], max(last, result[-1][1]))
        else:
            result.append((first, last))
    return result


def describe(ranges: Sequence[tuple[int, int]]) -> str:
    """Summarise parsed ``ranges`` for the user, as in ``12 accounts: 21, 30–40``."""
    count = sum(last - first + 1 for first, last in ranges)
    named = [str(first) if first == last else f"{first}–{last}" for first, last in ranges[:_NAMED_RANGES_MAX]]
    rest = ", …" if len(ranges) > _NAMED_RANGES_MAX else ""
    return f"{count:,} account{'s' * (count != 1)}: {', '.join(named)}{rest}"
