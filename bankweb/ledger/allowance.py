"""Decides which single transactions nodes record in full: all from forms, and some from programs (ADR 75)."""

from __future__ import annotations

import time
from typing import Final

PER_S: Final = 50.0
"""Single REST calls per second whose steps are recorded, on average."""
BURST: Final = 100.0
"""Maximum number of transactions that are recorded at once after a pause."""


class Allowance:
    """A token bucket with the rate :data:`PER_S` and the size :data:`BURST`."""

    def __init__(self) -> None:
        self._left = BURST
        self._seen_s = 0.0

    def takes(self, source: str, now_s: float | None = None) -> bool:
        """Whether a transaction from ``source`` is recorded in full, now or at ``now_s`` (monotonic)."""
        if source != "rest":
            return True
        now_s = time.monotonic() if now_s is None else now_s
        self._left = min(BURST, self._left + PER_S * (now_s - self._seen_s))
        self._seen_s = now_s
        if self._left < 1:
            return False
        self._left -= 1
        return True
