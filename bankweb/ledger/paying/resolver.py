"""Resolves transactions in the background, by asking the bank for outcomes that are still ``unknown``.

The requests are repeated with backoff, so users see the outcome without having to ask for it again.

Resolving also lets the bank delete old outcomes. While one transaction of a client session is unresolved,
the bank must keep all later outcomes of that session.
"""

import asyncio
import logging
import time
from collections.abc import Iterable
from functools import cache
from typing import Final

import msgspec

from bankweb.ledger import undone
from bankweb.ledger.paying import keys, outcomes
from bankweb.ledger.storage import outcome_rows, records, references
from bankweb.ledger.storage.records import Record
from bankweb.ledger.storage.unstored import unstored
from bankweb.runs.jobs import Jobs
from bankweb.store import read
from consensus.client.results import NEVER_LEARNED

_log = logging.getLogger(__name__)

RESOLVING_MAX: Final = 1_000
INHERITED_MAX: Final = 20_000
FIRST_WAIT_S: Final = 1.0
"""The wait before the first request. It doubles after each request, up to ``WAIT_MAX_S``."""
WAIT_MAX_S: Final = 30.0
DEADLINE_S: Final = 2.0
"""The time limit for asking the bank for one unknown outcome.

It is short because the outcomes are requested in rounds, and each round waits for its slowest request.
"""

_jobs = Jobs("resolver")


class _UnresolvedEntry(msgspec.Struct, eq=False):
    """A transaction with an unknown outcome."""

    record: Record
    due_at_s: float
    backoff_s: float


class Resolver:
    """Keeps requesting the outcomes that this process does not know yet."""

    def __init__(self) -> None:
        self._unresolved: dict[str, _UnresolvedEntry] = {}

    def __len__(self) -> int:
        return len(self._unresolved)

    def add(self, unknown: Iterable[Record], delay_s: float = 0.0) -> None:
        due_at_s = time.monotonic() + FIRST_WAIT_S + delay_s
        for record in unknown:
            self._unresolved.setdefault(record.tx, _UnresolvedEntry(record, due_at_s, FIRST_WAIT_S))
        if self._unresolved and not _jobs:
            _jobs.start(self._run())

    async def _run(self) -> None:
        while self._unresolved:
            now = time.monotonic()
            due_entries = [entry for entry in self._unresolved.values() if entry.due_at_s <= now]
            if not due_entries:
                next_due_at_s = min(entry.due_at_s for entry in self._unresolved.values())
                # Sleep for at most FIRST_WAIT_S, because new entries may be added in the meantime.
                await asyncio.sleep(min(FIRST_WAIT_S, next_due_at_s - now))
                continue
            # The newest entries have the shortest backoff. Try them first, because thousands of older ones
            # may be waiting for a cluster that is down.
            due_entries.sort(key=lambda entry: entry.backoff_s)
            due_entries = due_entries[:RESOLVING_MAX]
            for entry in due_entries:
                entry.backoff_s = min(2 * entry.backoff_s, WAIT_MAX_S)
                entry.due_at_s = now + entry.backoff_s
            requests = (self._request_outcome(entry.record) for entry in due_entries)
            for error in await asyncio.gather(*requests, return_exceptions=True):
                if error is not None:
                    _log.error("a transaction stays in doubt", exc_info=error)

    async def _request_outcome(self, record: Record) -> None:
        [record] = await outcomes.resolve([record], deadline_s=DEADLINE_S)
        if record.is_final or record.result.reason in NEVER_LEARNED or await undone.is_unrelated(record.bank):
            del self._unresolved[record.tx]


@cache
def outcome_resolver() -> Resolver:
    return Resolver()


async def resolve_inherited() -> None:
    """Start to resolve the transactions that earlier site processes left with the outcome ``unknown``."""
    outcome_resolver().add(record for record, _ in unstored().newest() if record.is_open)
    rows = await read(outcome_rows.unresolved_rows, INHERITED_MAX)
    outcome_resolver().add(records.record_from_row(row) for row in rows)
    # These have no answer at all. Another site may still be sending one, which a resolve could abort.
    announced = await read(references.unresolved, INHERITED_MAX)
    outcome_resolver().add(map(records.record_from_row, announced), max(0.0, keys.working_time_s()))


async def close() -> None:
    await _jobs.close()
    outcome_resolver.cache_clear()
