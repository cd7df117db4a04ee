"""Helpers for storing a user's decision (such as "pause this run") before it is carried out.

The database connection may break after the commit, so a write that reports an error may still have succeeded.
These functions either check whether such a write succeeded, or repeat it.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from django.db import Error as DatabaseError

from bankweb import store
from bankweb.rest.problems import Problem
from bankweb.tasks import start

_log = logging.getLogger(__name__)

RETRY_S: Final = 1.0
"""Seconds between two attempts to reach the database."""
CONFIRM_TIMEOUT_S: Final = 15.0
"""Maximum time in seconds that a response waits for the database to confirm a write."""


async def write_and_confirm(write: Awaitable[Any], is_there: Callable[[], bool]) -> None:
    """Await ``write``. If it reports an error, find out whether the decision was stored anyway.

    ``is_there`` is a query that returns whether the database has the decision. It is repeated until the
    database answers.

    Raises:
        StoreError: the decision is not stored.
    """
    try:
        await write
    except store.StoreError:
        while True:
            try:
                if await store.read(is_there):
                    return
            except DatabaseError:
                await asyncio.sleep(RETRY_S)
            else:
                break  # the database is readable and does not have the decision
        raise


async def write_until_stored(write: Callable[[], Awaitable[Any]]) -> None:
    """Repeat an idempotent write until it succeeds."""
    while True:
        try:
            await write()
        except store.StoreError as error:
            _log.warning("tried again: %s", error)
            await asyncio.sleep(RETRY_S)
        else:
            return


async def carry_out_decision[T](work: Coroutine[Any, Any, T], run_id: str) -> T:
    """Run ``work``, which stores a user's decision and then acts on it, and return its result.

    If ``work`` takes longer than :data:`CONFIRM_TIMEOUT_S`, it continues in the background, and this function
    raises a Problem. The Problem includes ``run_id``, so that the user can look up the result.
    """
    task = start(work)
    if not await ends_in_time(task):
        detail = "the site's database has not confirmed this request; it will be carried out if it was stored"
        raise Problem("unconfirmed", detail, extra={"id": run_id})
    return task.result()


async def ends_in_time(task: asyncio.Task[Any]) -> bool:
    """Wait up to :data:`CONFIRM_TIMEOUT_S` for ``task``, which continues afterwards."""
    # If the task fails later, retrieve its exception, so that asyncio does not log it as never retrieved.
    task.add_done_callback(lambda finished_task: finished_task.cancelled() or finished_task.exception())
    finished_tasks, _ = await asyncio.wait((task,), timeout=CONFIRM_TIMEOUT_S)
    return bool(finished_tasks)
