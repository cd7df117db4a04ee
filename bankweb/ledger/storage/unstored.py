"""Holds the bank's answers to transactions until the site's database has stored them.

By the time an answer is stored, the money has already moved. So the client must get its answer even if the
database is locked, full or unreachable. :meth:`Unstored.store` waits up to :data:`WAIT_S` for the write. If
the write has not succeeded by then, it is retried in the background.

Until it is stored, an answer is *pending*, and can be looked up here by its transaction id or its
Idempotency-Key. After a failed write, the answer is also saved in a file (:class:`Spill`).
If the site restarts, its next process reads that file and resumes the retries.
"""

import asyncio
import datetime
import logging
import sqlite3
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache, partial
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.ledger.storage import key_rows, outcome_rows
from bankweb.ledger.storage.batch_rows import StoredBatch
from bankweb.ledger.storage.records import BatchEnded, Claiming, Record, TimedRecord, split_batch_results
from bankweb.rest.problems import unsent
from bankweb.runs.jobs import Jobs
from bankweb.store import Handler, StoreError, writer
from consensus.protocol.types import TxId
from consensus.storage.database import sync_fully

_log = logging.getLogger(__name__)

type Item = Record | BatchEnded | Claiming
"""A pending write, which is one of:

* :class:`Record`: the answer to a single transaction.
* :class:`BatchEnded`: the answer to a batch.
* :class:`Claiming`: a request's claim on an Idempotency-Key. The write vacates the key, because the request
  had no effect.
"""

WAIT_S: Final = 1.0
"""The longest time that an answer waits for the database."""
RETRY_S: Final = 1.0
"""The pause before the first retry. It doubles after each failure, up to :data:`RETRY_MAX_S`."""
RETRY_MAX_S: Final = 8.0
BYTES_MAX: Final = 256 << 20
"""While the pending answers take more memory than this, the site refuses new transactions."""
FILE: Final = "unstored.sqlite3"


type _Change = tuple[str, bytes | None]
"""A name and its new body; None deletes the item."""


