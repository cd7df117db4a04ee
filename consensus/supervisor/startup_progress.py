"""Detects a process that hangs during startup.

A fixed timeout would also expire on a machine that is merely slow. So this module measures how long the
process has gone without making progress.
"""

from __future__ import annotations

import time
from typing import Final

from consensus.supervisor.process import Child

PROGRESS_CPU_MIN_S: Final = 0.1
"""This much additional CPU time counts as progress. A process that is only waiting uses less."""
BUSY_SHARE: Final = 0.5
"""A starting process can use a whole core. If it gets less than this fraction of one, the machine is busy."""


class StartupProgress:
    """Watches a starting process. The process is making progress if it uses CPU time or its log grows."""

    def __init__(self, child: Child) -> None:
        self.cpu_time_s = 0.0
        """The CPU time that the process had used at the latest call of :meth:`idle_s`."""
        self._child = child
        self._started_at = self._last_progress_at = time.monotonic()
        self._cpu_s_at_last_progress = 0.0
        self._log_bytes_at_last_progress = 0

    def idle_s(self) -> float:
        """Check the process for new progress, and return the seconds since it last made any."""
        self.cpu_time_s = max(self.cpu_time_s, _read_cpu_time_s(self._child))
        log_bytes = self._child.logged_bytes()
        has_used_cpu = self.cpu_time_s - self._cpu_s_at_last_progress >= PROGRESS_CPU_MIN_S
        if has_used_cpu or log_bytes != self._log_bytes_at_last_progress:
            self._last_progress_at = time.monotonic()
            self._cpu_s_at_last_progress = self.cpu_time_s
            self._log_bytes_at_last_progress = log_bytes
        return time.monotonic() - self._last_progress_at

    def describe(self) -> str:
        """The elapsed time and the CPU time as text, with a note if other programs keep the machine busy."""
        elapsed_s = time.monotonic() - self._started_at
        text = f"{elapsed_s:.0f} s, {self.cpu_time_s:.1f} s of CPU time"
        if self.cpu_time_s < BUSY_SHARE * elapsed_s:
            return f"{text}; other programs keep this machine busy"
        return text


def _read_cpu_time_s(child: Child) -> float:
    # Imported here, because the process from which all nodes are forked imports this module. A top-level
    # import would load psutil into every node.
    import psutil

    try:
        times = psutil.Process(child.pid).cpu_times() if child.pid is not None else None
    except psutil.Error:
        return 0.0
    return 0.0 if times is None else float(times.user + times.system)
