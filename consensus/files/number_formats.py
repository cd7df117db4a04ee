"""Judges the number formats of a workbook, such as ``#,##0.00`` or ``[h]:mm``, by what they show."""

import operator
import re
import unicodedata
from functools import lru_cache
from typing import Final

GENERAL: Final = "General"
_TOKEN: Final = re.compile(r'"[^"]*"|\[[^\]]*\]|[\\_*].|general|e[+-]|.', re.IGNORECASE | re.DOTALL)
_CONDITION: Final = re.compile(r"\[(<=|>=|<>|<|>|=)\s*(-?\d+(?:\.\d+)?)\]")
_COMPARISONS: Final = {
    "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
    "=": operator.eq, "<>": operator.ne,
}  # fmt: skip
_CHARS_MAX: Final = 255
"""The most characters in a number format. Excel accepts no longer one."""
_ALTERING: Final = re.compile(r"%|e[+-]|\[(h+|m+|s+)\]|[ymdhs]", re.IGNORECASE)
"""Matches the parts of a number format that show a number as something else.

These are percentages, powers of ten, durations and dates.
"""
_PLACEHOLDER: Final = re.compile(r"[0#?@]|general", re.IGNORECASE)
# In the outline of a format, _DIGIT stands for a placeholder, and _COMMA and _POINT for its own marks.
_DIGIT, _COMMA, _POINT = "\x01", "\x02", "\x03"
_MISLEADING: Final = re.compile(
    rf"""
    \d                                              # a digit of the format itself
    | {_DIGIT}{_POINT}?{_COMMA}+(?![{_DIGIT}{_COMMA}])  # a comma at the end divides by a thousand
    | {_DIGIT}[.,]{_DIGIT}{{1,2}}[^{_DIGIT}]*$      # a mark that makes a fraction of the last digits
    | ^[^\w{_DIGIT}]*[-−]                           # a minus sign
    | ^\W*\(.*\)\s*$                                # parentheses, which mean the same
    """,
    re.VERBOSE,
)


def section_for(code: str, value: object) -> str:
    """The part of the format ``code`` that applies to ``value``, which is text or else a positive number."""
    sections = _sections(code)
    if isinstance(value, str):
        return sections[-1] if len(sections) > 3 or "@" in sections[-1] else GENERAL
    for section in sections:
        condition = _CONDITION.search(section)
        if not condition or not isinstance(value, int | float):
            return section
        if _COMPARISONS[condition[1]](value, float(condition[2])):
            return section
    return GENERAL


@lru_cache(maxsize=256)
def shows_the_number(section: str) -> bool:
    """Whether this section of a spreadsheet's number format shows a whole number as it is.

    It does not if it hides or scales the digits, or changes the sign.
    """
    tokens = _TOKEN.findall(section)
    if len(section) > _CHARS_MAX or any(map(_ALTERING.fullmatch, tokens)):
        return False
    outline = "".join(map(_outline, tokens))
    return _DIGIT in outline and not _MISLEADING.search(outline)


@lru_cache(maxsize=256)
def unit_of(section: str) -> str:
    """The unit, such as "$" or "kg", that one ``section`` of a number format shows beside the digits."""
    shown = "".join(map(_outline, _TOKEN.findall(section)))
    return "".join(char for char in shown if char.isalpha() or unicodedata.category(char) == "Sc")


@lru_cache(maxsize=256)
def _sections(code: str) -> tuple[str, ...]:
    sections = [""]
    for token in _TOKEN.findall(code[: _CHARS_MAX + 1]):
        if token == ";":
            sections.append("")
        else:
            sections[-1] += token
    return tuple(sections)


def _outline(token: str) -> str:
    if _PLACEHOLDER.fullmatch(token):
        return _DIGIT
    if token.startswith("[$"):  # a currency and its locale, as in [$€-407]
        return token[2:-1].partition("-")[0]
    if token[0] in "[_":  # a colour, a condition, or a gap
        return ""
    return {",": _COMMA, ".": _POINT}.get(token, token.lstrip("\\*").strip('"'))
