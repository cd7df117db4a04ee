"""``transfer_many``: cuts a call into bulks, and sends again what a bulk left out (docs/protocol/bulks.md).

A *lane* is the transfers of a call from one cluster to one cluster. It has one bulk in flight at a time,
which keeps its order. A transfer is sent under a new id only once its last id is known to have left it out.
"""

from __future__ import annotations

import asyncio
import time
import zlib
from array import array
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from typing import Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from consensus.client.arguments import INT_MAX, check_columns, check_seconds
from consensus.client.bulks import Bulks, Flight, Progress, Save, codes_of, decode_progress
from consensus.client.errors import ClientError
from consensus.client.resolves import PendingResolve
from consensus.client.results import UNKNOWN, WRONG_SECRET, BulkResult, Run, TxResult
from consensus.client.session import OnDone, Pending, Session
from consensus.protocol.messages.bulk import BULK_MAX, NOT_RUN, SubmitBulk
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import AMOUNT_MAX, KEPT_PREFIX, AccountId, ClusterId, TxId

WINDOW: Final = 65_536
"""A call sorts this many transfers into lanes at a time."""
TURN_S: Final = 0.25
"""How long an unanswered bulk holds up the others."""
SMALL: Final = 256
SINGLES_S: Final = 1.0
"""After a cluster has refused bulks, it gets single transfers for this long."""
PAUSE_S: Final = 0.005
_FINAL: Final = (Status.COMMITTED, Status.INSUFFICIENT_FUNDS, Status.UNKNOWN_ACCOUNT, Status.INVALID)

Integers = NDArray[np.int64]


class Transfers(NamedTuple):
    pairs: Integers
    """A row (sender, receiver) for each transfer."""
    amounts: Integers


def check_transfers(senders: object, receivers: object, amounts: object) -> Transfers:
    """Copy the columns. Only what is not plainly valid goes through the slower :func:`check_columns`."""
    columns = senders, receivers, amounts
    if all(map(_has_only_integers, columns)):
        with suppress(OverflowError, ValueError):  # too large, or of different lengths
            table = np.array(columns, np.int64)
            is_valid = (table[0] != table[1]) & (table[2] >= 1) & (table[2] <= AMOUNT_MAX)
            if is_valid.all() and table.min() >= -INT_MAX and table.max() <= INT_MAX:
                return Transfers(table[:2].T.copy(), table[2])
    table = np.array(check_columns(*columns), np.int64)
    return Transfers(table[:2].T.copy(), table[2])


def _has_only_integers(column: object) -> bool:
    if type(column) is np.ndarray:
        return column.ndim == 1 and column.dtype.kind == "i"
    return isinstance(column, list | tuple) and {*map(type, column)} == {int}


class Lane(NamedTuple):
    home: ClusterId
    to: ClusterId


