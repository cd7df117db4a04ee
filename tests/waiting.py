"""Helpers that poll until a condition is true, for async and for blocking tests."""

import asyncio
import time
from collections.abc import Callable

POLL_INTERVAL_S = 0.005


async def until[T](condition: Callable[[], T], what: str = "", timeout_s: float = 20.0) -> T:
    """Wait until ``condition()`` is true and return its value.

    After ``timeout_s``, fail the test with a message that includes ``what``, a description of the condition.
    """
    deadline_s = time.monotonic() + timeout_s
    while not (value := condition()):
        _fail_if_overdue(deadline_s, what or repr(condition), timeout_s)
        await asyncio.sleep(POLL_INTERVAL_S)
    return value


def until_blocking[T](condition: Callable[[], T], what: str = "", timeout_s: float = 20.0) -> T:
    """Like :func:`until`, but for tests without an event loop."""
    deadline_s = time.monotonic() + timeout_s
    while not (value := condition()):
        _fail_if_overdue(deadline_s, what or repr(condition), timeout_s)
        time.sleep(POLL_INTERVAL_S)
    return value


def _fail_if_overdue(deadline_s: float, description: str, timeout_s: float) -> None:
    assert time.monotonic() < deadline_s, f"not true within {timeout_s:g} s: {description}"
