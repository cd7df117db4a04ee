"""Collects the trace events ("steps") of a transaction from the nodes, and stores them with the transaction.

The nodes report all events of a kept transaction, whatever the trace level. Their reports arrive at
different times, so a transaction's events are stored only once no new event has arrived for :data:`QUIET_S`.
"""

import asyncio
import logging
import time
import zlib
from functools import cache
from typing import Any, Final, NamedTuple

import msgspec

from bankweb.ledger.storage import outcome_rows, records
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.runs.jobs import Jobs
from bankweb.store import StoreError, read, writer
from consensus.protocol.types import KEPT_PREFIX, NodeId
from consensus.trace import schema
from consensus.trace.transactions import is_convoy, with_convoy, without_replays

_log = logging.getLogger(__name__)
_encode: Final = msgspec.json.Encoder().encode

HELD_MAX: Final = 1_000
"""Maximum number of transactions in memory. Beyond that, the oldest is dropped even if it is not stored."""
STEPS_MAX: Final = 500
"""Maximum number of events per transaction. Further events, from retries and resends, are dropped."""
QUIET_S: Final = 2.5
"""How long to wait for further events.

This is longer than the interval at which nodes report while no browser is connected.
"""
STORE_ATTEMPTS_MAX: Final = 4
_KEPT_ID_PREFIX: Final = KEPT_PREFIX.hex()


class CollectedSteps(NamedTuple):
    """The events of a transaction in time order. ``settled`` is false while more may arrive."""

    steps: list[dict[str, Any]]
    settled: bool


class _EventBuffer:
    __slots__ = ("events", "is_stored", "members", "quiet_since_s", "store_task")

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []
        self.quiet_since_s = 0.0  # monotonic time of the latest event or the latest attempt to store
        self.is_stored = False
        self.members: set[str] = set()  # of a convoy
        self.store_task: asyncio.Task[None] | None = None


class StepCollector(Listener):
    def __init__(self) -> None:
        self._buffers: dict[str, _EventBuffer] = {}
        self._jobs = Jobs("storing steps")

    def on_report(
        self, node: NodeId, status: dict[str, Any], reported: list[dict[str, Any]], dropped: int
    ) -> None:
        for event in reported:
            tx = event.get("tx")
            if not isinstance(tx, str) or not tx.startswith(_KEPT_ID_PREFIX):
                continue
            is_well_formed = not schema.problems(event)
            if is_well_formed:
                self._add_event(tx, event)

    def _buffer_of(self, tx: str) -> _EventBuffer:
        buffer = self._buffers.get(tx)
        if buffer is None:
            if len(self._buffers) >= HELD_MAX:
                oldest_tx = next(iter(self._buffers))
                del self._buffers[oldest_tx]
            buffer = self._buffers[tx] = _EventBuffer()
        return buffer

    def _add_event(self, tx: str, event: dict[str, Any]) -> None:
        buffer = self._buffer_of(tx)
        if len(buffer.events) >= STEPS_MAX:
            return
        buffer.events.append(event)
        if is_convoy(tx):  # it has no row, and is stored with each of its members
            for member in buffer.members & self._buffers.keys():
                self._store_later(member)
            return
        self._store_later(tx)
        if "convoy" in event:
            self._buffer_of(event["convoy"]).members.add(tx)

    def _steps_in(self, buffer: _EventBuffer) -> list[dict[str, Any]]:
        return with_convoy(buffer.events, lambda tx: self._buffers.get(tx, _EventBuffer()).events)

    async def _with_stored(self, tx: str, reported: list[dict[str, Any]]) -> list[dict[str, Any]]:
        """The ``reported`` events of ``tx`` together with its stored events, in time order.

        A node may report so late that the earlier events, from the request on, are only in the database.
        """
        has_request = any(step["k"] == "tx.submit" for step in reported)
        body = None if has_request else await read(outcome_rows.steps, tx)
        stored = msgspec.json.decode(zlib.decompress(body)) if body else []
        return without_replays(_sorted_by_time(stored + [step for step in reported if step not in stored]))

    def _store_later(self, tx: str) -> None:
        buffer = self._buffers[tx]
        buffer.quiet_since_s = time.monotonic()
        buffer.is_stored = False
        if buffer.store_task is None or buffer.store_task.done():
            buffer.store_task = self._jobs.start(self._store_when_quiet(tx, buffer))

    async def _store_when_quiet(self, tx: str, buffer: _EventBuffer) -> None:
        """Store the events of ``tx``. Retry a few times, because the transaction's row may not exist yet."""
        failed_attempts = 0
        while failed_attempts < STORE_ATTEMPTS_MAX:
            while (wait_s := buffer.quiet_since_s + QUIET_S - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(wait_s)
            written = self._steps_in(buffer)
            try:
                body = zlib.compress(_encode(await self._with_stored(tx, written)), level=1)
                row_exists = await writer().write(outcome_rows.store_steps, records.Steps(tx, body))
                if row_exists:
                    if len(self._steps_in(buffer)) > len(written):
                        continue  # an event arrived during the write
                    buffer.is_stored = True
                    return
            except StoreError as error:
                _log.warning("the steps of %s are not stored: %s", tx, error)
            failed_attempts += 1
            buffer.quiet_since_s = time.monotonic()

    async def find(self, tx: str) -> CollectedSteps:
        """The events of a transaction so far. There are none unless its id starts with ``KEPT_PREFIX``."""
        if not tx.startswith(_KEPT_ID_PREFIX):
            return CollectedSteps([], settled=True)
        buffer = self._buffers.get(tx)
        if buffer is None:
            stored = await self._with_stored(tx, [])
            return CollectedSteps(stored, settled=bool(stored))
        is_stored = buffer.is_stored  # before the wait, in which more may be stored
        return CollectedSteps(await self._with_stored(tx, self._steps_in(buffer)), is_stored)

    async def close(self) -> None:
        """Cancel the tasks that wait to store events. Events that are not stored yet are lost."""
        await self._jobs.close()


def _sorted_by_time(unsorted_events: list[dict[str, Any]]) -> list[dict[str, Any]]:
    # "ts" is the time. Ties are broken by the node ("n") and by the event's number at that node ("ns").
    return sorted(unsorted_events, key=lambda event: (event["ts"], event.get("n", 0), event.get("ns", 0)))


@cache
def steps() -> StepCollector:
    collector = StepCollector()
    connections().listeners.append(collector)
    return collector


async def close() -> None:
    if steps.cache_info().currsize:
        closing = steps()
        steps.cache_clear()
        await closing.close()
