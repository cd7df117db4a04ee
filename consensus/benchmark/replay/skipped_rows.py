"""Counts the rows that are skipped in a file of transfers, by reason."""

from __future__ import annotations

from collections import Counter
from typing import Final

import numpy as np

from consensus.benchmark.replay.cells import IntArray

VALID: Final = 0
"""Reason code for a valid transfer, which is not skipped."""
BLANK_OR_COMMENT: Final = 1
"""Reason code for a blank row or a comment; these are not counted."""
NO_AMOUNT: Final = 2
NEGATIVE: Final = 3
ZERO: Final = 4
NO_TIME: Final = 5
NO_PAYER: Final = 6
NO_PAYEE: Final = 7
SELF_TRANSFER: Final = 8
REASONS: Final = {
    NO_AMOUNT: "no amount",
    NEGATIVE: "a negative amount",
    ZERO: "an amount of zero",
    NO_TIME: "no time",
    NO_PAYER: "no payer",
    NO_PAYEE: "no payee",
    SELF_TRANSFER: "the same payer and payee",
}
"""The description of each reason code that is counted."""


class SkippedRows:
    """Counts skipped rows by reason.

    Attributes:
        first: a message with the line number of the first skipped row, and the reason. The caller sets it.
    """

    def __init__(self) -> None:
        self.first = ""
        self._counts: Counter[int] = Counter()

    def add(self, reasons: IntArray) -> None:
        """Count skipped rows. ``reasons`` has one reason code per row."""
        for reason, count in enumerate(np.bincount(reasons).tolist()):
            if reason in REASONS and count:
                self._counts[reason] += count

    @property
    def rows(self) -> int:
        """The total number of skipped rows."""
        return self._counts.total()

    @property
    def by_reason(self) -> dict[str, int]:
        """The number of rows for each reason, the most frequent first."""
        return {REASONS[reason]: count for reason, count in self._counts.most_common()}
