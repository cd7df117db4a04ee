"""The bank's rules for waiting: wound-wait (Rosenkrantz, Stearns and Lewis, 1978), with convoys.

1. **Oldest first.** Each account has a *line* of waiters. The first waiter of a line reserves all its
   accounts against younger requests.
2. **The older wounds.** That waiter also wounds younger transactions that hold its accounts. If a wounded
   transaction waits too, its coordinator cancels it (``Coordinator.wound``). It runs again with the same age.
3. **Take everybody along.** A transaction that starts forms a convoy with the waiters behind it
   (``replica/convoys.py``). A holder's decision hands its accounts over to the next waiters.
4. **Only silence ends a wait.** A waiter aborts only if it depends on a cluster that does not answer.

docs/protocol/two-phase-commit.md says why no deadlock lasts and nobody starves.
"""

from collections.abc import Callable, Iterable, KeysView, Sequence
from typing import Final, cast

from msgspec.structs import replace

from consensus.core.bank.state import BankState
from consensus.core.context import FAR_US, Context, Groups
from consensus.core.scheduler.ages import Ages
from consensus.core.scheduler.base import Coordinating, Scheduler
from consensus.core.scheduler.lines import LOCKING, TURN, LineName, Lines, kind_of
from consensus.core.scheduler.lock_table import HandOver
from consensus.core.scheduler.notices import Notices
from consensus.core.scheduler.requests import Age, Prepare, Request, Transaction, Waiter, age_of
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.packed import accounts_in
from consensus.protocol.messages.txn import TxReserve
from consensus.protocol.types import AccountId, Slot, TxId

PREPARED_PER_WAITER_MAX: Final = 4
"""The most prepared transactions per waiter at which the leader still hands accounts over.

To *hand over* is to let a waiter start before the decision that frees its accounts is applied. That is
worthwhile only under heavy contention, when many transactions wait.
"""
LONG_LINE: Final = 4
"""The length from which a lock queue's first waiter also reserves its accounts in other clusters.

A reservation keeps younger transactions from taking an account, and costs a message to its cluster.
"""


class WoundWait(Scheduler):
    has_convoys = True

    def __init__(
        self, ctx: Context, groups: Groups, state: Callable[[], BankState], coordinator: Coordinating
    ) -> None:
        self._lines, self._ages, self._notices = Lines(), Ages(ctx), Notices(ctx, groups)
        self._repeat_us = min(ctx.resend_us, ctx.vote_timeout_us // 4)
        super().__init__(ctx, groups, state, coordinator)

    def clear(self) -> None:
        super().clear()
        self._lines.clear()
        self._notices.clear()
        self._due_us = 0
        """When to resend the messages about lock conflicts, and to stop waiting for silent clusters."""
        self._must_repeat = False
        self._have_lines_changed = False

    # --- rule 1: oldest first ------------------------------------------------------------------

    def age_for(self, stamp_us: int, is_bulk: bool = False) -> int:
        return self._ages.of_bulk(stamp_us) if is_bulk else self._ages.next()

    def is_free(self, accounts: Iterable[AccountId], takes_locks: bool = True) -> bool:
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
        self._ages.hear_of(message.clock_us)
        self._lines.wake(self._notices.on_reservations(message))

    def overdue_accounts(self) -> set[AccountId]:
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
        self._ctx.stalled_us += span_us

    def on_log_busy(self) -> None:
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
