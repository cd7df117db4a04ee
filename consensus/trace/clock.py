"""The clock for event timestamps and rate limits: either the system clock or a simulated one."""

import time
from typing import Protocol


class Clock(Protocol):
    def wall_us(self) -> int: ...

    def steady_s(self) -> float: ...


class SystemClock:
    def wall_us(self) -> int:
        return time.time_ns() // 1_000

    def steady_s(self) -> float:
        return time.monotonic()


SYSTEM: Clock = SystemClock()
