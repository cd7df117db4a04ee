"""The clock of one simulated node, with an offset and a drift. It also tracks pauses of the process.

*World time* is the simulator's true time; *local time* is what this clock shows. Both are integers in
microseconds. The replica sees only local time, which is monotonic like a real CLOCK_MONOTONIC.
"""

from __future__ import annotations

from typing import Final

PPM: Final = 1_000_000
"""The rate of an exact clock, in parts per million."""


class Clock:
    """A clock that is ``drift_ppm`` parts per million too fast, or too slow if negative."""

    __slots__ = ("drift_ppm", "offset_us", "paused_until_us")

    def __init__(self, offset_us: int = 0, drift_ppm: int = 0) -> None:
        self.offset_us = offset_us
        self.drift_ppm = drift_ppm
        self.paused_until_us = 0
        """World time until which the process is paused, as by SIGSTOP or an overloaded host."""

    def local(self, world_us: int) -> int:
        """Convert a world time to local time."""
        return self.offset_us + world_us * (PPM + self.drift_ppm) // PPM

    def world(self, local_us: int) -> int:
        """The earliest world time at which the node's clock shows ``local_us`` or more."""
        elapsed_local_us = local_us - self.offset_us
        # The inverse of local(), rounded up: -(-a // b) is the ceiling of a / b.
        return -(-elapsed_local_us * PPM // (PPM + self.drift_ppm))

    def pause(self, until_us: int) -> None:
        self.paused_until_us = max(self.paused_until_us, until_us)
