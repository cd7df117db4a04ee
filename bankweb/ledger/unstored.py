"""Holds answers until the site's database has stored them.

Money has moved before its answer is stored, so a database that is locked, full or unreachable must not
change the answer. :meth:`Unstored.keep` tries for :data:`WAIT_S`, then continues in the background until it
succeeds. Meanwhile the answer is found here, by its id and by its Idempotency-Key, and in a file
(:mod:`bankweb.ledger.spill`), which the next process reads.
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
"""A :class:`Claiming` here is a key to release, because nothing was done under it."""

WAIT_S: Final = 1.0
"""The longest time that an answer waits for the database."""
RETRY_S: Final = 1.0
"""The pause before the second attempt; it doubles after each failure, up to the maximum."""
RETRY_MAX_S: Final = 8.0
BYTES_MAX: Final = 256 << 20
"""With more than this in memory, the site sends no further transactions."""
FILE: Final = "unstored.sqlite3"


Known = tuple[Ended, datetime.datetime]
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
        self._by_tx: dict[str, Known] = {}
        self._by_key: dict[tuple[str, str], Held] = {}
        self._failed: list[Held] = []
        self._timer: asyncio.TimerHandle | None = None
        self._discards: set[asyncio.Task[None]] = set()
        self._bytes = 0
        self._wait_s = RETRY_S
        for name, body in spill.load().items():
            try:
                left = msgspec.msgpack.decode(body, type=_Spilled)
            except msgspec.DecodeError as error:
                _log.error("%s of %s cannot be read and is left there: %s", name, FILE, error)
                continue
            held = Held(name, left.item, left.created)
            held.is_spilled = True
            self._hold(held)
            self._again(held)

    # --- keeping -----------------------------------------------------------------------

    async def keep(self, item: Item, on_stored: Callable[[], None] | None = None) -> bool:
        """Store ``item``: in the database, or in memory and on the disk until the database takes it.

        Returns whether the next process would find it; False while no disk has room.
        """
        held = Held(_name(item), item, datetime.datetime.now(datetime.UTC))
        if on_stored is not None:
            held.on_stored.append(on_stored)
        before = self._held.get(held.name)
        if before is not None and _is_final(before.item) and not _is_final(item):
            # The bank deletes outcomes that this site has, so a later request may not get them.
            before.on_stored += held.on_stored
            return True
        self._hold(held)
        try:
            async with asyncio.timeout(WAIT_S):
                await writer().put(_handler(item), item)
        except (StoreError, TimeoutError):
            if self._is_current(held):
                self._again(held)
                return await self._spill_over(held)
        else:
            if self._is_current(held):
                self._stored(held)
        return True

    async def _spill_over(self, held: Held) -> bool:
        held.is_spilled = True
        try:
            async with asyncio.timeout(WAIT_S):
                await self._spill.change(held.name, msgspec.msgpack.encode(_Spilled(held.item, held.created)))
        except (sqlite3.Error, TimeoutError) as error:
            _log.error("%s is in memory only until the database takes it: %s", held.name, error)
            return False
        return True

    def _is_current(self, held: Held) -> bool:
        """Whether no later answer has replaced it."""
        return self._held.get(held.name) is held

    def _hold(self, held: Held) -> None:
        before = self._held.pop(held.name, None)
        if before is not None:
            self._forget(before)
            held.on_stored += before.on_stored
            held.is_spilled = before.is_spilled
        self._bytes += held.size
        self._held[held.name] = held
        for single in _singles(held.item):
            if single.is_final or not self._by_tx.get(single.tx, (single,))[0].is_final:
                self._by_tx[single.tx] = (single, held.created)
        if (key := _key(held.item)) is not None:
            self._by_key[key] = held

    def _forget(self, held: Held) -> None:
        self._bytes -= held.size
        for single in _singles(held.item):
            if self._by_tx.get(single.tx, (None,))[0] is single:
                del self._by_tx[single.tx]
        key = _key(held.item)
        if key is not None and self._by_key.get(key) is held:
            del self._by_key[key]

    def _stored(self, held: Held) -> None:
        self._wait_s = RETRY_S
        del self._held[held.name]
        self._forget(held)
        for call in held.on_stored:
            call()
        if held.is_spilled:
            task = asyncio.get_running_loop().create_task(self._discard(held.name))
            self._discards.add(task)
            task.add_done_callback(self._discards.discard)

    async def _discard(self, name: str) -> None:
        try:
            await self._spill.change(name, None)
        except sqlite3.Error as error:
            _log.warning("%s stays in %s, and is stored once more by the next process: %s", name, FILE, error)

    def _again(self, held: Held) -> None:
        self._failed.append(held)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._wait_s, self.retry)
            self._wait_s = min(2 * self._wait_s, RETRY_MAX_S)

    def retry(self) -> None:
        """Try failed writes again."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        failed, self._failed = self._failed, []
        for held in failed:
            if self._is_current(held):
                written = writer().put(_handler(held.item), held.item)
                written.add_done_callback(partial(self._on_retry_done, held))

    def _on_retry_done(self, held: Held, written: asyncio.Future[Any]) -> None:
        if not self._is_current(held):
            return
        if written.cancelled() or written.exception() is not None:
            self._again(held)
        else:
            self._stored(held)

    async def close(self) -> None:
        """Stop trying; the next process continues."""
        if self._timer is not None:
            self._timer.cancel()
        await asyncio.gather(*self._discards, return_exceptions=True)
        await asyncio.to_thread(self._spill.close)

    # --- finding -----------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._held)

    def require_room(self) -> None:
        """Make sure that one more answer can be held.

        Raises:
            Problem: there is no room (503); nothing was done.
        """
        if self._bytes > BYTES_MAX:
            detail = "the site's database has taken no answers for too long; nothing was done, send it again"
            raise Problem("overloaded", detail)

    def find(self, tx: str) -> Known | None:
        """A transaction by its id, unless it is part of a batch."""
        return self._by_tx.get(tx)

    def newest(self) -> list[Known]:
        """All transactions that :meth:`find` can return, newest first."""
        return list(reversed(self._by_tx.values()))

    def find_in_batch(self, tx_id: TxId) -> tuple[Any, datetime.datetime] | None:
        """As :func:`bankweb.ledger.records.find_in_batch`."""
        session, number = tx_id.session.hex(), tx_id.number
        for held in self._held.values():
            if not isinstance(held.item, BatchEnded):
                continue
            for of, first, last, place in held.item.spans:
                if of == session and first <= number <= last:
                    return records.item_of(held.item.body, place + number - first), held.created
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


def _name(item: Item) -> str:
    match item:
        case Ended():
            return item.tx
        case BatchEnded():
            return "batch {}-{}".format(*item.spans[0]) if item.spans else "batch"
        case Claiming():
            return f"release {item.tx_ids}"


def _is_final(item: Item) -> bool:
    return isinstance(item, Ended) and item.is_final


def _singles(item: Item) -> Sequence[Ended]:
    """The transactions that each get a row."""
    match item:
        case Ended():
            return (item,)
        case BatchEnded():
            return item.singles
        case Claiming():
            return ()


def _key(item: Item) -> tuple[str, str] | None:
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
