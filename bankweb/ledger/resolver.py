"""Resolves transactions whose outcome is ``unknown`` in the background, retrying with backoff.

Users then see the outcome without sending another request. Resolving also lets the bank delete old outcomes:
while one transaction of a session is unresolved, the bank must keep all later outcomes of that session.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterable
from functools import cache
from typing import Final

import msgspec

from bankweb.ledger import records
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, gateway
from bankweb.ledger.records import Ended
from bankweb.ledger.results import to_stored
from bankweb.ledger.unstored import unstored
from bankweb.store import read
from consensus.client.results import UNKNOWN
from consensus.protocol.types import parse_tx_id

_log = logging.getLogger(__name__)

RESOLVING_MAX: Final = 1_000
"""Maximum number of transactions that are resolved concurrently."""
INHERITED_MAX: Final = 20_000
"""Maximum number of unresolved transactions that are taken over from earlier processes."""
FIRST_WAIT_S: Final = 1.0
WAIT_MAX_S: Final = 30.0
DEADLINE_S: Final = 2.0
"""The deadline of one request; the next round of requests waits for it to finish."""

_tasks: set[asyncio.Task[None]] = set()
"""At most one task, which ends when every transaction is resolved."""


class _Unresolved(msgspec.Struct, eq=False):
    """A transaction with an unknown outcome. ``due_s`` is the monotonic time of the next attempt."""

    ended: Ended
    """The record of the request that ended without a final outcome."""
    due_s: float
    wait_s: float
    """The current backoff, which doubles with each attempt."""


class Resolver:
    """Keeps requesting the outcomes that this process does not know yet."""

    def __init__(self) -> None:
        self._unresolved: dict[str, _Unresolved] = {}

    def __len__(self) -> int:
        return len(self._unresolved)

    def add(self, unknown: Iterable[Ended]) -> None:
        """Start to resolve transactions, one second from now."""
        due_s = time.monotonic() + FIRST_WAIT_S
        for ended in unknown:
            self._unresolved.setdefault(ended.tx, _Unresolved(ended, due_s, FIRST_WAIT_S))
        if self._unresolved and not _tasks:
            task = asyncio.get_running_loop().create_task(self._run())
            _tasks.add(task)
            task.add_done_callback(_tasks.discard)

    async def _run(self) -> None:
        while self._unresolved:
            now = time.monotonic()
            due = [entry for entry in self._unresolved.values() if entry.due_s <= now]
            if not due:
                await asyncio.sleep(
                    min(FIRST_WAIT_S, *(entry.due_s - now for entry in self._unresolved.values()))
                )
                continue
            # The newest have the shortest backoff. Try them first, because thousands of older ones may be
            # waiting for a cluster that is down.
            due.sort(key=lambda entry: entry.wait_s)
            due = due[:RESOLVING_MAX]
            for entry in due:
                entry.wait_s = min(2 * entry.wait_s, WAIT_MAX_S)
                entry.due_s = now + entry.wait_s
            requests = (self._request_outcome(entry.ended) for entry in due)
            for error in await asyncio.gather(*requests, return_exceptions=True):
                if error is not None:
                    _log.error("a transaction stays in doubt", exc_info=error)

    async def _request_outcome(self, unresolved: Ended) -> None:
        result = await gateway().resolve(parse_tx_id(unresolved.tx), unresolved.legs, deadline_s=DEADLINE_S)
        if result.final:
            ended = to_stored(result, unresolved.legs, unresolved.source, unresolved.actor, unresolved.claim)
            await unstored().keep(ended)
        # If the bank has deleted the outcome, further requests are useless.
        if result.final or result.reason in OUTCOME_DELETED_REASONS:
            del self._unresolved[unresolved.tx]


@cache
def unknown_outcomes() -> Resolver:
    """The resolver of this process."""
    return Resolver()


async def resolve_inherited() -> None:
    """Start to resolve the transactions that earlier site processes left with the outcome ``unknown``."""
    unknown_outcomes().add(ended for ended, _ in unstored().newest() if ended.outcome == UNKNOWN)
    rows = await read(records.unknown, INHERITED_MAX)
    unknown_outcomes().add(records.ended_of(row) for row in rows)


async def close() -> None:
    """Stop the requests."""
    tasks = list(_tasks)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    unknown_outcomes.cache_clear()
