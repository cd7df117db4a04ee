"""A request starts with all its accounts at once, or waits.

The rules for waiting are wound-wait (Rosenkrantz, Stearns and Lewis, 1978), with convoys:

1. **Oldest first.** Each account has a *line* of waiters. The first waiter of a line reserves all its
   accounts against younger requests.
2. **The older wounds.** That waiter also wounds younger transactions that hold its accounts. If a wounded
   transaction waits too, its coordinator cancels it (``Coordinator.wound``). It runs again with the same age.
3. **Take everybody along.** A transaction that starts forms a convoy with the waiters behind it
   (``replica/convoys.py``). A holder's decision hands its accounts over to the next waiters.
4. **Only silence ends a wait.** A waiter aborts only if it depends on a cluster that does not answer.

docs/protocol/two-phase-commit.md says why no deadlock lasts and nobody starves.
"""

from collections.abc import Callable, Collection, Iterable, KeysView, Sequence
from typing import ClassVar, Final, Protocol, cast

from msgspec.structs import replace

from consensus.core.bank.machine import Result
from consensus.core.bank.state import BankState
from consensus.core.context import FAR_US, Context, Groups
from consensus.core.scheduler.ages import Ages
from consensus.core.scheduler.lines import LOCKING, TURN, LineName, Lines, kind_of
from consensus.core.scheduler.lock_table import HandOver, LockTable
from consensus.core.scheduler.notices import Notices
from consensus.core.scheduler.requests import (
    Age,
    Holder,
    Prepare,
    Request,
    Transaction,
    TurnRequest,
    Waiter,
    age_of,
)
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Batch, CrossItem
from consensus.protocol.messages.packed import accounts_in
from consensus.protocol.messages.txn import TxReserve
from consensus.protocol.types import AccountId, Slot, TxId

WAITERS_MAX: Final = 20_000
PREPARED_PER_WAITER_MAX: Final = 4
"""The most prepared transactions per waiter at which the leader still hands accounts over.

To *hand over* is to let a waiter start before the decision that frees its accounts is applied. That is
worthwhile only under heavy contention, when many transactions wait.
"""
LONG_LINE: Final = 4
"""The length from which a lock queue's first waiter also reserves its accounts in other clusters.

A reservation keeps younger transactions from taking an account, and costs a message to its cluster.
"""


class Coordinating(Protocol):
    """What a scheduler needs of its leader's ``Coordinator``."""

    def is_open(self, tx: TxId) -> bool: ...
    def wound(self, tx: TxId, by: Age) -> None: ...


class Participating(Protocol):
    """What a scheduler needs of its leader's ``Participant``."""

    def is_decided(self, holder: Holder) -> bool: ...
    def ask(self, holder: Holder) -> None: ...
    def unanswered(self) -> set[TxId]: ...


