"""Admission of client requests at the leader: detects duplicates, checks owners and locks, queues entries.

Only an applied entry gives a transaction its outcome. A refusal has no effect and is not stored, so the
client may retry under the same TxId.

A transaction is identified by its session and its *number*. A number is *open* here while it is waiting,
queued or proposed. A transaction's *payer* is its first debited account, and its *homes* are the clusters of
its legs. ``legs`` is a flat tuple (account, delta, …). The client has the outcomes of all numbers less than
``settled_below``.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import zip_longest
from typing import Final

from consensus.core.bank.machine import NO_NUMBER, Applied
from consensus.core.bank.rules import coordinator_of, first_debited, fits, has_no_effect, well_formed
from consensus.core.bank.state import BankState
from consensus.core.paxos.context import Context
from consensus.core.step_io import ReplyTo
from consensus.core.twophase.queue import Group, ProposalQueue, resolve_numbers_max
from consensus.core.twophase.waiting import Age, Waiter, Waiting
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import (
    Open,
    Opened,
    Refusal,
    Refused,
    Replies,
    ResolveRequest,
    Status,
    Submit,
)
from consensus.protocol.messages.entries import Abort, CrossItem, EvictSessions, Item, OpenSession, Resolve
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import (
    KEPT_PREFIX,
    OPEN_NUMBERS_MAX,
    SESSION_BYTES,
    SESSIONS_MAX,
    AccountId,
    NodeId,
    SessionId,
    TxId,
)

RETRY_MS: Final = {Refusal.OVERLOADED: 20, Refusal.MIGRATING: 5, Refusal.WRONG_OWNER: 5}
"""Retry delay sent with each kind of refusal, in ms. A migration takes a few milliseconds."""

NUMBER_MAX = 10**18
"""Upper bound of transaction numbers; fits the integers of the state's tables."""
NO_PAYERS: Final[Mapping[int, AccountId]] = {}
RESOLVE_MAX = 1_000
"""Maximum transactions in one Resolve entry, and in one reply to it."""


class ItemWait:
    """A client transaction that waits for locks. ``cross`` is None if it touches this cluster only."""

    __slots__ = ("arrived_us", "cross", "item", "settled_below")

    def __init__(self, item: Item, cross: CrossItem | None, settled_below: int, arrived_us: int) -> None:
        self.item = item
        self.cross = cross
        self.settled_below = settled_below
        self.arrived_us = arrived_us


def _is_local(owned: Mapping[AccountId, object], item: Item) -> bool:
    """Whether a transaction has a valid size and some effect, and uses only accounts in ``owned``."""
    legs = item.legs
    if len(legs) == 4 and legs[1] and not item.conditions:  # two legs: a simple transfer
        return legs[0] in owned and legs[2] in owned
    return fits(item) and not has_no_effect(legs, item.conditions) and owned.keys() >= set(legs[::2])


