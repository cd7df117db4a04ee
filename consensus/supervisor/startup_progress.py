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
        self.cpu_time_s = 0.0
        """The CPU time of the process."""
        self._child = child
        self._started_at = self._progress_at = time.monotonic()
        self._cpu_s_at_progress = 0.0
        self._log_bytes_at_progress = 0

    def idle_s(self) -> float:
        """The time since the last progress."""
        self.cpu_time_s = max(self.cpu_time_s, _cpu_time_s(self._child))
        log_bytes = self._child.logged()
        has_used_cpu = self.cpu_time_s - self._cpu_s_at_progress >= PROGRESS_CPU_MIN_S
        if has_used_cpu or log_bytes != self._log_bytes_at_progress:
            self._progress_at = time.monotonic()
            self._cpu_s_at_progress = self.cpu_time_s
            self._log_bytes_at_progress = log_bytes
        return time.monotonic() - self._progress_at

    def describe(self) -> str:
        """The elapsed time and CPU time in words, with a note if other programs use the machine."""
        elapsed_s = time.monotonic() - self._started_at
        text = f"{elapsed_s:.0f} s, {self.cpu_time_s:.1f} s of CPU time"
        if self.cpu_time_s < BUSY_SHARE * elapsed_s:
            return f"{text}; other programs keep this machine busy"
        return text


def _cpu_time_s(child: Child) -> float:
    import psutil  # imported late, or the fork server would pass it on to every node

    try:
        times = psutil.Process(child.pid).cpu_times() if child.pid is not None else None
    except psutil.Error:
        return 0.0
    return 0.0 if times is None else float(times.user + times.system)
