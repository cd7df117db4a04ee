"""Finds what holds the event loop up: the processor time of each piece of work that runs on it."""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

LONGEST_S = 0.05
"""While the loop does not turn, nobody else is answered."""


class LoopWatch:
    """The longest time during which the loop did not turn, and what ran.

    Time of the processor, not of the clock: a busy machine makes no difference. Work of the task that
    watches, the test itself, does not count. Collections of garbage are left to the pauses between:
    the heap of a test process is not that of a site.
    """

    def __init__(self) -> None:
        self.longest_s = 0.0
        self.work = ""

    @contextmanager
    def watching(self, what: str = "") -> Iterator[None]:
        """Raises AssertionError at the end if something took longer than :data:`LONGEST_S`."""
        own = asyncio.current_task()
        run = asyncio.events.Handle._run
        self.longest_s, self.work = 0.0, ""

        def timed(handle: Any) -> None:
            task = getattr(handle._callback, "__self__", None)
            before = time.thread_time()
            run(handle)
            took = time.thread_time() - before
            if task is not own and took > self.longest_s:
                self.longest_s, self.work = took, repr(task or handle)

        gc.disable()
        asyncio.events.Handle._run = timed  # type: ignore[method-assign]
        try:
            yield
        finally:
            asyncio.events.Handle._run = run  # type: ignore[method-assign]
            gc.enable()
        assert self.longest_s < LONGEST_S, (
            f"{what}: the loop stood still for {self.longest_s:.3f} s: {self.work}"
        )