class Scheduler(LockTable):
    has_convoys: ClassVar[bool] = True
    """Whether convoys are formed. Only the sandbox's scheduler forms none.

    If so, a transaction that this cluster coordinates also claims its accounts of other clusters in this
    scheduler. Transactions that share such an account then queue here, where they can join a convoy.
    """
    participant: Participating
    """The participant is created after the scheduler, and sets this field."""

    def __init__(
        self, ctx: Context, groups: Groups, state: Callable[[], BankState], coordinator: Coordinating
    ) -> None:
        self._ctx, self._coordinator = ctx, coordinator
        self._lock_wait_us = int(ctx.topology.timings.lock_wait_ms * 1000)
        self._lines, self._ages, self._notices = Lines(), Ages(ctx), Notices(ctx, groups)
        self._repeat_us = min(ctx.resend_us, ctx.vote_timeout_us // 4)
        super().__init__(state)

    def clear(self) -> None:
        super().clear()
        self.bulk_slot: Slot = 0
        """The slot that holds bulks and is proposed but not yet applied; 0 if there is none."""
        self.paused: frozenset[AccountId] = frozenset()
        self._postponed: dict[TxId, Request] = {}
        self._turns: dict[TxId, TurnRequest] = {}
        self._lines.clear()
        self._notices.clear()
        self._due_us = 0
        """When to resend the messages about lock conflicts, and to stop waiting for silent clusters."""
        self._must_repeat = False
        self._have_lines_changed = False

    # --- starting ----------------------------------------------------------------------------

    def is_log_clear(self) -> bool:
        """Whether an entry that is queued now will find no account locked.

        That is so if no request waits or has claimed an account, and the only locks are those of
        ``PackedBulk`` entries whose decisions will be applied before that entry.
        """
        cross = self._state().cross
        if cross.single_locks or self.claims or self.waiters:
            return False
        is_open, is_decided = self._coordinator.is_open, self.participant.is_decided
        bulks = [cross.prepared[tx] for tx in cross.bulks]
        return all(not is_open(bulk.tx) if bulk.coordinates else is_decided(bulk) for bulk in bulks)

    def request(self, request: Request, is_bulk: bool = False) -> bool:
        """Start ``request`` if its accounts are free, or else queue it.

        Returns False if it cannot be queued, because too many requests wait or the same transaction does.
        """
        if (is_bulk and self.is_log_clear()) or self.is_free(request.accounts):
            self._start(request)
            return True
        return self._enqueue(request)

    def _enqueue(self, request: Request) -> bool:
        if len(self.waiters) >= WAITERS_MAX or request.tx in self.waiters:
            return False
        self._admit(request)
        return True

    def _start(self, request: Request) -> None:
        if request.coordinator or type(request) is TurnRequest:
            self.claim(request)
        if self.paused and type(request) is Prepare and not self.paused.isdisjoint(request.accounts):
            self._postponed[request.tx] = request
        else:
            request.run(request)

    def is_pending(self, tx: TxId) -> bool:
        return tx in self.waiters or tx in self._postponed

    def cancel_prepare(self, tx: TxId) -> None:
        if (waiter := self.waiters.get(tx)) and type(waiter.request) is Prepare:
            self.withdraw(waiter)
        elif request := self._postponed.pop(tx, None):
            self.release(tx, request.accounts)

    def pause(self, accounts: frozenset[AccountId]) -> None:
        """Postpone prepares on ``accounts``, so that a waiting read can see them all unlocked.

        Passing an empty set ends the pause.
        """
        self.paused = accounts
        if not accounts:
            postponed, self._postponed = self._postponed, {}
            for request in postponed.values():
                request.run(request)

    # --- rule 1: oldest first ------------------------------------------------------------------

    def age_for(self, stamp_us: int, is_bulk: bool = False) -> int:
        """The age of a client's new request. ``stamp_us`` is the client's time of its first try, or 0."""
        return self._ages.of_bulk(stamp_us) if is_bulk else self._ages.next()

    def is_free(self, accounts: Iterable[AccountId], takes_locks: bool = True) -> bool:
        """Whether a new request for ``accounts`` could start at once: none of them is held or reserved."""
        locks, claims = self._state().cross.locks, self.claims
        here, from_afar = self._lines.reserved, self._notices.reserved
        for account in accounts:
            if account in locks or account in claims:
                return False
            if takes_locks and (account in here or account in from_afar):
                return False
        return True

    def is_awaited(self, account: AccountId) -> bool:
        return any(account in lines for lines in self._lines.by_kind)

    def obstacle(
        self, waiter: Waiter, accounts: Iterable[AccountId], age: Age | None = None
    ) -> AccountId | None:
        """The first of ``accounts`` that blocks ``waiter``, or None.

        A locked or claimed account blocks every waiter. An account that an older transaction has reserved
        blocks only transactions across clusters, since only they take locks. A turn is also blocked if its
        entry might still find the account locked. ``age``, if given, is used instead of the waiter's age.
        """
        kind, age, from_afar = kind_of(waiter), age or waiter.age, self._notices.reserved
        for account in accounts:
            if self.is_held(account) or (kind == TURN and self._is_too_early_for_a_turn(account)):
                return account
            if kind == LOCKING and (
                self._lines.is_reserved_against(age, account) or from_afar.get(account, age) < age
            ):
                return account
        return None

    def _admit(self, request: Request) -> None:
        """Start ``request``, or add it to the waiters."""
        is_prepare = type(request) is Prepare  # a convoy's prepare names an account once for each member
        accounts = list(dict.fromkeys(request.accounts)) if is_prepare else request.accounts
        waiter = Waiter(request, accounts, age_of(request))
        if (account := self.obstacle(waiter, accounts)) is None:
            self._start(request)
            return
        if not self.waiters:
            self._due_us = self._ctx.now_us + self._repeat_us
        self.waiters[request.tx], self._have_lines_changed = waiter, True
        self._lines.join(waiter, account)
        if is_prepare:
            self._ages.hear_of(request.began_us)
            self._notices.report(request)

    def on_prepare_repeated(self, tx: TxId, began_us: int) -> None:
        """Give a waiting prepare the age (``began_us``) that its coordinator has sent most recently.

        A deposed leader may have sent a different age. It soon stops sending, so the right age prevails.
        """
        waiter = self.waiters.get(tx)
        if waiter and type(waiter.request) is Prepare and waiter.request.began_us != began_us:
            self._admit(replace(self.withdraw(waiter), began_us=began_us))

    def withdraw(self, waiter: Waiter) -> Request:
        self.withdraw_all((waiter,))
        return waiter.request

    def withdraw_all(self, waiters: Sequence[Waiter]) -> None:
        for waiter in waiters:
            del self.waiters[waiter.request.tx]
        self._lines.leave(waiters)
        self._have_lines_changed = True

    def dispatch(self) -> None:
        """Start the waiters whose accounts have become free."""
        while self._lines.changed:
            for name in self._lines.take_changed():
                self._advance(name)

    def _advance(self, name: LineName) -> None:
        """Start the waiters at the front of the lock queue ``name``, until its account blocks the first one.

        A waiter that is blocked only by another account moves to that account's queue.
        """
        while first := self._lines.first(name):
            first.first_since_us = first.first_since_us or self._ctx.now_us
            if self.obstacle(first, (first.waits_at,)) is not None:
                self._wound_for(first)
                break
            if (account := self.obstacle(first, first.accounts)) is None:
                self._start(self.withdraw(first))
            else:
                self._lines.leave((first,))
                self._lines.join(first, account)
                self._have_lines_changed = True
        self._lines.changed.discard(name)

    def _on_taken(self, tx: TxId, accounts: Sequence[AccountId]) -> None:
        self._lines.wake(accounts)

    def _on_locked(self, accounts: Sequence[AccountId]) -> None:
        self._lines.wake(accounts)  # a claim cannot be wounded before it is proposed

    def _on_freed(self, accounts: Iterable[AccountId] | None) -> None:
        self._lines.wake(self._lines.reserved if accounts is None else accounts)

    @property
    def reserved_from_afar(self) -> KeysView[AccountId]:
        return self._notices.reserved.keys()

    def on_reservations(self, message: TxReserve) -> None:
        """Another cluster asks this one to keep accounts free for its waiters."""
        self._ages.hear_of(message.clock_us)
        self._lines.wake(self._notices.on_reservations(message))

    def overdue_accounts(self) -> set[AccountId]:
        """The accounts of transactions that have waited for a long time.

        Bulks bypass the lock queues, so they must avoid these accounts, or those transactions could starve.
        """
        before_us = self._ctx.now_us - self._ctx.silence_us
        overdue = [first for first in self._lines.firsts() if 0 < first.first_since_us <= before_us]
        return {account for first in overdue for account in first.accounts}

    # --- rule 2: the older wounds ----------------------------------------------------------------

    def _wound_for(self, first: Waiter, trusts_ages: bool = True) -> None:
        """Wound the younger transactions that hold accounts which the waiter ``first`` needs.

        The age stored with a lock may be that of an earlier attempt, and so be out of date. The holder's
        coordinator therefore compares the ages again. If ``trusts_ages`` is false, even holders that seem
        older are reported to their coordinators, for them to compare.
        """
        if kind_of(first) == TURN:  # a turn times out, so it cannot stay in a deadlock
            return
        for account in first.accounts:
            for holder in self.holders(account):
                if not holder.coordinator or (trusts_ages and age_of(holder) < first.age):
                    continue
                if holder.coordinator == self._ctx.cluster.id:
                    self._coordinator.wound(holder.tx, first.age)
                elif not self.participant.is_decided(holder):
                    self._notices.wound(holder, first.age)

    def flush(self) -> None:
        """Tell other clusters which of their prepares wait here, which are wounded, and what to reserve.

        Call this after the step's prepares are sent. A transaction's prepare then reaches a participant
        before the message that withdraws its reservation there.
        """
        if self._ctx.is_log_stuck:
            return
        audit = self._state().audit
        self._notices.send_waits(self.waiters, audit)
        if self._have_lines_changed or self._must_repeat:
            lines = self._lines.by_kind[LOCKING].values()
            firsts = [line[0].request for line in lines if len(line) >= LONG_LINE]
            self._notices.send_reservations(firsts, self._ages.now_us, self._must_repeat, audit)
            self._have_lines_changed = self._must_repeat = False

    # --- rule 3: take everybody along --------------------------------------------------------------

    @property
    def awaited(self) -> KeysView[AccountId]:
        """The accounts for which a transaction across clusters is waiting in a lock queue."""
        return self._lines.by_kind[LOCKING].keys()

    def line_at(self, account: AccountId) -> Sequence[Waiter]:
        """The waiters at ``account`` that will take locks, oldest first."""
        return self._lines.by_kind[LOCKING].get(account, ())

    def hand_over(self, slot: Slot, ends: Iterable[tuple[TxId, bool]], being_read: set[AccountId]) -> None:
        """Let waiters start on the accounts that the decisions in ``slot`` will free, before it is applied.

        ``ends`` has (id, whether it commits) for each of those decisions. A transaction is skipped if one of
        its accounts is in ``being_read``, since a read waits to see that account unlocked.
        """
        cross = self._state().cross
        if PREPARED_PER_WAITER_MAX * len(self.waiters) < len(cross.prepared):
            return
        for tx, is_commit in ends:
            if tx in cross.prepared and tx not in cross.bulks:
                locked = accounts_in(cross.prepared[tx].legs)
                if being_read.isdisjoint(locked):
                    self._hand_over(HandOver(slot, tx, is_commit), locked)
        self.dispatch()

    def on_owner_changed(self, accounts: Iterable[AccountId]) -> list[Transaction]:
        """``accounts`` have migrated. Remove and return the transactions that wait and use one of them.

        The caller routes these transactions again, by the new owners.
        """
        moved = set(accounts)
        for account in sorted(self.claims.keys() & moved):
            if type(claim := self.claims[account]) is Transaction:
                self.release(claim.tx, [account])
        waiters = self.waiters.values() if moved else ()
        stale = [w for w in waiters if type(w.request) is Transaction and not moved.isdisjoint(w.accounts)]
        self.withdraw_all(stale)
        return [cast(Transaction, waiter.request) for waiter in stale]

    # --- rule 4: only silence ends a wait ------------------------------------------------------------

    def on_stall(self, span_us: int) -> None:
        """This process was paused for ``span_us``, which must not count as another cluster's silence."""
        self._ctx.stalled_us += span_us

    def on_log_busy(self) -> None:
        """Called at the start of each step in which proposals are in flight, to detect a stuck log."""
        self._ctx.unchosen_since_us = min(self._ctx.unchosen_since_us, self._ctx.awake_us)

    def wake_us(self) -> int:
        if not self.waiters:
            return FAR_US
        return 0 if self._lines.changed else self._due_us

    def on_timer(self) -> None:
        if self._notices.reserved:
            self._lines.wake(self._notices.drop_lapsed())
        if self.waiters and self._ctx.now_us >= self._due_us:
            self._due_us = self._ctx.now_us + self._repeat_us
            self._end_waits_for_silent_coordinators()
            self._end_waits_for_silent_participants()
            self._end_late_turns()
            self._repeat_notices()
        self.dispatch()

    def on_pending(self, txs: Collection[TxId]) -> None:
        """The coordinator of ``txs`` has answered that they are undecided, so their waiters keep waiting."""

    def _end_waits_for_silent_coordinators(self) -> None:
        prepared = self._state().cross.prepared
        locked = {
            account for tx in self.participant.unanswered() for account in accounts_in(prepared[tx].legs)
        }
        before_us = self._ctx.now_us - self._lock_wait_us
        for waiter in list(self.waiters.values()) if locked else ():
            blamed = [account for account in waiter.accounts if account in locked]
            if blamed and waiter.request.arrived_us <= before_us:
                self._abort(waiter, Status.LOCK_TIMEOUT, blamed)

    def _end_waits_for_silent_participants(self) -> None:
        """Abort the waiters that need a silent cluster, once they have waited as long as a vote may take."""
        silent, before_us = self._ctx.silent_clusters(), self._ctx.now_us - self._ctx.vote_timeout_us
        for waiter in list(self.waiters.values()) if silent else ():
            request = waiter.request
            if type(request) is not Transaction or type(request.item) is not CrossItem:
                continue
            if request.arrived_us <= before_us and not silent.isdisjoint(request.item.homes):
                self._abort(waiter, Status.PARTICIPANT_UNAVAILABLE, [])

    def _end_late_turns(self) -> None:
        before_us = self._ctx.now_us - self._lock_wait_us
        for account, line in list(self._lines.by_kind[TURN].items()):
            if not all(map(self.participant.is_decided, self.holders(account))):
                for waiter in [each for each in line if each.request.arrived_us <= before_us]:
                    self._abort(waiter, Status.LOCK_TIMEOUT, [account])

    def _abort(self, waiter: Waiter, status: Status, blamed: list[AccountId]) -> None:
        waiter.request.abort(self.withdraw(waiter), status, blamed)

    def _repeat_notices(self) -> None:
        """Report all waiting prepares, wounds and reservations to other clusters again.

        A coordinator takes a participant for silent unless it hears that its prepare still waits.
        """
        self._must_repeat = True
        for waiter in self.waiters.values():
            if type(waiter.request) is Prepare:
                self._notices.report(waiter.request)
        for first in self._lines.firsts():
            self._wound_for(first, trusts_ages=False)

    # --- turns -------------------------------------------------------------------------------

    def take_turn(self, name: TxId, account: AccountId, start: Callable[[], object]) -> None:
        """Take a turn: claim ``account`` ahead of its waiters as soon as it is free, and then call ``start``.

        If the wait times out, ``start`` is called without the claim. ``name`` identifies the turn, and must
        differ from all transaction ids. The claim lasts until :meth:`end_turn`.
        """
        request = TurnRequest(
            name, [account], 0, 0, 0, self._ctx.now_us, lambda _: start(), lambda *_: start()
        )
        if self._turns.setdefault(name, request) is request and not self._enqueue(request):
            start()

    def end_turn(self, name: TxId) -> None:
        if name in self.waiters:
            self.withdraw(self.waiters[name])
        if turn := self._turns.pop(name, None):
            self.release(name, turn.accounts)

    def accounts_of_turns(self, besides: TxId | None = None) -> list[AccountId]:
        return [turn.accounts[0] for name, turn in self._turns.items() if name != besides]

    def _is_too_early_for_a_turn(self, account: AccountId) -> bool:
        """Whether a turn must wait although ``account`` seems free, as its entry might find it locked.

        That can happen in two ways. A bulk that is being proposed may lock the account without claiming it
        first. Or the decision that will unlock the account is proposed, but not applied yet.
        """
        return bool(self.bulk_slot) or account in self.handed_over

    def on_bulk_proposed(self, slot: Slot) -> None:
        self.bulk_slot = slot

    def on_applied(self, batch: Batch, results: list[Result]) -> None:
        """Update the claims and turns after ``batch`` was applied.

        The caller must then repeat the requests that have to run again, and call :meth:`dispatch`.
        """
        if self._state().slot == self.bulk_slot:
            self.bulk_slot = 0
        if self._turns:
            self._on_freed(self.accounts_of_turns())
        super().on_applied(batch, results)