class Spill:
    """Named items of bytes in an SQLite file. A separate thread writes and syncs each change."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._queued_changes: SimpleQueue[_Change] = SimpleQueue()
        self._unwritten_changes: list[_Change] = []
        """Changes taken from the queue, oldest first. If a write fails, they stay here for the next write."""
        self._executor: ThreadPoolExecutor | None = None

    def load(self) -> dict[str, bytes]:
        """The stored items in insertion order. This blocks while it reads the file."""
        if not self._path.exists():
            return {}
        try:
            with closing(self._connect()) as connection:
                return dict(connection.execute("SELECT name, body FROM item ORDER BY rowid"))
        except sqlite3.Error as error:
            _log.error(
                "%s cannot be read, so answers from the previous site process may be missing: %s",
                self._path,
                error,
            )
            return {}

    async def change(self, name: str, body: bytes | None) -> None:
        """Store ``body`` under ``name``. If ``body`` is None, delete the item instead.

        Raises:
            sqlite3.Error: the write failed.
        """
        if self._executor is None:
            self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="site-spill")
        self._queued_changes.put((name, body))
        await asyncio.get_running_loop().run_in_executor(self._executor, self._write_changes)

    def close(self) -> None:
        executor, self._executor = self._executor, None
        if executor is not None:
            executor.shutdown()

    def _connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self._path)
        sync_fully(connection)
        connection.execute("CREATE TABLE IF NOT EXISTS item (name TEXT PRIMARY KEY, body BLOB NOT NULL)")
        return connection

    def _write_changes(self) -> None:
        """Write all waiting changes in one transaction. An earlier call may have written them already."""
        changes = self._unwritten_changes
        try:
            while True:
                changes.append(self._queued_changes.get_nowait())
        except Empty:
            if not changes:
                return
        # ``closing`` closes the connection; using ``connection`` itself as a context manager commits.
        with closing(self._connect()) as connection, connection:
            for name, body in changes:
                connection.execute("DELETE FROM item WHERE name = ?", (name,))
                if body is not None:
                    connection.execute("INSERT INTO item VALUES (?, ?)", (name, body))
        changes.clear()


class _Spilled(msgspec.Struct):
    item: Item
    created: datetime.datetime


class PendingWrite:
    """A pending write (``item``) and its bookkeeping.

    A later write with the same ``name`` replaces this one. ``size`` is in bytes. The callbacks in
    ``on_stored`` are called once the item is in the database.
    """

    __slots__ = ("created", "is_spilled", "item", "name", "on_stored", "size")

    def __init__(self, name: str, item: Item, created: datetime.datetime) -> None:
        self.name = name
        self.item = item
        self.created = created
        self.size = len(item.body) if isinstance(item, Record | BatchEnded) else 0
        self.on_stored: list[Callable[[], None]] = []
        self.is_spilled = False


class Unstored:
    """The answers that wait to be stored, including those in ``spill`` from the previous process."""

    def __init__(self, spill: Spill) -> None:
        self._spill = spill
        self._held: dict[str, PendingWrite] = {}
        """All pending writes, by name."""
        self._answer_by_tx: dict[str, TimedRecord] = {}
        self._pending_by_key: dict[tuple[str, str], PendingWrite] = {}
        self._to_retry: list[PendingWrite] = []
        self._retry_timer: asyncio.TimerHandle | None = None
        self._spill_deletions = Jobs("deletion from the spill file")
        self._pending_bytes = 0
        self._retry_delay_s = RETRY_S
        for name, body in spill.load().items():
            try:
                spill_entry = msgspec.msgpack.decode(body, type=_Spilled)
            except msgspec.DecodeError as error:
                _log.error("%s of %s cannot be read and is left there: %s", name, FILE, error)
                continue
            pending = PendingWrite(name, spill_entry.item, spill_entry.created)
            pending.is_spilled = True
            self._add_pending(pending)
            self._schedule_retry(pending)

    # --- storing -----------------------------------------------------------------------

    async def store(self, item: Item, on_stored: Callable[[], None] | None = None) -> bool:
        """Store ``item`` in the database. If that fails, hold it in memory and in the spill file, and retry.

        Returns whether the item would survive a restart of the site. That is false only if neither the
        database nor the spill file could be written.
        """
        pending = PendingWrite(_unique_name(item), item, datetime.datetime.now(datetime.UTC))
        if on_stored is not None:
            pending.on_stored.append(on_stored)
        previous = self._held.get(pending.name)
        if previous is not None and _is_final(previous.item) and not _is_final(item):
            # Never replace a final outcome with "unknown". The bank answers "unknown" once it has deleted its
            # record of the transaction.
            previous.on_stored += pending.on_stored
            return True
        self._add_pending(pending)
        try:
            async with asyncio.timeout(WAIT_S):
                await writer().put(_write_handler(item), item)
        except StoreError, TimeoutError:
            if self._is_current(pending):
                self._schedule_retry(pending)
                return await self._write_spill(pending)
        else:
            if self._is_current(pending):
                self._on_stored(pending)
        return True

    async def _write_spill(self, pending: PendingWrite) -> bool:
        pending.is_spilled = True
        try:
            async with asyncio.timeout(WAIT_S):
                await self._spill.change(
                    pending.name, msgspec.msgpack.encode(_Spilled(pending.item, pending.created))
                )
        except (sqlite3.Error, TimeoutError) as error:
            _log.error("%s is in memory only until the database takes it: %s", pending.name, error)
            return False
        return True

    def _is_current(self, pending: PendingWrite) -> bool:
        return self._held.get(pending.name) is pending

    def _add_pending(self, pending: PendingWrite) -> None:
        previous = self._held.pop(pending.name, None)
        if previous is not None:
            self._unindex(previous)
            pending.on_stored += previous.on_stored
            pending.is_spilled = previous.is_spilled
        self._pending_bytes += pending.size
        self._held[pending.name] = pending
        for transaction in _individual_records(pending.item):
            indexed_transaction, _ = self._answer_by_tx.get(transaction.tx, (None, None))
            # A final outcome is replaced only by another final outcome.
            if indexed_transaction is None or transaction.is_final or not indexed_transaction.is_final:
                self._answer_by_tx[transaction.tx] = (transaction, pending.created)
        if (key := _actor_and_key(pending.item)) is not None:
            self._pending_by_key[key] = pending

    def _unindex(self, pending: PendingWrite) -> None:
        self._pending_bytes -= pending.size
        for transaction in _individual_records(pending.item):
            indexed_transaction, _ = self._answer_by_tx.get(transaction.tx, (None, None))
            if indexed_transaction is transaction:
                del self._answer_by_tx[transaction.tx]
        key = _actor_and_key(pending.item)
        if key is not None and self._pending_by_key.get(key) is pending:
            del self._pending_by_key[key]

    def _on_stored(self, pending: PendingWrite) -> None:
        self._retry_delay_s = RETRY_S
        del self._held[pending.name]
        self._unindex(pending)
        for callback in pending.on_stored:
            callback()
        if pending.is_spilled:
            self._spill_deletions.start(self._delete_from_spill(pending.name))

    async def _delete_from_spill(self, name: str) -> None:
        try:
            await self._spill.change(name, None)
        except sqlite3.Error as error:
            _log.warning("%s stays in %s, and is stored once more by the next process: %s", name, FILE, error)

    def _schedule_retry(self, pending: PendingWrite) -> None:
        self._to_retry.append(pending)
        if self._retry_timer is None:
            self._retry_timer = asyncio.get_running_loop().call_later(self._retry_delay_s, self.retry)
            self._retry_delay_s = min(2 * self._retry_delay_s, RETRY_MAX_S)

    def retry(self) -> None:
        if self._retry_timer is not None:
            self._retry_timer.cancel()
            self._retry_timer = None
        failed_writes, self._to_retry = self._to_retry, []
        for pending in failed_writes:
            if self._is_current(pending):
                write_future = writer().put(_write_handler(pending.item), pending.item)
                write_future.add_done_callback(partial(self._on_retry_done, pending))

    def _on_retry_done(self, pending: PendingWrite, write_future: asyncio.Future[Any]) -> None:
        if not self._is_current(pending):
            return
        if write_future.cancelled() or write_future.exception() is not None:
            self._schedule_retry(pending)
        else:
            self._on_stored(pending)

    async def flush(self) -> None:
        """Write all pending answers to the database now, so that none is held only in memory.

        Raises:
            StoreError: the database write failed.
        """
        for pending in list(self._held.values()):
            if self._is_current(pending):
                await writer().write(_write_handler(pending.item), pending.item)
            if self._is_current(pending):
                self._on_stored(pending)
        await self._spill_deletions.join()

    async def close(self) -> None:
        """Stop retrying. The site's next process resumes the retries from the spill file."""
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        await self._spill_deletions.join()
        await asyncio.to_thread(self._spill.close)

    # --- finding -----------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._held)

    def require_room(self) -> None:
        if self._pending_bytes > BYTES_MAX:
            cause = "the site's database has stored nothing for too long"
            raise unsent("overloaded", cause, "send it again", {"reason": "overloaded"}, did="done")

    def find(self, tx: str) -> TimedRecord | None:
        """A pending transaction by its id. For the results inside a batch, use :meth:`find_batch`."""
        return self._answer_by_tx.get(tx)

    def newest(self) -> list[TimedRecord]:
        return list(reversed(self._answer_by_tx.values()))

    def find_batch(self, tx_id: TxId) -> StoredBatch | None:
        """Like :func:`batch_rows.find_batch`, for the pending batches."""
        session, number = tx_id.session.hex(), tx_id.number
        for pending in self._held.values():
            if not isinstance(pending.item, BatchEnded):
                continue
            # A span is a range of transaction numbers in one session. Its results start at first_index.
            for span_session, first_number, last_number, first_index in pending.item.spans:
                if span_session == session and first_number <= number <= last_number:
                    batch, index = pending.item, first_index + number - first_number
                    is_keyed = batch.claim is not None
                    return StoredBatch(
                        split_batch_results(batch.body),
                        batch.legs,
                        batch.incarnation,
                        batch.bank,
                        is_keyed,
                        pending.created,
                        index,
                    )
        return None

    def under_key(self, actor: str, key: str) -> Item | None:
        pending = self._pending_by_key.get((actor, key))
        return None if pending is None else pending.item


def _write_handler(item: Item) -> Handler:
    match item:
        case Record():
            return outcome_rows.store_transactions
        case BatchEnded():
            return outcome_rows.store_batches
        case Claiming():
            return key_rows.release


def _unique_name(item: Item) -> str:
    match item:
        case Record():
            return item.tx
        case BatchEnded():
            if not item.spans:
                return "batch"
            session, first_number, _, _ = item.spans[0]
            return f"batch {session}-{first_number}"
        case Claiming():
            return f"release {item.tx_ids}"


def _is_final(item: Item) -> bool:
    return isinstance(item, Record) and item.is_final


def _individual_records(item: Item) -> Sequence[Record]:
    match item:
        case Record():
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
    return Unstored(Spill(settings.BANK_DATA / FILE))


async def close() -> None:
    """Close this process's :class:`Unstored`, if it exists. A new instance will reload the spill file."""
    if unstored.cache_info().currsize:
        await unstored().close()
        unstored.cache_clear()
