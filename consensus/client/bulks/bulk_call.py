"""Runs ``transfer_many``: cuts a call into bulks, and resends what a bulk left out (docs/protocol/bulks.md).

A *lane* is the transfers whose senders are in one cluster (:mod:`.lanes`). Each lane has one bulk in flight
at a time, so its transfers run in order. If one receiving cluster holds the others up, the lane is split by
receiving cluster. A *flight* is a bulk or single transfer that may have been sent. A transfer is sent under a
new id only once it is certain that it did not run under its previous id.

A resumed call first asks :mod:`.resuming` whether it may run. For that it makes a *bid*, which only one of
several resumes can win. If the bank was reset or restored since the call began, :mod:`.restored` works out
which of its payments still exist.
"""

import asyncio
import hashlib
import time
from array import array
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from consensus.client.arguments import check_save, check_seconds
from consensus.client.bulks import restored, resuming
from consensus.client.bulks.bulk_columns import check_transfers
from consensus.client.bulks.call_record import Answer, CallRecord, Transfers
from consensus.client.bulks.inquiries import Failure, Inquiries, is_closed, result_future, why
from consensus.client.bulks.lanes import ANYWHERE, Lane, are_all_equal, grouped, lanes_of, pack_bulk
from consensus.client.bulks.shared import (
    Bulks,
    Flight,
    Progress,
    Resumes,
    Save,
    bank_of,
    codes_of,
    decode_progress,
)
from consensus.client.checks import attach_result
from consensus.client.delivery.session import Pending, Session
from consensus.client.errors import ClientSaturatedError, ReadError, SecretError
from consensus.client.results import (
    FENCED,
    FORGOTTEN,
    IN_DOUBT,
    INTERRUPTED,
    OTHER_BANK,
    OUT_OF_REACH,
    RESET,
    RESUMED,
    SESSION_EXPIRED,
    UNKNOWN,
    WRONG_SECRET,
    BulkResult,
    TxResult,
    located,
)
from consensus.protocol.messages.bulk import (
    BULK_MAX,
    CLUSTERS_MAX,
    NOT_RUN,
    SubmitPackedBulk,
    is_wide,
)
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.packed_arrays import Integers
from consensus.protocol.types import ACCOUNTS_MAX, KEPT_PREFIX, SESSION_BYTES, ClusterId, TxId

WINDOW: Final = 65_536
"""The number of transfers that a ``transfer_many`` takes from its input at a time to pack into bulks."""
TURN_S: Final = 0.25
"""How long a bulk that was sent and has no answer yet keeps the client's conflicting bulks waiting."""
SMALL: Final = 256
PAUSE_S: Final = 0.005
OVERTIME_S: Final = 1.0
"""Extra time that a call may take after its deadline.

The call uses it to wait for a canary, or to ask which of its transfers have survived a restore.
"""
_SPLIT_TIMEOUTS: Final = 4
"""For how many two-phase-commit timeouts (``twopc_ms``) a call splits its bulks by receiving cluster.

A bulk with receivers in several clusters is held up if one of them does not vote. So bulks are split for this
long after a cluster has failed to vote, and for this long before the call's deadline.
"""
_SEARCH_SHARE: Final = 0.25
"""The largest fraction of a call's remaining time that one wait may take in a search for moved accounts.

The call makes that search when a cluster that it needs does not answer.
"""
_CONTENDED_S: Final = 1.0
_OUTLIVED: Final = (RESET, "the bank was reset or restored after the call began")
_NO_BANK: Final = ("no_answer", "no node answers for the bank in which the call began")
_ELSEWHERE: Final = (OTHER_BANK, "the call began in another bank, so nothing ran now")

_NO_ROWS: Final = np.empty(0, np.int64)
_AT_ONCE: Final = nullcontext()


