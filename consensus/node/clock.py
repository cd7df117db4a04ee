"""The clock for leases and timeouts. It includes the time that the machine was suspended.

On Linux, ``time.monotonic`` excludes that time. After a suspension, a leader would consider its lease valid
although another node leads by now, and a follower would consider its state fresh. The event loop's timers use
``time.monotonic`` and so fire late after a suspension; therefore every step reads this clock again.
"""

from __future__ import annotations

import time
from typing import Final


def _choose_clock() -> int:
    """The id of the system clock to read."""
    boot_clock: int | None = getattr(time, "CLOCK_BOOTTIME", None)
    if boot_clock is not None:
        try:
            time.clock_gettime_ns(boot_clock)
        except OSError:  # some sandboxes do not provide this clock
            pass
        else:
            return boot_clock
    return time.CLOCK_MONOTONIC  # on macOS it includes suspensions


_CLOCK: Final = _choose_clock()


def read_us() -> int:
    """Microseconds since an unspecified moment before the process started."""
    return time.clock_gettime_ns(_CLOCK) // 1_000
