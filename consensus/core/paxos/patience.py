"""Adaptive timeouts, which grow while the machine is busy. *Patience* is the extra time.

A follower expects a message from the leader every heartbeat interval. How late these messages are shows how
slow the machine or the network currently is. Timeouts grow by twice the longest delay of the last minute, so
a leader that is only waiting for CPU time is not replaced. On a quiet machine they stay as configured.
"""

from __future__ import annotations

from typing import Final

FACTOR: Final = 2
SPAN_US: Final = 30_000_000
"""Length of a measurement window. A delay affects the current window and the next one."""
EXTENSION_TIMEOUTS_MAX: Final = 3
"""Cap on the extra time, as a multiple of the maximum election timeout. A longer delay is an outage, and is
ignored.
"""


class Patience:
    """Tracks message delays and computes how much to extend timeouts."""

    __slots__ = ("_before_us", "_extra_us", "_latest_us", "_max_extra_us", "_until_us")

    def __init__(self, election_max_us: int) -> None:
        self._max_extra_us = EXTENSION_TIMEOUTS_MAX * election_max_us
        self._latest_us = 0
        """Longest delay in the current window; ``_before_us`` is the longest in the previous one."""
        self._before_us = 0
        self._extra_us = 0
        self._until_us = 0

    def note(self, now_us: int, late_us: int) -> None:
        """Record that a message arrived ``late_us`` after it was due."""
        if not 0 < late_us <= self._max_extra_us:
            return
        self.extra_us(now_us)  # starts a new window if one is due
        if late_us > self._latest_us:
            self._latest_us = late_us
            self._update()

    def extra_us(self, now_us: int) -> int:
        """The time to add to a timeout at ``now_us``."""
        if now_us >= self._until_us:
            is_next = now_us < self._until_us + SPAN_US
            self._before_us = self._latest_us if is_next else 0
            self._latest_us = 0
            self._until_us = (self._until_us if is_next else now_us) + SPAN_US
            self._update()
        return self._extra_us

    def _update(self) -> None:
        self._extra_us = min(FACTOR * max(self._latest_us, self._before_us), self._max_extra_us)
