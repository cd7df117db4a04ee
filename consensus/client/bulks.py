"""``transfer_many``: cuts a call into bulks, and sends again what a bulk left out (docs/protocol/bulks.md).

A *lane* is the transfers of a call from one cluster to one cluster. It has one bulk in flight at a time,
which keeps its order. A transfer is sent under a new id only once its last id is known to have left it out.
"""

from __future__ import annotations

import asyncio
import time
import zlib
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, NamedTuple, Protocol

import msgspec

from consensus.client import cluster_channel
from consensus.client.arguments import check_seconds
from consensus.client.cluster_channel import ClusterChannel
from consensus.client.errors import ClientError
from consensus.client.resolves import PendingResolve, Resolves
from consensus.client.results import IN_DOUBT, UNKNOWN, WRONG_SECRET, BulkResult, Run, TxResult
from consensus.client.results import STATUS_NAMES as STATUS_NAMES
from consensus.client.session import OnDone, Pending, Session
from consensus.client.sessions import Sessions
from consensus.protocol.messages.bulk import NOT_RUN, SubmitBulk, bulk_size_max
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Topology
from consensus.protocol.types import KEPT_PREFIX, AccountId, ClusterId, TxId

WINDOW: Final = 32_768
"""A call sorts this many transfers into lanes at a time."""
TURN_S: Final = 0.25
"""How long an unanswered bulk holds up the others."""
LOCAL_BULKS_MAX: Final = 3
"""Large bulks in flight within one cluster. More would only wait at the leader, or be refused."""
SMALL: Final = 256
SINGLES_S: Final = 1.0
"""After a cluster has refused bulks, it gets single transfers for this long."""
PAUSE_S: Final = 0.005
RELEASE_S: Final = 1.0
_FINAL: Final = (Status.COMMITTED, Status.INSUFFICIENT_FUNDS, Status.UNKNOWN_ACCOUNT, Status.INVALID)

Save = Callable[[bytes], Awaitable[object]]
Columns = tuple[list[AccountId], list[AccountId], list[int]]


class Host(cluster_channel.Host, Protocol):
    topology: Topology
    incarnation: int

    def require_running(self) -> None: ...

    def session_for(self, prefix: bytes) -> Session: ...

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool: ...


class Lane(NamedTuple):
    home: ClusterId
    to: ClusterId


class Flight(NamedTuple):
    """A transaction that may have been sent. ``payer`` is 0 for a bulk, whose outcome is in ``cluster``."""

    id: TxId
    cluster: ClusterId
    payer: AccountId
    rows: list[int]


class Progress(NamedTuple):
    """Callers store this, so its encoding must stay readable. The rows of ``flights`` count as not run."""

    checksum: int
    codes: bytes
    flights: list[Flight]


class Bulks:
    """What the calls of one client share."""

    def __init__(
        self, host: Host, channels: Mapping[ClusterId, ClusterChannel], sessions: Sessions, resolves: Resolves
    ) -> None:
        self.host = host
        self.channels = channels
        self.sessions = sessions
        self.resolves = resolves
        self._turns: dict[asyncio.Event, set[AccountId]] = {}
        """The accounts of each bulk that has or awaits its turn, by the event that ends the turn."""
        self.places: dict[ClusterId, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(LOCAL_BULKS_MAX)
        )
        self._unreleased: set[tuple[Session, ClusterId]] = set()

    @asynccontextmanager
    async def turn(self, accounts: set[AccountId]) -> AsyncIterator[None]:
        """Two bulks across clusters that share an account would abort each other, so they take turns."""
        earlier = [end for end, others in self._turns.items() if not accounts.isdisjoint(others)]
        own_end = asyncio.Event()
        self._turns[own_end] = accounts
        try:
            for end in earlier:
                await end.wait()
            yield
        finally:
            del self._turns[own_end]
            own_end.set()

    def release_later(self, session: Session, cluster: ClusterId) -> None:
        if not self._unreleased:
            self.host.call_later(RELEASE_S, self.release_outcomes)
        self._unreleased.add((session, cluster))

    def release_outcomes(self) -> None:
        """Let the clusters delete the outcomes of bulks, which are large, even if no further bulk follows."""
        unreleased, self._unreleased = self._unreleased, set()
        for session, cluster in unreleased:
            self.channels[cluster].send_bulk(session, SubmitBulk(session.id, 0, 0, cluster, 0, [], [], []))


