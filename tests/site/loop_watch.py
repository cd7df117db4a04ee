"""Detects code that blocks the event loop, by measuring the CPU time of each callback."""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

LONGEST_S = 0.05
"""The limit for one callback. While a callback runs, the site cannot serve any other request."""


class LoopWatch:
    """Records the slowest callback: ``longest_s`` is its duration, and ``slowest_callback`` describes it.

    It measures CPU time, so a busy machine does not affect the result. The test's own task is not measured.
    Garbage collection is disabled while measuring, because the heap of a test process is not typical of a
    real site.
    """

    def __init__(self) -> None:
        self.longest_s = 0.0
        self.slowest_callback = ""

    @contextmanager
    def watching(self, label: str = "") -> Iterator[None]:
        """Measure within the block. On exit, fail if a callback took longer than :data:`LONGEST_S`."""
        test_task = asyncio.current_task()
        real_run = asyncio.events.Handle._run
        self.longest_s, self.slowest_callback = 0.0, ""

        def timed_run(handle: Any) -> None:
            task = getattr(handle._callback, "__self__", None)
            started_s = time.thread_time()
            real_run(handle)
            duration_s = time.thread_time() - started_s
            if task is not test_task and duration_s > self.longest_s:
                self.longest_s, self.slowest_callback = duration_s, repr(task or handle)

        gc.disable()
        asyncio.events.Handle._run = timed_run  # type: ignore[method-assign]
        try:
            yield
        finally:
            asyncio.events.Handle._run = real_run  # type: ignore[method-assign]
            gc.enable()
        assert self.longest_s < LONGEST_S, (
            f"{label}: the event loop was blocked for {self.longest_s:.3f} s: {self.slowest_callback}"
        )
