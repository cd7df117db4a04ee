"""Holds the bank's answers to transactions until the site's database has stored them.

By the time an answer is stored, the money has already moved. So a database that is locked, full or
unreachable must not change the answer. :meth:`Unstored.keep` waits up to :data:`WAIT_S` for the write, then
retries in the background until it succeeds. Until then, the answer can be looked up here by its transaction
id or its Idempotency-Key. It is also written to a spill file (:mod:`bankweb.ledger.spill`), which the next
process reads.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
import sqlite3
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.ledger import records
from bankweb.ledger.records import BatchEnded, Claiming, Ended
from bankweb.ledger.spill import Spill
from bankweb.rest.problems import Problem
from bankweb.store import Handler, StoreError, writer
from consensus.protocol.types import TxId

_log = logging.getLogger(__name__)

Item = Ended | BatchEnded | Claiming
"""A pending write. A :class:`Claiming` means: release this key, because its request had no effect."""

WAIT_S: Final = 1.0
"""The longest time that an answer waits for the database."""
RETRY_S: Final = 1.0
"""The pause before the second attempt; it doubles after each failure, up to the maximum."""
RETRY_MAX_S: Final = 8.0
BYTES_MAX: Final = 256 << 20
"""While the pending answers take more memory than this, the site refuses new transactions."""
FILE: Final = "unstored.sqlite3"


TimedEnded = tuple[Ended, datetime.datetime]
"""A transaction and when it was answered."""


class _Spilled(msgspec.Struct):
    item: Item
    created: datetime.datetime


class Held:
    """An item waiting to be stored. ``on_stored`` is called once it is in the database."""

    __slots__ = ("created", "is_spilled", "item", "name", "on_stored", "size")

    def __init__(self, name: str, item: Item, created: datetime.datetime) -> None:
        self.name = name
        self.item = item
        self.created = created
        self.size = len(item.body) if isinstance(item, Ended | BatchEnded) else 0
        self.on_stored: list[Callable[[], None]] = []
        self.is_spilled = False


class Unstored:
    """The answers that wait to be stored, including those in ``spill`` from the previous process."""

    def __init__(self, spill: Spill) -> None:
        self._spill = spill
        self._held: dict[str, Held] = {}
        self._by_tx: dict[str, TimedEnded] = {}
        self._by_key: dict[tuple[str, str], Held] = {}
        self._to_retry: list[Held] = []
        self._timer: asyncio.TimerHandle | None = None
        self._spill_deletions: set[asyncio.Task[None]] = set()
        self._held_bytes = 0
        self._retry_delay_s = RETRY_S
        for name, body in spill.load().items():
            try:
                spilled = msgspec.msgpack.decode(body, type=_Spilled)
            except msgspec.DecodeError as error:
                _log.error("%s of %s cannot be read and is left there: %s", name, FILE, error)
                continue
            held = Held(name, spilled.item, spilled.created)
            held.is_spilled = True
            self._hold(held)
            self._schedule_retry(held)

    # --- keeping -----------------------------------------------------------------------

    async def keep(self, item: Item, on_stored: Callable[[], None] | None = None) -> bool:
        """Store ``item`` in the database. If that fails, hold it in memory and in the spill file, and retry.

        Returns whether the next process would find the item. That is false if the spill file could not be
        written either.
        """
        held = Held(_unique_name(item), item, datetime.datetime.now(datetime.UTC))
        if on_stored is not None:
            held.on_stored.append(on_stored)
        previous = self._held.get(held.name)
        if previous is not None and _is_final(previous.item) and not _is_final(item):
            # Never replace a final outcome with "unknown", which the bank returns after it has deleted the
            # outcome.
            previous.on_stored += held.on_stored
            return True
        self._hold(held)
        try:
            async with asyncio.timeout(WAIT_S):
                await writer().put(_handler(item), item)
        except (StoreError, TimeoutError):
            if self._is_current(held):
                self._schedule_retry(held)
                return await self._write_spill(held)
        else:
            if self._is_current(held):
                self._stored(held)
        return True

    async def _write_spill(self, held: Held) -> bool:
        held.is_spilled = True
        try:
            async with asyncio.timeout(WAIT_S):
                await self._spill.change(held.name, msgspec.msgpack.encode(_Spilled(held.item, held.created)))
        except (sqlite3.Error, TimeoutError) as error:
            _log.error("%s is in memory only until the database takes it: %s", held.name, error)
            return False
        return True

    def _is_current(self, held: Held) -> bool:
        """Whether ``held`` has not been replaced by a later answer."""
        return self._held.get(held.name) is held

    def _hold(self, held: Held) -> None:
        previous = self._held.pop(held.name, None)
        if previous is not None:
            self._unindex(previous)
            held.on_stored += previous.on_stored
            held.is_spilled = previous.is_spilled
        self._held_bytes += held.size
        self._held[held.name] = held
        for ended in _individual_records(held.item):
            indexed, _ = self._by_tx.get(ended.tx, (None, None))
            if indexed is None or ended.is_final or not indexed.is_final:
                self._by_tx[ended.tx] = (ended, held.created)
        if (key := _actor_and_key(held.item)) is not None:
            self._by_key[key] = held

    def _unindex(self, held: Held) -> None:
        self._held_bytes -= held.size
        for ended in _individual_records(held.item):
            indexed, _ = self._by_tx.get(ended.tx, (None, None))
            if indexed is ended:
                del self._by_tx[ended.tx]
        key = _actor_and_key(held.item)
        if key is not None and self._by_key.get(key) is held:
            del self._by_key[key]

    def _stored(self, held: Held) -> None:
        """Forget ``held`` now that the database has it, and call its callbacks."""
        self._retry_delay_s = RETRY_S
        del self._held[held.name]
        self._unindex(held)
        for callback in held.on_stored:
            callback()
        if held.is_spilled:
            task = asyncio.get_running_loop().create_task(self._delete_from_spill(held.name))
            self._spill_deletions.add(task)
            task.add_done_callback(self._spill_deletions.discard)

    async def _delete_from_spill(self, name: str) -> None:
        try:
            await self._spill.change(name, None)
        except sqlite3.Error as error:
            _log.warning("%s stays in %s, and is stored once more by the next process: %s", name, FILE, error)

    def _schedule_retry(self, held: Held) -> None:
        self._to_retry.append(held)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._retry_delay_s, self.retry)
            self._retry_delay_s = min(2 * self._retry_delay_s, RETRY_MAX_S)

    def retry(self) -> None:
        """Try failed writes again."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        failed, self._to_retry = self._to_retry, []
        for held in failed:
            if self._is_current(held):
                written = writer().put(_handler(held.item), held.item)
                written.add_done_callback(partial(self._on_retry_done, held))

    def _on_retry_done(self, held: Held, written: asyncio.Future[Any]) -> None:
        if not self._is_current(held):
            return
        if written.cancelled() or written.exception() is not None:
            self._schedule_retry(held)
        else:
            self._stored(held)

    async def close(self) -> None:
        """Stop trying; the next process continues."""
        if self._timer is not None:
            self._timer.cancel()
        await asyncio.gather(*self._spill_deletions, return_exceptions=True)
        await asyncio.to_thread(self._spill.close)

    # --- finding -----------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._held)

    def require_room(self) -> None:
        """Make sure that one more answer can be held.

        Raises:
            Problem: there is no room (503); nothing was done.
        """
        if self._held_bytes > BYTES_MAX:
            detail = "the site's database has stored nothing for too long; nothing was done, send it again"
            raise Problem("overloaded", detail)

    def find(self, tx: str) -> TimedEnded | None:
        """A pending transaction by its id. For the results inside a batch, use :meth:`find_in_batch`."""
        return self._by_tx.get(tx)

    def newest(self) -> list[TimedEnded]:
        """All transactions that :meth:`find` can return, newest first."""
        return list(reversed(self._by_tx.values()))

    def find_in_batch(self, tx_id: TxId) -> tuple[Any, datetime.datetime] | None:
        """The result of a transaction in a pending batch, and its time; None if there is none."""
        session, number = tx_id.session.hex(), tx_id.number
        for held in self._held.values():
            if not isinstance(held.item, BatchEnded):
                continue
            for span_session, first, last, offset in held.item.spans:
                if span_session == session and first <= number <= last:
                    return records.batch_result_at(held.item.body, offset + number - first), held.created
        return None

    def under_key(self, actor: str, key: str) -> Item | None:
        """The pending answer or release for an Idempotency-Key."""
        held = self._by_key.get((actor, key))
        return None if held is None else held.item


