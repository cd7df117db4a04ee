"""Detects the character that separates the cells of a CSV or Markdown table."""

from __future__ import annotations

import re
from typing import Final

from consensus.spreadsheets import SEPARATORS, separator_of

BAR: Final = "|"
"""Separates the cells of Markdown tables."""
SAMPLE_CHARACTERS: Final = 20_000
"""How many leading characters of a file are searched for its separator."""

_QUOTED_OR_BRACKETED: Final = re.compile(r'"[^"]*"|\([^()\n]*\)|\[[^\[\]\n]*\]')
"""Text in quotes and brackets, where separators do not count."""


def dialect_of(text: str) -> tuple[str, int]:
    """Return the separator, and the offset at which the first row begins.

    A file may state its separator in a first line like ``sep=;``. The rows then begin after that line.
    Otherwise the offset is 0, and the separator is the character that splits the most lines into three or
    more cells. On a tie, the more frequent character wins.
    """
    sample = text[:SAMPLE_CHARACTERS]
    first_line = sample.partition("\n")[0]
    separator, is_stated = separator_of(first_line)
    if is_stated:
        return separator, len(first_line) + 1
    lines = _QUOTED_OR_BRACKETED.sub("", sample).split("\n")

    def score(candidate: str) -> tuple[int, int]:
        counts_per_line = [line.count(candidate) for line in lines]
        lines_with_three_cells = sum(count >= 2 for count in counts_per_line)
        return lines_with_three_cells, sum(counts_per_line)

    return max((*SEPARATORS, BAR), key=score), 0
