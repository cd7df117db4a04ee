"""Detects callbacks that block the event loop. While one runs, the site serves no other request.

The tests count the lines of Python that each callback executes, which is the same on a slow machine.
``make bench-loop`` measures processor time instead, and so also sees one long call into C.
"""

import asyncio
import gc
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any


def count_lines(work: Callable[[], None]) -> float:
    count = 0

    def trace(frame: Any, event: str, argument: Any) -> Any:
        nonlocal count
        count += event == "line"
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(previous)
    return count


def processor_ms(work: Callable[[], None]) -> float:
    started_s = time.thread_time()
    work()
    return (time.thread_time() - started_s) * 1_000


IS_TIMED = os.environ.get("LOOP_WATCH") == "time"
MEASURE, LIMIT, UNIT = (processor_ms, 50, "ms") if IS_TIMED else (count_lines, 150_000, "lines")


class LoopWatch:
    """Measures every callback but those of the test's own task.

    Garbage collection is disabled meanwhile, because the heap of a test process is not typical of a site.
    """

    @contextmanager
    def watching(self, label: str = "") -> Iterator[None]:
        """Measure within the block. On exit, fail if a callback exceeded :data:`LIMIT`."""
        test_task = asyncio.current_task()
        real_run = asyncio.events.Handle._run
        longest, callback = 0.0, ""

        def measured_run(handle: Any) -> None:
            nonlocal longest, callback
            task = getattr(handle._callback, "__self__", None)
            if task is test_task:
                real_run(handle)
            elif (cost := MEASURE(lambda: real_run(handle))) > longest:
                longest, callback = cost, repr(task or handle)

        gc.disable()
        asyncio.events.Handle._run = measured_run  # type: ignore[method-assign]
        try:
            yield
        finally:
            asyncio.events.Handle._run = real_run  # type: ignore[method-assign]
            gc.enable()
        print(f"{longest:8.0f} {UNIT}  {label or test_task.get_coro().__name__}")
        assert longest < LIMIT, f"{label}: the event loop was blocked for {longest:.0f} {UNIT}: {callback}"
