"""Ends the site's process as ``kill -9`` does, as far as transactions go: a test goes on in the next one."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from bankweb import store

_PUT = store.Writer.put
"""A write that tests neither count nor break."""


async def drain_store() -> None:
    """Wait until the store has done all that it was given.

    It holds nothing else, so it is then as good as a new one, which would need two threads and connections.
    """
    if store.writer.cache_info().currsize:
        with suppress(store.StoreError):  # a fault of the database may still hit this commit
            await _PUT(store.writer(), list, None)
    if store._reader.cache_info().currsize:
        await asyncio.wrap_future(store._reader().submit(list))


async def kill_site() -> None:
    """Forget all that the site holds in memory about transactions.

    What runs is cut off and no connection is closed in an orderly way. The database, the file of answers
    that it has not taken, and the bank stay as they are. The next request finds a site that was started anew,
    with another session at the bank.
    """
    from bankweb import tasks
    from bankweb.ledger import gateway, resolver, sending, unstored

    running = [*tasks._tasks, *resolver._tasks, *(task for _, task in sending._running.values())]
    for task in running:
        task.cancel()
    await asyncio.gather(*running, return_exceptions=True)
    sending._running.clear()
    resolver.outcome_resolver.cache_clear()
    if unstored.unstored.cache_info().currsize:
        before = unstored.unstored()
        before._held.clear()  # What is being written ends as in a process that is no more.
        before.retry()
        unstored.unstored.cache_clear()
    gateway._gateway = None