class Call:
    """Carries out one call of ``transfer_many``, or of ``resolve_many`` if ``transfers`` is None."""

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
        self._transfers = transfers or check_transfers([], [], [])
        self._pairs, self._amounts = self._transfers.pairs, self._transfers.amounts
        self._size = len(self._amounts)
        self._earlier: Progress | None = None
        self._codes = bytearray([NOT_RUN]) * self._size
        self._flights: dict[TxId, Flight] = {}
        self._resumes = Resumes()
        self._began_in, self._began_at = host.incarnation, host.identity.name
        if transfers is None or progress is not None:
            self._continue_from(progress, transfers)
        self._code_array = np.frombuffer(self._codes, np.uint8)
        """The same memory as ``_codes``, for indexing by rows."""
        self._is_continued = progress is not None
        self._must_bid = self._is_continued and transfers is not None
        """Whether this call is a resume that has yet to claim the sole right to continue, by a *bid*.

        Until its bid has won, it cannot tell whether another resume has already paid the remaining transfers.
        """
        self._may_rest_have_run = False
        self._fenced: list[TxId] = []
        self._fenced_rows: list[int] = []
        """The indexes of the transfers whose bulk was fenced.

        Their outcome stays unknown. But they cannot run any more, so the other transfers need not wait for
        them.
        """
        self._answers: list[Answer] = []
        self._failure: tuple[str | None, str] = (None, "")
        """The reason and the detail of the call's failure; the reason is None until some bulk has failed.

        After a failure no further bulk is sent, since one that was sent may still lack its outcome.
        """
        self._prefix = KEPT_PREFIX if keep else bulks.prefix
        self._started_s = host.now()
        self._no_progress_max_s = host.topology.timings.client_deadline_ms / 1e3
        self._until_s = float("inf")
        if deadline_s is not None:
            self._no_progress_max_s = check_seconds(deadline_s)
            self._until_s = self._started_s + self._no_progress_max_s
        self._searched_s = 0.0
        """How long the latest search for owners took. That counts as time without progress."""
        self._counted_in: int | None = None
        """The incarnation in which this call has learned that some of its account ids do not exist.

        The call does not ask about these ids again, unless a restore has made the client forget its shard
        map.
        """
        self._has_met_locks = False
        """Whether a bulk of this call has run into locked accounts.

        From then on, even small bulks wait their turn.
        """
        self._split_s = _SPLIT_TIMEOUTS * host.topology.timings.twopc_ms / 1e3
        self._save = check_save(save)
        self._saving = asyncio.Lock()
        self._is_saved = True
        self._save_error: BaseException | None = None
        self._guards: list[TxId] = []
        """Transaction ids that the client keeps unsettled until the caller has saved the progress.

        They hold ``settled_below`` back, so the nodes cannot delete outcomes that a resume would need.
        """
        self._reserved: set[TxId] = set()
        """The transaction ids that the call has reserved for bulks or ``_guards``, and not yet released."""

    def _continue_from(self, progress: Any, transfers: Transfers | None) -> None:
        self._earlier = earlier = decode_progress(progress)
        if transfers and (earlier.checksum != transfers.checksum or len(earlier.codes) != self._size):
            raise ValueError("resume: this is the progress of other transfers")
        self._codes = bytearray(earlier.codes)
        self._flights = {flight.id: flight for flight in earlier.flights}
        self._resumes = earlier.resumes
        if not earlier.resumes.session:
            self._resumes = Resumes(hashlib.sha256(progress).digest()[:SESSION_BYTES])
        self._began_in, self._began_at = earlier.incarnation or self._began_in, bank_of(progress)

    @property
    def _incarnation(self) -> int:
        return self._began_in or self._bulks.first_incarnation

    def _bank(self) -> str:
        """The identity of the bank that the call belongs to; empty if that is not known.

        A call that began before any node had answered belongs to the first bank that the client hears of. If
        such a call is a resume, its bank is not known until its bid has won.
        """
        may_run = self._size and not self._must_bid
        return self._began_at or (self._host.identity.first_name if may_run else "")

    async def run(self) -> BulkResult:
        try:
            await self._run_transfers()
            record = self._call_record()
            return self._result(await self._codes_now(record), record)
        except (asyncio.CancelledError, KeyboardInterrupt) as interruption:
            if self._size:
                self._failure, record = (INTERRUPTED, ""), self._call_record()
                result = self._result(self._known_codes(record), record)
                attach_result(interruption, result)
            raise

    def _result(self, codes: bytes, record: CallRecord) -> BulkResult:
        latency_ms = (self._host.now() - self._started_s) * 1e3
        return BulkResult(codes, *self._failure, record.progress, record.runs, latency_ms)

    async def _run_transfers(self) -> None:
        try:
            if self._is_continued:
                await self._take_over()
            for start in range(0, self._size, WINDOW):
                await self._run_window(start)
            if NOT_RUN in self._codes:
                await self._wait_for_canary(self._home(), self._started_s + OVERTIME_S - self._host.now())
            await self._save_progress()
            if self._fenced_rows and not self._failure[0]:
                self._failure = (SESSION_EXPIRED, FENCED)
        finally:
            for tx in self._reserved:  # its session cannot settle past it, so later calls must use another
                if (session := self._host.session(tx.session)) is not None:
                    session.abandoned.add(tx.number)
                    self._bulks.sessions.retire(session)

    def _known_codes(self, record: CallRecord) -> bytes:
        if self._is_elsewhere():
            return bytes([IN_DOUBT]) * len(self._codes)
        codes = codes_of(record.progress()) if record.flights else record.codes
        if self._must_bid or self._may_rest_have_run:
            codes = codes.replace(bytes([NOT_RUN]), bytes([IN_DOUBT]))
        if self._host.incarnation != self._incarnation:  # no node has said that it still holds the commits
            return codes.replace(bytes([Status.COMMITTED]), bytes([IN_DOUBT]))
        return codes

    async def _codes_now(self, record: CallRecord) -> bytes:
        host, codes, as_of = self._host, self._known_codes(record), None
        while self._is_outlived() and not self._may_rest_have_run:
            if as_of == (present := (host.identity.name, host.incarnation)):
                break
            as_of = present
            self._grant_overtime()
            codes, failure = await self._inherited_codes(decode_progress(record.progress()))
            self._failure = (None, "") if BulkResult(codes).complete else failure
        return codes

    async def _inherited_codes(self, progress: Progress) -> tuple[bytes, Failure]:
        """The status code of each transfer, for a call that began in another incarnation or bank.

        Also returns the reason why the call cannot continue.
        """
        origins = await restored.origins_for(
            self._bulks, progress, self._bank(), self._home(), self._grant_overtime
        )
        if origins is None:
            return bytes([IN_DOUBT]) * len(progress.codes), _ELSEWHERE
        clusters = set(self._host.topology.listed_by_id)
        return await restored.codes_now(progress, origins, self._inquiries.resolve, clusters), _OUTLIVED

    def _grant_overtime(self) -> None:
        self._until_s = max(self._until_s, self._host.now() + OVERTIME_S)

    async def _take_over(self) -> None:
        """Resume an earlier call: resolve its unanswered transactions, and win the right to run the rest."""
        if not await self._wait_for_bank():
            self._failure = _NO_BANK
        elif self._is_outlived():
            self._failure = _OUTLIVED
        else:
            await asyncio.gather(*map(self._resolve, list(self._flights.values())))
            if not self._failure[0] and len(self._rows_to_run(0, len(self._codes))):
                await self._check_fences()
                if self._size and not self._failure[0]:
                    await self._bid()
            self._may_rest_have_run = self._failure[0] in (RESUMED, FORGOTTEN, SESSION_EXPIRED)

    async def _check_fences(self) -> None:
        clusters = self._host.topology.listed_by_id
        if failure := await resuming.check_fences(self._inquiries, self._fenced, clusters):
            self._failure = failure

    async def _wait_for_bank(self) -> bool:
        """Wait until a node answers from the call's incarnation, a later one, or another bank.

        Returns False if the call's time runs out first.
        """
        wait = self._host.wait_for_incarnation
        if not await wait(1, max(0.0, self._timeout_s())):
            return False
        return self._is_elsewhere() or await wait(self._incarnation, max(0.0, self._timeout_s()))

    def _home(self) -> ClusterId:
        """The default cluster in which resumes of this call compete: the first sender's initial owner.

        All resumes must compete in the same place, so the result never changes, even if that cluster retires.
        """
        initial_owner = self._host.topology.initial_owner
        owner = initial_owner(self._transfers.sender(0) if self._size else 1) or initial_owner(1)
        assert owner is not None
        return owner.id

    async def _wait_for_canary(self, cluster: ClusterId, timeout_s: float) -> None:
        """Before the call's first progress is saved, wait until ``cluster`` has confirmed a canary.

        The progress names the session in which resumes compete for the right to run, and that session's id is
        derived from a canary. If the call has that session already, nothing is awaited.
        """
        if not self._resumes.session and not is_closed(self._host):
            self._bulks.canaries.renew()
            await self._bulks.canaries.wait(self._host.heir_of(cluster), timeout_s)

    async def _bid(self) -> None:
        async def save(resumes: Resumes) -> None:
            self._resumes, self._is_saved = resumes, False
            await self._save_progress()

        won = await resuming.bid(self._inquiries, self._resumes, self._home(), save)
        if isinstance(won, Resumes):
            self._resumes, self._is_saved = won, False
            self._must_bid, self._began_at = False, self._began_at or self._host.identity.name
        else:
            self._failure = won

    def _rows_to_run(self, start: int, end: int) -> Integers:
        if self._codes.find(NOT_RUN, start, end) < 0:
            return _NO_ROWS
        if not self._is_continued and self._codes.count(NOT_RUN, start, end) == self._size:
            return np.arange(self._size)
        rows: Integers = start + (self._code_array[start:end] == NOT_RUN).nonzero()[0]
        return rows[~np.isin(rows, self._fenced_rows)] if self._fenced_rows else rows

    async def _run_window(self, start: int) -> None:
        """Run up to ``WINDOW`` transfers from index ``start`` on, grouped into *lanes* by paying cluster.

        If accounts turn out to have moved, the remaining transfers are grouped again.
        """
        while not self._failure[0] and len(rows := self._rows_to_run(start, start + WINDOW)):
            self._searched_s, began_s = 0.0, self._host.now()
            owners = await self._searched_owners(rows)
            self._searched_s = self._host.now() - began_s
            if are_all_equal(owners.T) and (home := owners.item(0)):  # there is nothing to sort
                await self._run_lane(Lane(home, ANYWHERE), rows)
                continue
            if np.count_nonzero(owners) < owners.size:
                if await self._count_accounts(rows):
                    continue
                is_known = owners.all(axis=0)
                self._code_array[rows[~is_known]], self._is_saved = Status.UNKNOWN_ACCOUNT, False
                rows, owners = rows[is_known], owners[:, is_known]
            homes, destinations = owners.copy()
            await self._run_lanes(lanes_of(rows, homes, destinations, BULK_MAX))

    async def _count_accounts(self, rows: Integers) -> bool:
        """If the transfers ``rows`` name ids above the last known account, ask the bank for its count.

        Returns whether it has asked.
        """
        ids, host = self._pairs.take(rows, axis=0), self._host
        highest = int(ids.max(initial=0, where=ids <= ACCOUNTS_MAX))
        if self._counted_in == host.incarnation or highest <= host.directory.last_account:
            return False
        try:
            if await host.count_accounts(highest, self._timeout_s()) < highest:
                self._counted_in = host.incarnation
        except ReadError as error:
            self._failure = (error.values.reason, error.values.detail)
        except SecretError as error:
            self._failure = (WRONG_SECRET, str(error))
        return True

    async def _run_lanes(self, lanes: dict[Lane, Integers]) -> None:
        if len(lanes) == 1:  # a task would cost three more iterations of the event loop
            await self._run_lane(*lanes.popitem())
            return
        tasks = [asyncio.create_task(self._run_lane(lane, rows)) for lane, rows in lanes.items()]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()

    def _owners_of(self, accounts: Integers) -> NDArray[np.uint16]:
        """The cluster that owns each of ``accounts``; 0 for an account that does not exist."""
        return np.asarray(self._host.directory.table()).take(accounts, mode="clip")

    def _owners(self, rows: Integers) -> NDArray[np.uint16]:
        """The owners of the accounts of the transfers ``rows``: one row for senders, one for receivers."""
        return self._owners_of(self._pairs.take(rows, axis=0)).T

    async def _searched_owners(self, rows: Integers) -> NDArray[np.uint16]:
        """Like :meth:`_owners`, but first asks whether accounts of silent clusters have moved elsewhere.

        This must come before a bulk is sent, because a sent bulk can never go to another cluster.
        """
        owners, rerouting, channels = self._owners(rows), self._bulks.rerouting, self._bulks.channels
        if (
            len(channels) == 1
            or is_closed(self._host)
            or all(each.was_heard_lately() for each in channels.values())
        ):
            return owners
        involved = channels.keys() & np.flatnonzero(np.bincount(owners.ravel())).tolist()
        if silent := await rerouting.silent_among(involved, _SEARCH_SHARE * self._timeout_s()):
            accounts = self._pairs.take(rows, axis=0)[np.isin(owners.T, list(silent))]
            await rerouting.find(np.unique(accounts).tolist(), _SEARCH_SHARE * self._timeout_s())
        return self._owners(rows)

    def _have_left(self, lane: Lane, rows: Integers) -> bool:
        homes, destinations = self._owners(rows)
        return bool((homes != lane.home).any() or (lane.to != ANYWHERE and (destinations != lane.to).any()))

    def _can_pay_anywhere(self) -> bool:
        """Whether one bulk may pay receivers in any clusters, instead of one bulk for each cluster.

        A cluster that is down aborts the whole bulk, so there must be time to send the rest again.
        """
        host, bulks = self._host, self._bulks
        if host.now() < bulks.split_until_s or self._timeout_s() < self._split_s:
            return False
        return len(bulks.channels) <= CLUSTERS_MAX

    async def _run_lane(self, lane: Lane, rows: Integers) -> None:
        """Send the transfers with the indexes ``rows``, which one cluster pays, in one bulk after another.

        Stops early if the bank makes no progress, or if an account has moved to another cluster.
        """
        size = BULK_MAX
        failures, wasted_s, began_us = 0, 0.0, 0
        while len(rows):
            if lane.to == ANYWHERE and (failures > 1 or not self._can_pay_anywhere()):
                parts = grouped(rows, self._owners(rows)[1])
                await self._run_lanes({Lane(lane.home, to): part for to, part in parts})
                return
            if not failures:
                wasted_s, began_us = self._searched_s, 0
            # A single transfer can wait in a lock queue, and can abort for the sake of its receiver.
            bulk = self._bulk_of(lane, rows[:size]) if size > 1 else None
            step = rows[: bulk.size if bulk else 1]
            result, began_us = await self._send(lane, array("q", step.tobytes()), bulk, began_us)
            if self._codes.find(NOT_RUN, step.item(0)) < 0:  # the rows ascend, so none is left
                return
            left_out = step[self._code_array[step] == NOT_RUN]
            rows = np.concatenate((left_out, rows[len(step) :])) if len(left_out) else rows[len(step) :]
            if result is None:
                return
            if result.outcome == UNKNOWN or result.reason == WRONG_SECRET:
                self._failure = why(result)
                return
            if result.stored and result.stored.status == Status.PARTICIPANT_UNAVAILABLE:
                await self._searched_owners(rows)
            if len(left_out) and self._have_left(lane, left_out):
                return
            if len(left_out) < len(step):
                failures, size = 0, min(BULK_MAX, 4 * size)
            else:
                failures += 1
                pause_s = PAUSE_S * min(failures, 20)
                wasted_s += result.latency_ms / 1e3 + pause_s  # waiting for a turn does not count
                if wasted_s >= self._no_progress_max_s:
                    self._failure = why(result)
                    return
                if failures > 1:  # a smaller bulk needs fewer accounts to be free at once
                    size = max(1, len(step) // 4)
                await asyncio.sleep(pause_s)

    def _bulk_of(self, lane: Lane, rows: Integers) -> SubmitPackedBulk:
        batch_bytes = self._host.topology.limits.batch_bytes
        return pack_bulk(self._transfers, rows, lane.home, self._owners_of, batch_bytes)

    async def _send(
        self, lane: Lane, rows: Sequence[int], bulk: SubmitPackedBulk | None, began_us: int
    ) -> tuple[TxResult | None, int]:
        """Send the transfers ``rows`` as ``bulk``, or as a single transfer, and record their statuses.

        Returns the result, which is None if the call must end, and the time of the first attempt. A retry
        passes that time as ``began_us``, and so keeps its priority in lock conflicts.
        """
        if self._must_end():
            return None, 0
        self._bulks.canaries.renew()
        try:
            # A session for each cluster, so that one which is down does not keep the others from settling.
            session = self._host.session_for(self._prefix + lane.home.to_bytes(2))
        except ClientSaturatedError as error:  # other lanes may have paid, so the caller needs the progress
            self._failure = ("overloaded", str(error))
            return None, 0
        session.bulks_in = lane.home
        guard = TxId(session.id, session.reserve())
        payer = 0 if bulk else self._transfers.sender(rows[0])
        flight = Flight(TxId(session.id, session.reserve()), lane.home, payer, rows)
        self._reserved |= {guard, flight.id}
        future: asyncio.Future[TxResult] | None = None
        try:
            if await self._announce(flight):
                needs_turn = bulk is not None and (bulk.clusters != (lane.home,) or bulk.size > SMALL)
                async with self._turn(lane, bulk) if bulk and needs_turn else _AT_ONCE:
                    if not self._must_end() and self._host.session(session.id) is session:
                        began_us = began_us or time.time_ns() // 1_000
                        future = self._submit(session, flight, lane, bulk, began_us)
                        if needs_turn:
                            await asyncio.wait([future], timeout=TURN_S)
            result = None if future is None else await future
            if result and result.outcome == UNKNOWN and self._host.heir_of(lane.home) != lane.home and bulk:
                result = await self._outcome_of(flight)  # an heir is asked, but never sent the bulk
        except asyncio.CancelledError:
            self._abandon(session, flight, is_submitted=future is not None)
            raise
        if result is None:  # never sent
            self._flights.pop(flight.id, None)
            session.settle(flight.id.number)
        else:
            self._record(flight, result, bulk or result.clusters[-1:])
        self._is_saved = False
        if flight.id not in self._flights:
            self._guards += (guard, flight.id)
        if self._save is None:
            await self._save_progress()
        return result, began_us

    async def _announce(self, flight: Flight) -> bool:
        """Before the transaction ``flight`` is sent, add it to the call's progress and save that.

        Returns False if it must not be sent, for example because its cluster does not answer.
        """
        if self._save:
            tx, cluster, _, rows = flight
            # A progress must not name an id whose cluster lacks the session, also when another lane saves it.
            payers = [self._transfers.sender(rows[0])]
            if not await self._host.wait_open(tx, payers, timeout_s=self._timeout_s()):
                channel = self._bulks.channels.get(cluster)
                outage = channel.outage.no_majority_message(self._host.now()) if channel else ""
                self._failure = ("unavailable", outage)
                return False
            session = self._host.session(tx.session)
            if (
                session is not None and cluster not in session.opened
            ):  # the sender has turned out to be elsewhere
                return False
            hindrance = self._bulks.hindrance
            if hindrance and (failure := await hindrance(tx.session, payers[0], self._timeout_s())):
                self._failure = failure
                return False
            await self._wait_for_canary(cluster, self._timeout_s())
        self._flights[flight.id] = flight
        self._is_saved = False
        await self._save_progress()
        return True

    def _turn(self, lane: Lane, bulk: SubmitPackedBulk) -> AbstractAsyncContextManager[None]:
        if bulk.clusters == (lane.home,):
            return self._local_turn(lane, bulk)
        if self._is_small(bulk) and not self._has_met_locks:
            return self._bulks.turn(bulk.accounts, parties=bulk.parties())
        return self._bulks.turn(bulk.accounts, lane.home if lane.to == ANYWHERE and is_wide(bulk) else 0)

    def _is_small(self, bulk: SubmitPackedBulk) -> bool:
        return self._size <= SMALL and not is_wide(bulk)

    @asynccontextmanager
    async def _local_turn(self, lane: Lane, bulk: SubmitPackedBulk) -> AsyncIterator[None]:
        is_beside_crossing = lane.to == lane.home  # the call's crossing transfers lock its accounts
        turn = self._bulks.turn(bulk.accounts, is_local=True) if is_beside_crossing else _AT_ONCE
        async with turn, self._bulks.places[lane.home]:
            yield

    def _abandon(self, session: Session, flight: Flight, *, is_submitted: bool) -> None:
        """Stop resending the transaction ``flight``. If it may have run, it stays in the call's progress."""
        self._bulks.sessions.retire(session)
        if (pending := session.pending.get(flight.id.number)) is not None:
            self._host.give_up(pending)
        if not is_submitted or (pending is not None and not pending.unanswered):
            self._flights.pop(flight.id, None)

    def _must_end(self) -> bool:
        if is_closed(self._host):
            self._failure = ("closed", "the client was closed")
        elif self._is_outlived():
            self._failure = _OUTLIVED
        elif self._host.incarnation < self._incarnation:
            self._failure = _NO_BANK
        elif self._host.now() >= self._until_s:
            self._failure = self._failure if self._failure[0] else ("deadline", "the time was up")
        else:
            return False
        return True

    def _is_outlived(self) -> bool:
        return self._is_elsewhere() or self._host.incarnation > self._incarnation

    def _is_elsewhere(self) -> bool:
        return self._host.identity.excludes(self._bank())

    def _timeout_s(self) -> float:
        return min(self._no_progress_max_s - self._searched_s, self._until_s - self._host.now())

    def _submit(
        self, session: Session, flight: Flight, lane: Lane, bulk: SubmitPackedBulk | None, began_us: int
    ) -> asyncio.Future[TxResult]:
        number, now, row = flight.id.number, self._host.now(), flight.rows[0]
        amount = self._amounts.item(row)
        legs = () if bulk else (flight.payer, -amount, self._pairs.item(row, 1), amount)
        future, on_done = result_future()
        clusters = tuple(dict.fromkeys((lane.home, *bulk.clusters) if bulk else lane))
        pending = Pending(
            Item(number, legs, (), began_us), session, clusters, on_done, now, now + self._timeout_s()
        )
        if bulk:
            pending.bulk = msgspec.structs.replace(bulk, session=session.id, number=number, began_us=began_us)
        session.pending[number] = pending
        self._host.route(pending)
        return future

    @property
    def _inquiries(self) -> Inquiries:
        return Inquiries(self._bulks, self._timeout_s)

    async def _outcome_of(self, flight: Flight) -> TxResult:
        """Resolve ``flight``, but only in the call's own incarnation, under which the outcome is recorded.

        Another incarnation may abort what this one has committed, and a restore can bring this one back.
        """
        if self._is_elsewhere() or self._host.incarnation != self._incarnation:
            reason, detail = _OUTLIVED if self._is_outlived() else _NO_BANK
            return TxResult(flight.id, UNKNOWN, reason, (flight.cluster,), (), None, 0, 0.0, detail)
        return await self._inquiries.resolve(flight)

    async def _resolve(self, flight: Flight) -> None:
        result = await self._outcome_of(flight)
        self._record(flight, result)
        session = self._host.session(flight.id.session)
        if self._save and result.stored and session and flight.id.number in session.abandoned:
            self._guards += (TxId(session.id, flight.id.number - 1), flight.id)  # as the earlier call would
        # Any other session_expired can mean that the earlier call has settled the flight, and gone on.
        if _is_fenced(result):
            self._fenced.append(flight.id)
            self._fenced_rows += flight.rows
        elif result.reason in OUT_OF_REACH:  # it must not hide a failure for which it pays to ask again
            self._failure = self._failure if self._failure[0] else why(result)
        elif result.outcome == UNKNOWN:
            self._failure = why(result)

    def _record(
        self, flight: Flight, result: TxResult, sent: SubmitPackedBulk | Sequence[ClusterId] = ()
    ) -> None:
        if result.outcome == UNKNOWN:
            return
        self._is_saved = False
        if result.stored is None:  # refused
            del self._flights[flight.id]
            return
        if result.stored.statuses.count(Status.COMMITTED) == len(self._codes):  # the whole call in one bulk
            self._codes[:] = result.stored.statuses
        else:
            self._code_array[np.asarray(flight.rows)] = restored.statuses_of(flight, result.stored)
        del self._flights[flight.id]  # only now, since Ctrl-C can come between any two lines
        if result.stored.status == Status.PARTICIPANT_UNAVAILABLE:
            self._bulks.split_until_s = self._host.now() + self._split_s
        if NOT_RUN in result.stored.statuses:
            is_small = isinstance(sent, SubmitPackedBulk) and self._is_small(sent)
            if not is_small:  # a small bulk may have met the locks of this client
                self._bulks.contended_until_s = self._host.now() + _CONTENDED_S
            self._has_met_locks = True
        self._answers.append(Answer(flight, located(result, self._host.topology), sent))

    def _call_record(self) -> CallRecord:
        if not self._resumes.session and NOT_RUN in self._codes:  # otherwise no resume will have to bid
            owner = self._host.owner_of(self._transfers.sender(0))
            self._resumes = Resumes(self._bulks.canaries.new_bids(self._home(), owner))
        return CallRecord(
            self._transfers, self._earlier, bytes(self._codes), tuple(self._flights.values()),
            tuple(self._answers), self._incarnation, self._bank(), self._resumes,
        )  # fmt: skip

    async def _save_progress(self) -> None:
        """Pass the progress to the caller's ``save``, and then let the nodes delete the saved outcomes.

        Tasks that wait for this at the same time share one call of ``save``.
        """
        if self._save is None:
            self._release(len(self._guards))
            return
        async with self._saving:
            if self._save_error is not None:
                raise self._save_error
            if self._is_saved:
                return
            self._is_saved, guard_count = True, len(self._guards)
            try:
                await self._save(self._call_record().progress())
            except BaseException as error:  # also a cancellation: the other lanes must not go on
                self._save_error = error
                raise
            self._release(guard_count)

    def _release(self, guard_count: int) -> None:
        for tx in self._guards[:guard_count]:
            self._reserved.discard(tx)
            if (session := self._host.session(tx.session)) is not None:
                session.settle(tx.number)
        del self._guards[:guard_count]


def _is_fenced(result: TxResult) -> bool:
    return result.detail == FENCED
