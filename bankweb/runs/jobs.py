"""Owns the site's background tasks: keeps them alive, reports their failures, and stops them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import Any, Final

from bankweb.rest.problems import Problem

_log = logging.getLogger(__name__)

type OnFailure = Callable[[str], Awaitable[Any]]
CRASHED: Final = "the site's log says why"


class Jobs:
    """The background tasks of one service. ``noun`` names them in the log."""

    def __init__(self, noun: str) -> None:
        self._noun = noun
        self._keys: dict[asyncio.Task[Any], Hashable] = {}

    def __len__(self) -> int:
        return sum(not task.done() for task in self._keys)

    def __contains__(self, key: Hashable) -> bool:
        return bool(self._running(key))

    def start[T](
        self, work: Coroutine[Any, Any, T], *, key: Hashable = None, on_failure: OnFailure | None = None
    ) -> asyncio.Task[T]:
        """Run ``work`` in the background.

        If it raises, that is logged, and ``on_failure`` gets the reason to show: the detail of a
        :class:`Problem`, or :data:`CRASHED`. Whoever awaits the task still gets the exception.
        """
        name = self._noun if key is None else f"{self._noun} {key}"
        task = asyncio.get_running_loop().create_task(_report_failure(work, name, on_failure), name=name)
        self._keys[task] = key

        def forget(_: asyncio.Task[T]) -> None:
            del self._keys[task]
            work.close()  # a task that is cancelled before its first step never starts it
            if not task.cancelled():
                task.exception()  # or asyncio logs it a second time

        task.add_done_callback(forget)
        return task

    def cancel(self, key: Hashable) -> bool:
        """Ask the jobs with ``key`` to stop; returns whether there were any."""
        return sum(task.cancel() for task in self._running(key)) > 0

    async def stop(self, key: Hashable) -> None:
        await _stop(self._running(key))

    async def close(self) -> None:
        await _stop(list(self._keys))

    async def join(self) -> None:
        """Wait until the jobs that run now have ended."""
        await asyncio.gather(*self._keys, return_exceptions=True)

    def _running(self, key: Hashable) -> list[asyncio.Task[Any]]:
        return [task for task, its_key in self._keys.items() if its_key == key and not task.done()]


async def _report_failure[T](work: Awaitable[T], name: str, on_failure: OnFailure | None) -> T:
    try:
        return await work
    except Exception as error:
        if isinstance(error, Problem):
            _log.warning("%s: %s", name, error.detail)
        else:
            _log.exception("%s failed", name)
        if on_failure is not None:
            await on_failure(error.detail if isinstance(error, Problem) else CRASHED)
        raise


async def _stop(tasks: list[asyncio.Task[Any]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