def _handler(item: Item) -> Handler:
    match item:
        case Ended():
            return records.end
        case BatchEnded():
            return records.end_batch
        case Claiming():
            return records.release


def _unique_name(item: Item) -> str:
    match item:
        case Ended():
            return item.tx
        case BatchEnded():
            if not item.spans:
                return "batch"
            session, first_number, _, _ = item.spans[0]
            return f"batch {session}-{first_number}"
        case Claiming():
            return f"release {item.tx_ids}"


def _is_final(item: Item) -> bool:
    return isinstance(item, Ended) and item.is_final


def _individual_records(item: Item) -> Sequence[Ended]:
    """The transactions of ``item`` that are stored as individual rows."""
    match item:
        case Ended():
            return (item,)
        case BatchEnded():
            return item.singles
        case Claiming():
            return ()


def _actor_and_key(item: Item) -> tuple[str, str] | None:
    if isinstance(item, Claiming):
        return item.actor, item.key
    return None if item.claim is None else (item.claim.actor, item.claim.key)


@cache
def unstored() -> Unstored:
    """The unstored answers of this process."""
    return Unstored(Spill(settings.BANK_DATA / FILE))


async def close() -> None:
    """Close the holder of unstored answers; the next use loads the remaining answers."""
    if unstored.cache_info().currsize:
        await unstored().close()
        unstored.cache_clear()
