"""Runs work that must continue if its caller is cancelled.

Views need this, because Django cancels a view when its client disconnects.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

_tasks: set[asyncio.Task[Any]] = set()


async def finish[T](work: Coroutine[Any, Any, T]) -> T:
    return await asyncio.shield(start(work))


def start[T](work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Run ``work`` in the background, keeping a strong reference to its task (the event loop does not)."""
    task = asyncio.get_running_loop().create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task
