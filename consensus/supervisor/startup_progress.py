"""Detects a process that hangs during startup, without a fixed timeout that a slow machine would exceed."""

from __future__ import annotations

import time
from typing import Final

from consensus.supervisor.process import Child

PROGRESS_CPU_MIN_S: Final = 0.1
"""Minimum CPU time that counts as progress; a waiting process uses less."""
BUSY_SHARE: Final = 0.5
"""A starting process needs a whole core. Getting less than this share means that the machine is busy."""


class StartupProgress:
    """Watches a starting process, which counts as making progress if it uses CPU time or its log grows."""

    def __init__(self, child: Child) -> None:
        self.used_s = 0.0
        """The CPU time of the process."""
        self._child = child
        self._started = self._last = time.monotonic()
        self._last_used_s = 0.0
        self._last_logged = 0

    def idle_s(self) -> float:
        """The time since the last progress."""
        self.used_s = max(self.used_s, _cpu_time_s(self._child))
        logged = self._child.logged()
        if self.used_s - self._last_used_s >= PROGRESS_CPU_MIN_S or logged != self._last_logged:
            self._last, self._last_used_s, self._last_logged = time.monotonic(), self.used_s, logged
        return time.monotonic() - self._last

    def describe(self) -> str:
        """The elapsed time and CPU time in words, with a note if other programs use the machine."""
        took_s = time.monotonic() - self._started
        text = f"{took_s:.0f} s, {self.used_s:.1f} s of CPU time"
        return f"{text}; other programs keep this machine busy" if self.used_s < BUSY_SHARE * took_s else text


def _cpu_time_s(child: Child) -> float:
    import psutil  # imported late, or the fork server would pass it on to every node

    try:
        times = psutil.Process(child.pid).cpu_times() if child.pid is not None else None
    except psutil.Error:
        return 0.0
    return 0.0 if times is None else float(times.user + times.system)
