"""Detects the character that separates the cells of a CSV or Markdown table."""

from __future__ import annotations

import re
from typing import Final

from consensus.spreadsheets import SEPARATORS, separator_of

BAR: Final = "|"
"""Separates the cells of Markdown tables."""
SAMPLE_CHARACTERS: Final = 20_000
"""How many leading characters of a file are searched for its separator."""

_HIDDEN: Final = re.compile(r'"[^"]*"|\([^()\n]*\)|\[[^\[\]\n]*\]')
"""Text in quotes and brackets, where separators do not count."""


def dialect_of(text: str) -> tuple[str, int]:
    """The separator, and the offset of the first row: after a line like ``sep=;``, otherwise 0.

    Unless the file states it, the separator is the one that splits the most lines into three or more cells.
    """
    sample = text[:SAMPLE_CHARACTERS]
    first = sample.partition("\n")[0]
    separator, is_stated = separator_of(first)
    if is_stated:
        return separator, len(first) + 1
    lines = _HIDDEN.sub("", sample).split("\n")

    def fit(separator: str) -> tuple[int, int]:
        counts = [line.count(separator) for line in lines]
        return sum(count >= 2 for count in counts), sum(counts)

    return max((*SEPARATORS, BAR), key=fit), 0