class Call:
    """One ``transfer_many``; without ``columns``, one ``resolve_many``."""

    def __init__(
        self,
        bulks: Bulks,
        columns: Columns | None,
        progress: bytes | None,
        deadline_s: float | None,
        save: Save | None = None,
        keep: bool = False,
    ) -> None:
        self._bulks = bulks
        self._host = host = bulks.host
        self._senders, self._receivers, self._amounts = columns or ([], [], [])
        checksum = zlib.crc32(msgspec.msgpack.encode(columns))
        if columns is not None and progress is None:
            start = Progress(checksum, bytes([NOT_RUN]) * len(self._senders), [])
        else:
            start = _decode(progress)
            if columns is not None and (start.checksum, len(start.codes)) != (checksum, len(self._senders)):
                raise ValueError("resume: this is the progress of other transfers")
        self._checksum = start.checksum
        self._codes = bytearray(start.codes)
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
        senders, receivers, codes = self._senders, self._receivers, self._codes
        stop = min(start + WINDOW, len(codes))
        while not self._failure[0] and codes.find(NOT_RUN, start, stop) >= 0:
            owner_of = self._host.owner_of
            owners = {
                account: owner_of(account) for account in {*senders[start:stop], *receivers[start:stop]}
            }
            lanes: dict[tuple[ClusterId | None, ClusterId | None], list[int]] = defaultdict(list)
            for row in range(start, stop):
                if codes[row] == NOT_RUN:
                    lanes[owners[senders[row]], owners[receivers[row]]].append(row)
            tasks = []
            for (home, to), rows in lanes.items():
                if home is not None and to is not None:
                    tasks.append(asyncio.create_task(self._run_lane(Lane(home, to), rows)))
                    continue
                self._is_saved = False
                for row in rows:
                    codes[row] = Status.UNKNOWN_ACCOUNT
            try:
                await asyncio.gather(*tasks)
            finally:
                for task in tasks:
                    task.cancel()

    async def _run_lane(self, lane: Lane, rows: list[int]) -> None:
        """Run ``rows`` until they are done, the bank makes no progress, or one belongs to another lane."""
        host, codes = self._host, self._codes
        size = size_max = bulk_size_max(host.topology.limits.batch_bytes, lane.home == lane.to)
        singles_until_s = 0.0
        failures, wasted_s, age_us = 0, 0.0, 0
        while rows:
            if not failures:
                wasted_s, age_us = 0.0, 0
            # A single transfer can wait in a lock queue, and can abort for the sake of its receiver.
            is_bulk = size > 1 and host.now() >= singles_until_s
            step = rows[:size] if is_bulk else self._independent(rows[:size])
            results, age_us = await self._send(lane, step, is_bulk, age_us)
            left_out = [row for row in step if codes[row] == NOT_RUN]
            rows[: len(step)] = left_out
            stuck = next((r for r in results if r.outcome == UNKNOWN or r.reason == WRONG_SECRET), None)
            if stuck is not None:
                self._failure = _why(stuck)
            if stuck is not None or not results or not self._belong(left_out, lane):
                return
            if len(left_out) < len(step):
                failures, size = 0, min(size_max, 4 * size)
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

    def _belong(self, rows: list[int], lane: Lane) -> bool:
        owner_of = self._host.owner_of
        return all((owner_of(self._senders[row]), owner_of(self._receivers[row])) == lane for row in rows)

    def _independent(self, rows: list[int]) -> list[int]:
        """The first rows, as far as they share no account, so that their order does not matter."""
        accounts: set[AccountId] = set()
        for count, row in enumerate(rows):
            accounts |= {self._senders[row], self._receivers[row]}
            if len(accounts) < 2 * (count + 1):
                return rows[:count]
        return rows

    async def _send(
        self, lane: Lane, rows: list[int], is_bulk: bool, age_us: int
    ) -> tuple[list[TxResult], int]:
        """Send ``rows`` as one bulk or as single transfers, and record their statuses.

        Returns the results, of which there are none if the call must end, and the age for the next attempt.
        """
        if self._must_end():
            return [], 0
        # A session for each cluster, so that one which is down does not keep the others from settling.
        session = self._host.session_for(self._prefix + lane.home.to_bytes(2))
        guard = (session, session.reserve(), lane.home)
        parts = [(0, rows)] if is_bulk else [(self._senders[row], [row]) for row in rows]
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
                if is_bulk and lane.home != lane.to:
                    accounts = {column[row] for column in (self._senders, self._receivers) for row in rows}
                    await turn.enter_async_context(self._bulks.turn(accounts))
                elif is_bulk and len(rows) > SMALL:
                    await turn.enter_async_context(self._bulks.places[lane.home])
                if not self._must_end() and self._host.session(session.id) is session:
                    age_us = age_us or time.time_ns() // 1_000
                    futures = [self._submit(session, flight, lane, age_us) for flight in flights]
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

    def _submit(self, session: Session, flight: Flight, lane: Lane, age_us: int) -> asyncio.Future[TxResult]:
        number, now = flight.id.number, self._host.now()
        senders, receivers, amounts = self._columns_of(flight.rows)
        legs = (senders[0], -amounts[0], receivers[0], amounts[0]) if flight.payer else ()
        future, on_done = _future()
        clusters = tuple(dict.fromkeys(lane))
        pending = Pending(
            Item(number, legs, (), age_us), session, clusters, on_done, now, now + self._timeout_s()
        )
        if not flight.payer:
            pending.bulk = SubmitBulk(session.id, 0, number, lane.to, age_us, senders, receivers, amounts)
        session.pending[number] = pending
        self._host.route(pending)
        return future

    def _columns_of(self, rows: list[int]) -> Columns:
        senders, receivers, amounts = self._senders, self._receivers, self._amounts
        return (
            [senders[row] for row in rows],
            [receivers[row] for row in rows],
            [amounts[row] for row in rows],
        )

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
        outcome, codes = result.stored, self._codes
        if outcome is None:  # refused
            return
        for row, status in zip(flight.rows, outcome.statuses, strict=False):
            codes[row] = status
        if flight.payer and outcome.status in _FINAL:
            codes[flight.rows[0]] = outcome.status
        self._runs.append(Run(flight.rows, result, not flight.payer, self._senders, self._receivers))

    def _progress(self) -> bytes:
        data = msgspec.msgpack.encode(Progress(self._checksum, bytes(self._codes), [*self._flights.values()]))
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


def _future() -> tuple[asyncio.Future[TxResult], OnDone]:
    future: asyncio.Future[TxResult] = asyncio.get_running_loop().create_future()
    return future, lambda result: None if future.done() else future.set_result(result)


def _why(result: TxResult) -> tuple[str, str]:
    return result.reason or "locked", result.detail


def codes_of(progress: bytes) -> bytes:
    """The :attr:`BulkResult.codes` as far as ``progress`` knows them, without asking the bank."""
    decoded = _decode(progress)
    codes = bytearray(decoded.codes)
    for flight in decoded.flights:
        for row in flight.rows:
            codes[row] = IN_DOUBT
    return bytes(codes)


def _decode(progress: object) -> Progress:
    data = bytes(progress) if isinstance(progress, bytes | bytearray | memoryview) else b""
    if len(data) <= 4 or zlib.crc32(data[4:]).to_bytes(4) != data[:4]:
        raise ValueError(f"not the progress of a transfer_many, or damaged: {progress!r:.40}")
    return msgspec.msgpack.decode(data[4:], type=Progress)
