"""Simulates ``kill -9`` and a restart for the part of the site that handles transactions."""

import asyncio
from contextlib import suppress

from bankweb import store

_UNPATCHED_PUT = store.Writer.put
"""The original method, saved before tests patch it to count writes or to make them fail."""


async def drain_store() -> None:
    """Wait until the store has finished all queued writes and reads.

    The store has no other state, so it is then equivalent to a new store. Reusing it saves starting two
    threads and their database connections.
    """
    # ``list`` serves as a job that does nothing. When it has finished, so have all jobs before it.
    if store.writer.cache_info().currsize:
        with suppress(store.StoreError):  # an injected database fault may still hit this commit
            await _UNPATCHED_PUT(store.writer(), list, None)
    if store._reader.cache_info().currsize:
        await asyncio.wrap_future(store._reader().submit(list))


async def kill_site() -> None:
    """Discard all of the site's in-memory state about transactions.

    Running tasks are cancelled, and no connection is closed cleanly. The database and the bank stay
    unchanged, and so does the file of answers that could not yet be stored in the database. The next request
    finds a freshly started site, which opens a new session with the bank.
    """
    from bankweb import tasks
    from bankweb.ledger import gateway
    from bankweb.ledger.files import bulks
    from bankweb.ledger.paying import keys, lost_keys, resolver
    from bankweb.ledger.storage import unstored

    running_tasks = list(tasks._tasks)
    for task in running_tasks:
        task.cancel()
    await bulks.close()
    await resolver.close()
    await lost_keys.close()
    await asyncio.gather(*running_tasks, return_exceptions=True)
    keys._running.clear()
    if unstored.unstored.cache_info().currsize:
        old_unstored = unstored.unstored()
        # With no items left, retry() cancels the retry timer and writes nothing.
        old_unstored._held.clear()
        old_unstored.retry()
        unstored.unstored.cache_clear()
    gateway.gateway.cache_clear()