class Admission:
    """The leader's open requests. They are cleared when it steps down."""

    def __init__(self, ctx: Context, queue: ProposalQueue, waiting: Waiting, shards: ShardMap) -> None:
        self.ctx = ctx
        self.shards = shards
        self.queue = queue
        self.waiting = waiting
        self._lock_wait_us = int(ctx.topology.timings.lock_wait_ms * 1000)
        self._open: dict[SessionId, set[int]] = {}
        """Transaction numbers that are waiting, queued or in flight. Duplicates are not proposed."""
        self._connections: dict[SessionId, int] = {}
        self._sessions_of: dict[int, set[SessionId]] = {}

    # --- requests ------------------------------------------------------------------

    def submit(self, state: BankState, connection: int, message: Submit) -> None:
        """Queue new transactions of a client, and reply to those that already have an outcome."""
        if message.settled_below > NUMBER_MAX or len(message.session) != SESSION_BYTES:
            self._refuse(connection, message.session, [i.number for i in message.items], Refusal.UNSUPPORTED)
            return
        self.attach(connection, message.session)
        if self._is_full(len(message.items)):
            self._refuse(connection, message.session, [i.number for i in message.items], Refusal.OVERLOADED)
            return
        open_numbers = self._open.setdefault(message.session, set())
        runnable: list[Item] = []
        with_outcome: list[int] = []
        refused: dict[Refusal, list[int]] = {}
        wrong_owner_accounts: list[AccountId] = []
        # Propose transactions even if their session is unknown here. This node may have been deposed without
        # noticing, and the new leader may have opened the session. Only the log can tell.
        session = state.sessions.get(message.session)
        outcomes = session.outcomes if session is not None else {}
        settled_below = max(message.settled_below, session.settled_below if session is not None else 0)
        accounts = state.accounts
        prepared = state.cross.prepared
        no_locks = self.waiting.idle()
        for item in message.items:
            number = item.number
            if number in open_numbers:
                continue
            if number in outcomes:
                with_outcome.append(number)
            elif not settled_below <= number < settled_below + OPEN_NUMBERS_MAX:
                reason = Refusal.SESSION_EXPIRED if number < settled_below else Refusal.OVERLOADED
                refused.setdefault(reason, []).append(number)
            elif (
                prepared
                and (prepared_tx := prepared.get(TxId(message.session, number)))
                and prepared_tx.coordinates
            ):
                # An earlier leader prepared it. The client is answered when it is decided; propose nothing.
                open_numbers.add(number)
            elif no_locks and _is_local(accounts, item):  # fast path: there is nothing to wait for
                open_numbers.add(number)
                runnable.append(item)
            else:
                refusal = self._enqueue(state, message, item, runnable)
                if refusal is None:
                    open_numbers.add(number)
                    no_locks = no_locks and self.waiting.idle()
                else:
                    refused.setdefault(refusal, []).append(number)
                    if refusal == Refusal.WRONG_OWNER:
                        wrong_owner_accounts += item.legs[::2]
        if runnable:
            self._queue_runnable(message, runnable)
        if with_outcome:
            self._reply(
                connection,
                Replies(message.session, with_outcome, [outcomes[n] for n in with_outcome], state.epoch),
            )
        for reason, numbers in refused.items():
            hints = self.shards.hints(wrong_owner_accounts) if reason == Refusal.WRONG_OWNER else ()
            self._refuse(connection, message.session, numbers, reason, owners=hints)

    def _is_full(self, count: int) -> bool:
        """Whether ``count`` further transactions would exceed the queue's limit."""
        backlog = self.queue.queued + len(self.waiting.waiters)
        return backlog + count > self.ctx.limits.queue_transactions

    def _queue_runnable(self, message: Submit, items: list[Item]) -> None:
        """Queue transactions of this cluster that need no lock, and trace those in the sample."""
        self.queue.add_transactions(Group(message.session, message.settled_below, items, self.ctx.now_us))
        if self.ctx.traces(message.session):
            for index in self.ctx.sampled(message.session, [item.number for item in items]):
                self._trace(message.session, items[index])

    def _enqueue(self, state: BankState, message: Submit, item: Item, runnable: list[Item]) -> Refusal | None:
        """Route a transaction into the proposal queue or a lock queue. Returns a refusal, or None.

        A single-cluster transaction that needs no wait is added to ``runnable``, which the caller queues.
        """
        is_noop = has_no_effect(item.legs, item.conditions)
        if is_noop or not well_formed(item.legs, item.conditions):
            # The applied entry gives the outcome ``invalid``, as for a transaction without legs.
            runnable.append(item if fits(item) and not is_noop else Item(item.number, ()))
            return None
        tx = TxId(message.session, item.number)
        cross: CrossItem | None = None
        accounts = item.legs[::2]
        homes = self._homes(state, item)
        own = self.ctx.cluster.id
        if homes.count(own) < len(homes):
            if coordinator_of(item.legs, homes) != own:
                return Refusal.WRONG_OWNER
            age_us = item.age_us or (self.ctx.now_us + self.ctx.wall_offset_us)  # time of the first attempt
            cross = CrossItem(item.number, age_us, item.legs, homes, item.conditions)
            accounts = tuple([a for a, home in zip(accounts, homes, strict=False) if home == own])
            if not state.moves.migrating.keys().isdisjoint(accounts):
                # Refuse now. Applying the entry would refuse it too, but after the participants had prepared.
                return Refusal.MIGRATING
            self._trace_if_sampled(message.session, item)
        wait = ItemWait(item, cross, message.settled_below, self.ctx.now_us)
        if self.waiting.free(accounts):
            if cross is None:
                runnable.append(item)
            else:
                self._admit(tx, accounts, wait)
            return None
        age = Age(cross.age_us, tx) if cross is not None else None
        deadline = self.ctx.now_us + self._lock_wait_us
        arrived_us = self.ctx.now_us + self.ctx.wall_offset_us
        waiter = Waiter(tx, tuple(sorted(set(accounts))), age, deadline, wait, arrived_us)
        if cross is None:
            self._trace_if_sampled(message.session, item)
        return None if self.waiting.enter(waiter) else Refusal.OVERLOADED

    def _homes(self, state: BankState, item: Item) -> tuple[int, ...]:
        """The cluster of each leg. An unknown account counts as local; applying the entry then aborts."""
        own = self.ctx.cluster.id
        homes: list[int] = []
        for account in item.legs[::2]:
            if account in state.accounts:
                homes.append(own)
            else:
                home = self.shards.owner(account)
                homes.append(own if home is None else home)
        return tuple(homes)

    def _admit(self, tx: TxId, accounts: tuple[AccountId, ...], wait: ItemWait) -> None:
        """Queue a transaction whose accounts are free; claim their locks if it spans clusters."""
        if wait.cross is None:
            group = Group(tx.session, wait.settled_below, [wait.item], wait.arrived_us)
            self.queue.add_transactions(group)
            return
        self.waiting.claim(accounts, Age(wait.cross.age_us, tx))
        self.ctx.counters["locks_acquired"] += 1
        self.queue.add_cross(tx.session, wait.settled_below, wait.cross, self.ctx.now_us)

    def resume(self, waiter: Waiter) -> None:
        """Continue with a client transaction that waited for locks."""
        self._admit(waiter.tx, waiter.accounts, waiter.payload)

    def timed_out(self, waiter: Waiter) -> None:
        """Abort a transaction through the log, because its lock wait has expired."""
        self._abort_lock_wait(waiter.tx, waiter.payload.item)

    def _abort_lock_wait(self, tx: TxId, item: Item) -> None:
        self.ctx.counters["locks_timed_out"] += 1
        session, number = tx
        if self.queue.add_control(Abort(session, number, Status.LOCK_TIMEOUT, first_debited(item.legs))):
            return
        self._open.get(session, set()).discard(number)
        connection = self._connections.get(session)
        if connection is not None:
            self._refuse(connection, session, [number], Refusal.OVERLOADED)

    def requeue(self, state: BankState, session: SessionId, item: Item | CrossItem) -> None:
        """Requeue a transaction whose entry was blocked by a lock and had no effect."""
        if isinstance(item, CrossItem):
            item = Item(item.number, item.legs, item.conditions, item.age_us)
        runnable: list[Item] = []
        message = Submit(session, 0, [])
        if self._enqueue(state, message, item, runnable) is not None:
            self._abort_lock_wait(TxId(session, item.number), item)
        elif runnable:
            self.queue.add_transactions(Group(session, 0, runnable, self.ctx.now_us))

    def open(self, state: BankState, connection: int, message: Open) -> None:
        if len(message.session) != SESSION_BYTES:
            self._refuse(connection, message.session[:SESSION_BYTES], [], Refusal.UNSUPPORTED)
            return
        self.attach(connection, message.session)
        session = state.sessions.get(message.session)
        if session is not None and session.opened:
            self._reply(connection, Opened(message.session, self.ctx.cluster.id, session.settled_below))
            return
        entry = OpenSession(message.session)
        if self.queue.has_control(entry):
            return
        if session is None and state.sessions and len(state.sessions) + self.queue.control >= SESSIONS_MAX:
            self.queue.add_control(EvictSessions([state.longest_idle()]))
        if not self.queue.add_control(entry):
            self._refuse(connection, message.session, [], Refusal.OVERLOADED)

    def resolve(self, state: BankState, connection: int, message: ResolveRequest) -> None:
        """Make the outcomes of the client's transactions final.

        Stored outcomes are returned. Open transactions are refused as ``in_doubt``. For all others, an abort
        is logged.
        """
        if len(message.session) != SESSION_BYTES:
            self._refuse(connection, message.session, message.numbers, Refusal.UNSUPPORTED)
            return
        self.attach(connection, message.session)
        per_entry = min(RESOLVE_MAX, resolve_numbers_max(self.ctx.limits.batch_bytes))
        for first in range(0, len(message.numbers), per_entry):
            numbers = message.numbers[first : first + per_entry]
            payers = message.payers[first : first + per_entry]
            payer_by_number = dict(zip_longest(numbers, payers, fillvalue=0))
            self._resolve(state, connection, message.session, payer_by_number)

    def _resolve(
        self, state: BankState, connection: int, session_id: SessionId, payers: dict[int, AccountId]
    ) -> None:
        """Resolve one chunk. ``payers`` maps each transaction number to its payer, or to 0 if unknown."""
        open_numbers = self._open.get(session_id, set())
        session = state.sessions.get(session_id)
        outcomes = session.outcomes if session is not None else {}
        with_outcome = [n for n in payers if n in outcomes]
        to_abort = [n for n in payers if n not in outcomes and n not in open_numbers]
        in_doubt = [n for n in payers if n not in outcomes and n in open_numbers]
        if with_outcome:
            self._reply(
                connection,
                Replies(session_id, with_outcome, [outcomes[n] for n in with_outcome], state.epoch),
            )
        if to_abort and not self.queue.add_control(
            Resolve(session_id, to_abort, tuple([payers[n] for n in to_abort]))
        ):
            in_doubt.extend(to_abort)
        if in_doubt:
            self._refuse(connection, session_id, in_doubt, Refusal.IN_DOUBT)

    def _trace_if_sampled(self, session: SessionId, item: Item) -> None:
        if self.ctx.traces_tx(session, item.number):
            self._trace(session, item)

    def _trace(self, session: SessionId, item: Item) -> None:
        """Trace a submitted transaction: its first payer, its first payee, and the sum of all debits."""
        pairs = list(zip(item.legs[::2], item.legs[1::2], strict=False))
        payer = next((account for account, delta in pairs if delta < 0), None)
        payee = next((account for account, delta in pairs if delta > 0), None)
        if payer is None or payee is None:
            return
        paid = -sum(delta for _, delta in pairs if delta < 0)
        parties = {"from": payer, "to": payee, "amt": paid}
        tx = str(TxId(session, item.number))
        keep = session.startswith(KEPT_PREFIX) or None
        self.ctx.event("tx.submit", tx=tx, legs=list(item.legs), keep=keep, **parties)

    # --- connections ---------------------------------------------------------------

    def attach(self, connection: int, session: SessionId) -> None:
        """Send replies for ``session`` to this connection from now on."""
        previous = self._connections.get(session)
        if previous == connection:
            return
        if previous is not None:
            self._sessions_of[previous].discard(session)
        self._connections[session] = connection
        self._sessions_of.setdefault(connection, set()).add(session)

    def disconnected(self, connection: int) -> None:
        for session in self._sessions_of.pop(connection, ()):
            del self._connections[session]

    # --- answers ---------------------------------------------------------------------

    def answer(
        self,
        state: BankState,
        applied: Applied,
        items: dict[int, Item] | None,
        payers: Mapping[int, AccountId] = NO_PAYERS,
    ) -> None:
        """Reply to the client with an applied entry's outcomes and refusals.

        ``items`` has the entry's transactions by number, if available; those blocked by a lock are requeued.
        ``payers`` has the payers of the transactions in a Resolve entry.
        """
        session = applied.session
        connection = self._connections.get(session)
        open_numbers = self._open.get(session)
        numbers = applied.numbers
        if numbers:
            if open_numbers is not None:
                open_numbers.difference_update(numbers)
            self._count_outcomes(applied)
            if connection is not None:
                self._reply(connection, Replies(session, numbers, applied.outcomes, state.epoch))
        for number, reason in applied.refused:
            if reason == Refusal.LOCKED and items is not None and number in items:
                self.requeue(state, session, items[number])
                continue
            if open_numbers is not None:
                open_numbers.discard(number)
            if connection is not None:
                hints: tuple[int, ...] = ()
                if reason == Refusal.WRONG_OWNER and items is not None:
                    if (item := items.get(number)) is not None:
                        hints = self.shards.hints(item.legs[::2])
                    else:
                        # A Resolve may name thousands of transactions: keep each refusal short.
                        hints = self.shards.hints((payers.get(number, 0),), further=0)
                self._refuse(
                    connection, session, [] if number == NO_NUMBER else [number], reason, owners=hints
                )
        opened_session = state.sessions.get(session) if applied.opened else None
        if opened_session is not None and connection is not None:
            # If a later entry of the same slot evicted the session, its client opens it again.
            self._reply(connection, Opened(session, self.ctx.cluster.id, opened_session.settled_below))
        if open_numbers is not None and not open_numbers:
            del self._open[session]

    def _count_outcomes(self, applied: Applied) -> None:
        counters = self.ctx.counters
        failed = sum([1 for outcome in applied.outcomes if outcome.status])
        counters["transactions_total"] += len(applied.numbers)
        counters["transactions_failed"] += failed
        counters["transactions_committed"] += len(applied.numbers) - failed

    def clear(self, leader: NodeId) -> None:
        """Refuse the requests that were not proposed, on step-down. The next leader answers the others."""
        unproposed = self.queue.clear()
        unproposed.extend(
            (waiter.tx.session, [waiter.tx.number])
            for waiter in self.waiting.clear()
            if isinstance(waiter.payload, ItemWait)
        )
        for session, numbers in unproposed:
            connection = self._connections.get(session)
            if connection is not None:
                self._refuse(connection, session, numbers, Refusal.NOT_LEADER, leader)
        self._open.clear()

    def _reply(self, connection: int, message: Message) -> None:
        self.ctx.out.replies.append(ReplyTo(connection, message))

    def _refuse(
        self,
        connection: int,
        session: SessionId,
        numbers: list[int],
        reason: Refusal,
        leader: NodeId = 0,
        owners: tuple[int, ...] = (),
    ) -> None:
        retry_ms = RETRY_MS.get(reason, 0)
        self._reply(connection, Refused(session, numbers, reason, leader, retry_ms, owners))
