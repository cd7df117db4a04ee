"""Decides which transactions are traced in full, so that their pages can show every step.

All transactions from forms are traced. REST calls with a single transaction are traced up to a rate limit,
because tracing them all would slow the site down (ADR 18).
"""

from __future__ import annotations

import time
from typing import Final

RATE_PER_S: Final = 50.0
"""The average number of REST calls per second that can be traced."""
BURST: Final = 100.0
"""The number of REST calls that can be traced in a burst after an idle period."""


class Allowance:
    """A token bucket with the rate :data:`RATE_PER_S` and the size :data:`BURST`."""

    def __init__(self) -> None:
        self._tokens = BURST
        self._refilled_at_s = 0.0

    def should_trace(self, source: str, now_s: float | None = None) -> bool:
        """Whether to trace a transaction from ``source``. A traced REST call uses up one token.

        ``now_s`` overrides the monotonic clock.
        """
        if source != "rest":
            return True
        now_s = time.monotonic() if now_s is None else now_s
        self._tokens = min(BURST, self._tokens + RATE_PER_S * (now_s - self._refilled_at_s))
        self._refilled_at_s = now_s
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True
