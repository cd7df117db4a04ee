"""The clock for leases and timeouts. It includes the time that the machine was suspended.

On Linux, ``time.monotonic`` excludes that time. With that clock, a leader that resumes from a suspension
would consider its lease valid even if another node had been elected meanwhile. Likewise, a follower would
consider its state up to date.

The event loop's timers do use ``time.monotonic``, so they fire late after a suspension. The node therefore
does not infer the time from its timers, but reads this clock whenever it processes an input.
"""

import time
from typing import Final


def _choose_clock() -> int:
    boot_clock_id: int | None = getattr(time, "CLOCK_BOOTTIME", None)
    if boot_clock_id is not None:
        try:
            time.clock_gettime_ns(boot_clock_id)
        except OSError:  # some sandboxes do not provide this clock
            pass
        else:
            return boot_clock_id
    return time.CLOCK_MONOTONIC  # on macOS, this clock includes the time spent suspended


_CLOCK_ID: Final = _choose_clock()


def read_us() -> int:
    """Microseconds since an unspecified moment before the process started."""
    return time.clock_gettime_ns(_CLOCK_ID) // 1_000
