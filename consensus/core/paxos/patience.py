"""Extends timeouts while the machine is busy, so that a leader that only waits for CPU time is not replaced.

A follower expects a message from the leader every heartbeat interval. The delay of these messages shows how
slow the machine or the network currently is. Timeouts are extended by twice the longest delay of the last 30
to 60 seconds. This extra time is called *patience*. Without delays, timeouts stay as configured.
"""

from __future__ import annotations

from typing import Final

DELAY_FACTOR: Final = 2
"""The extra time is this multiple of the longest recent delay."""
WINDOW_US: Final = 30_000_000
"""Length of a measurement window. A delay affects the current window and the next one."""
EXTENSION_TIMEOUTS_MAX: Final = 3
"""Cap on the extra time, as a multiple of the maximum election timeout.

A delay longer than the cap counts as an outage, and is ignored.
"""


class Patience:
    """Tracks message delays and computes how much to extend timeouts."""

    __slots__ = ("_cap_us", "_current_max_us", "_extra_us", "_previous_max_us", "_window_end_us")

    def __init__(self, election_max_us: int) -> None:
        self._cap_us = EXTENSION_TIMEOUTS_MAX * election_max_us
        self._current_max_us = 0
        """Longest delay in the current window."""
        self._previous_max_us = 0
        """Longest delay in the previous window."""
        self._extra_us = 0
        self._window_end_us = 0

    def note(self, now_us: int, late_us: int) -> None:
        """Record that a message arrived ``late_us`` after it was due."""
        if not 0 < late_us <= self._cap_us:
            return
        self.extra_us(now_us)  # starts a new window if one is due
        if late_us > self._current_max_us:
            self._current_max_us = late_us
            self._recompute_extra_time()

    def extra_us(self, now_us: int) -> int:
        """The time to add to a timeout at ``now_us``."""
        if now_us >= self._window_end_us:
            # Start a new window. If the old one ended a whole window ago or more, forget all delays.
            is_in_next_window = now_us < self._window_end_us + WINDOW_US
            self._previous_max_us = self._current_max_us if is_in_next_window else 0
            self._current_max_us = 0
            self._window_end_us = (self._window_end_us if is_in_next_window else now_us) + WINDOW_US
            self._recompute_extra_time()
        return self._extra_us

    def _recompute_extra_time(self) -> None:
        self._extra_us = min(DELAY_FACTOR * max(self._current_max_us, self._previous_max_us), self._cap_us)