class Call:
    """One ``transfer_many``; without ``transfers``, one ``resolve_many``."""

    def __init__(
        self,
        bulks: Bulks,
        transfers: Transfers | None,
        progress: bytes | None,
        deadline_s: float | None,
        save: Save | None = None,
        keep: bool = False,
    ) -> None:
        self._bulks = bulks
        self._host = host = bulks.host
        self._pairs, self._amounts = transfers or check_transfers([], [], [])
        self._senders, self._receivers = (array("q", column.tobytes()) for column in self._pairs.T)
        checksum = zlib.crc32(np.append(self._pairs, self._amounts).astype("<i8").data)
        if transfers is not None and progress is None:
            start = Progress(checksum, bytes([NOT_RUN]) * len(self._amounts), [])
        else:
            start = decode_progress(progress)
            if transfers is not None and (start.checksum, len(start.codes)) != (checksum, len(self._amounts)):
                raise ValueError("resume: this is the progress of other transfers")
        self._checksum = start.checksum
        self._codes = np.frombuffer(start.codes, np.uint8).copy()
        self._flights = {flight.id: flight for flight in start.flights}
        self._runs: list[Run] = []
        self._failure: tuple[str | None, str] = (None, "")
        """The reason and the detail, once a lane has given up. Then none begins: a flight may be open."""
        self._incarnation = host.incarnation
        self._prefix = KEPT_PREFIX if keep else b"bulk"
        self._started_s = host.now()
        self._patience_s = host.topology.timings.client_deadline_ms / 1e3
        self._until_s = float("inf")
        if deadline_s is not None:
            self._patience_s = check_seconds(deadline_s)
            self._until_s = self._started_s + self._patience_s
        self._save = save
        self._saving = asyncio.Lock()
        self._is_saved = True
        self._save_error: BaseException | None = None
        self._guards: list[tuple[Session, int, ClusterId]] = []
        """Unused numbers below outcomes that are not saved yet. They keep the nodes from deleting these."""

    async def run(self) -> BulkResult:
        try:
            await asyncio.gather(*map(self._resolve, list(self._flights.values())))
            for start in range(0, len(self._senders), WINDOW):
                await self._run_window(start)
            await self._save_progress()
        finally:
            # These sessions can never settle past what is left here, so later calls must use others.
            for session_id in [tx.session for tx in self._flights] + [guard[0].id for guard in self._guards]:
                if (session := self._host.session(session_id)) is not None:
                    self._bulks.sessions.retire(session)
        progress = self._progress()
        latency_ms = (self._host.now() - self._started_s) * 1e3
        return BulkResult(codes_of(progress), *self._failure, progress, self._runs, latency_ms)

    async def _run_window(self, start: int) -> None:
        """Sort the transfers into lanes and run these, again if accounts turn out to have moved."""
        window = self._codes[start : start + WINDOW]
        while not self._failure[0] and len(rows := start + np.flatnonzero(window == NOT_RUN)):
            tasks = []
            for lane, lane_rows in self._lanes_of(rows).items():
                if lane.home and lane.to:
                    tasks.append(asyncio.create_task(self._run_lane(lane, lane_rows)))
                else:
                    self._codes[lane_rows], self._is_saved = Status.UNKNOWN_ACCOUNT, False
            try:
                await asyncio.gather(*tasks)
            finally:
                for task in tasks:
                    task.cancel()

    def _lanes_of(self, rows: Integers) -> dict[Lane, Integers]:
        """Cluster 0 stands for an account that does not exist."""
        pairs = self._pairs.take(rows, axis=0).clip(0, self._host.topology.accounts + 1)
        accounts, indexes = _distinct(pairs)
        clusters, owners = _distinct(np.array(self._host.directory.owners(accounts), np.int64))
        keys = owners[indexes[:, 0]] * len(clusters) + owners[indexes[:, 1]]
        lanes = [Lane(home, to) for home in clusters for to in clusters]
        return {lanes[key]: rows[keys == key] for key in np.flatnonzero(np.bincount(keys))}

    async def _run_lane(self, lane: Lane, rows: Integers) -> None:
        """Run ``rows`` until they are done, the bank makes no progress, or one belongs to another lane."""
        host, codes = self._host, self._codes
        size = BULK_MAX
        singles_until_s = 0.0
        failures, wasted_s, age_us = 0, 0.0, 0
        while len(rows):
            if not failures:
                wasted_s, age_us = 0.0, 0
            # A single transfer can wait in a lock queue, and can abort for the sake of its receiver.
            is_bulk = size > 1 and host.now() >= singles_until_s
            bulk = self._bulk_of(lane, rows[:size]) if is_bulk else None
            step = self._independent(rows[:size]) if bulk is None else rows[: len(bulk.amounts)]
            results, age_us = await self._send(lane, array("q", step.tobytes()), bulk, age_us)
            left_out = step[codes[step] == NOT_RUN]
            rows = np.concatenate((left_out, rows[len(step) :]))
            stuck = next((r for r in results if r.outcome == UNKNOWN or r.reason == WRONG_SECRET), None)
            if stuck is not None:
                self._failure = _why(stuck)
            if (
                stuck is not None
                or not results
                or (len(left_out) and self._lanes_of(left_out).keys() != {lane})
            ):
                return
            if len(left_out) < len(step):
                failures, size = 0, min(BULK_MAX, 4 * size)
            elif results[0].reason == "unsupported" and is_bulk:
                singles_until_s = host.now() + SINGLES_S
            else:
                failures += 1
                pause_s = PAUSE_S * min(failures, 20)
                wasted_s += results[0].latency_ms / 1e3 + pause_s  # waiting for a turn does not count
                if wasted_s >= self._patience_s:
                    self._failure = _why(results[0])
                    return
                if failures > 1:  # a smaller bulk needs fewer accounts to be free at once
                    size = max(1, len(step) // 4)
                await asyncio.sleep(pause_s)

    def _bulk_of(self, lane: Lane, rows: Integers) -> SubmitBulk:
        """As many of the first ``rows`` as fit a slot. The id and the age are still missing."""
        while True:
            accounts, indexes = _distinct(self._pairs.take(rows, axis=0))
            pairs, amounts = indexes.astype("<u2").tobytes(), self._amounts[rows].tolist()
            bulk = SubmitBulk(b"", 0, 0, lane.to, 0, accounts, pairs, amounts)
            fullness = bulk.fullness(self._host.topology.limits.batch_bytes, lane.home == lane.to)
            if fullness <= 1:
                return bulk
            rows = rows[: int(0.95 * len(rows) / fullness)]

    def _independent(self, rows: Integers) -> Integers:
        """The first rows, as far as they share no account, so that their order does not matter."""
        accounts: set[AccountId] = set()
        for count, row in enumerate(rows):
            accounts |= {self._senders[row], self._receivers[row]}
            if len(accounts) < 2 * (count + 1):
                return rows[:count]
        return rows

    async def _send(
        self, lane: Lane, rows: Sequence[int], bulk: SubmitBulk | None, age_us: int
    ) -> tuple[list[TxResult], int]:
        """Send ``rows`` as ``bulk``, or as single transfers, and record their statuses.

        Returns the results, of which there are none if the call must end, and the age for the next attempt.
        """
        if self._must_end():
            return [], 0
        # A session for each cluster, so that one which is down does not keep the others from settling.
        session = self._host.session_for(self._prefix + lane.home.to_bytes(2))
        guard = (session, session.reserve(), lane.home)
        parts = [(0, rows)] if bulk else [(self._senders[row], [row]) for row in rows]
        flights = [Flight(TxId(session.id, session.reserve()), lane.home, *part) for part in parts]
        self._flights |= {flight.id: flight for flight in flights}
        self._is_saved = False
        futures: list[asyncio.Future[TxResult]] = []
        # Another process can resolve an id only in a cluster that has opened its session.
        payers, timeout_s = [self._senders[rows[0]]], self._timeout_s()
        if self._save and not await self._host.wait_open(flights[0].id, payers, timeout_s=timeout_s):
            outage = self._bulks.channels[lane.home].outage
            self._failure = ("unavailable", outage.no_majority_message(self._host.now()))
        else:
            await self._save_progress()
            async with AsyncExitStack() as turn:
                if bulk and lane.home != lane.to:
                    await turn.enter_async_context(self._bulks.turn(set(bulk.accounts)))
                elif bulk and len(rows) > SMALL:
                    await turn.enter_async_context(self._bulks.places[lane.home])
                if not self._must_end() and self._host.session(session.id) is session:
                    age_us = age_us or time.time_ns() // 1_000
                    futures = [self._submit(session, flight, lane, bulk, age_us) for flight in flights]
                    await asyncio.wait(futures, timeout=TURN_S)
        results = [await future for future in futures]
        for flight in flights[len(results) :]:  # never sent
            del self._flights[flight.id]
            session.settle(flight.id.number)
        for flight, result in zip(flights, results, strict=False):
            self._record(flight, result)
        self._is_saved = False
        if not any(flight.id in self._flights for flight in flights):
            self._guards.append(guard)
        if self._save is None:
            await self._save_progress()
        return results, age_us

    def _must_end(self) -> bool:
        host = self._host
        try:
            host.require_running()
        except ClientError:
            self._failure = ("closed", "the client was closed")
            return True
        self._incarnation = self._incarnation or host.incarnation
        if host.incarnation != self._incarnation:
            self._failure = ("reset", "the bank was reset or restored during the call")
        elif host.now() >= self._until_s:
            self._failure = self._failure if self._failure[0] else ("deadline", "the time was up")
        else:
            return False
        return True

    def _timeout_s(self) -> float:
        return min(self._patience_s, self._until_s - self._host.now())

    def _submit(
        self, session: Session, flight: Flight, lane: Lane, bulk: SubmitBulk | None, age_us: int
    ) -> asyncio.Future[TxResult]:
        number, now, row = flight.id.number, self._host.now(), flight.rows[0]
        amount = int(self._amounts[row])
        legs = () if bulk else (self._senders[row], -amount, self._receivers[row], amount)
        future, on_done = _future()
        clusters = tuple(dict.fromkeys(lane))
        pending = Pending(
            Item(number, legs, (), age_us), session, clusters, on_done, now, now + self._timeout_s()
        )
        if bulk:
            pending.bulk = msgspec.structs.replace(bulk, session=session.id, number=number, age_us=age_us)
        session.pending[number] = pending
        self._host.route(pending)
        return future

    async def _resolve(self, flight: Flight) -> None:
        future, on_done = _future()
        now = self._host.now()
        if flight.cluster not in self._bulks.channels:  # added to the bank, which this client has yet to hear
            self._failure = ("unavailable", f"this client does not know cluster {flight.cluster}")
            return
        until_s = now + self._timeout_s()
        self._bulks.resolves.submit(
            PendingResolve(flight.id, (flight.cluster,), (), [on_done], now, until_s, payer=flight.payer)
        )
        result = await future
        self._record(flight, result)
        if result.outcome == UNKNOWN:
            self._failure = _why(result)

    def _record(self, flight: Flight, result: TxResult) -> None:
        if result.outcome == UNKNOWN:
            return
        del self._flights[flight.id]
        self._is_saved = False
        outcome, codes, rows = result.stored, self._codes, np.asarray(flight.rows)
        if outcome is None:  # refused
            return
        codes[rows[: len(outcome.statuses)]] = np.frombuffer(outcome.statuses, np.uint8)
        if flight.payer and outcome.status in _FINAL:
            codes[flight.rows[0]] = outcome.status
        self._runs.append(Run(flight.rows, result, not flight.payer, self._senders, self._receivers))

    def _progress(self) -> bytes:
        flights = [flight._replace(rows=list(flight.rows)) for flight in self._flights.values()]
        data = msgspec.msgpack.encode(Progress(self._checksum, bytes(self._codes), flights))
        return zlib.crc32(data).to_bytes(4) + data

    async def _save_progress(self) -> None:
        """Save, together with the lanes that wait for the same, and release the outcomes that are saved."""
        async with self._saving:
            if self._save_error is not None:
                raise self._save_error
            if self._is_saved:
                return
            self._is_saved, guard_count = True, len(self._guards)
            if self._save is not None:
                try:
                    await self._save(self._progress())
                except BaseException as error:  # also a cancellation: the other lanes must not go on
                    self._save_error = error
                    raise
            for session, number, cluster in self._guards[:guard_count]:
                session.settle(number)
                self._bulks.release_later(session, cluster)
            del self._guards[:guard_count]


def _distinct(pairs: Integers) -> tuple[list[AccountId], Integers]:
    """The accounts in ascending order, and ``pairs`` as indexes into them. ``np.unique`` would sort."""
    is_named = np.zeros(pairs.max() + 1, np.bool_)
    is_named[pairs] = True
    accounts = np.flatnonzero(is_named)
    index_of = np.empty(len(is_named), np.int64)
    index_of[accounts] = np.arange(len(accounts))
    return accounts.tolist(), index_of[pairs]


def _future() -> tuple[asyncio.Future[TxResult], OnDone]:
    future: asyncio.Future[TxResult] = asyncio.get_running_loop().create_future()
    return future, lambda result: None if future.done() else future.set_result(result)


def _why(result: TxResult) -> tuple[str, str]:
    return result.reason or "locked", result.detail
