"""The rules for waiting that the sandbox teaches: wait-die (Rosenkrantz, Stearns and Lewis, 1978).

A waiting transaction has a *place* in the queue of each of its accounts, oldest first. At its coordinator, a
transaction holds no lock while it waits, so it may wait for anybody. At a participant, it already holds locks
in another cluster. There it may wait for a younger transaction, but aborts if it meets an older one
(``lock_conflict``). It aborts at once if this cluster coordinates the older one. Otherwise the older one may
be decided already, so the younger one waits while the participant asks the older one's coordinator. A
transaction that still waits after ``lock_wait_ms`` aborts (``lock_timeout``).

Saved sandbox links replay their moves on this code. If it handles events in another order, they show other
steps.
"""

from bisect import insort
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import takewhile
from operator import attrgetter

from consensus.core.context import FAR_US
from consensus.core.scheduler.requests import (
    Holder,
    Prepare,
    Request,
    Transaction,
    TurnRequest,
    Waiter,
    age_of,
)
from consensus.core.scheduler.scheduler import Scheduler
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.txn import TxReserve
from consensus.protocol.types import AccountId, TxId


class WaitDie(Scheduler):
    has_convoys = False

    def clear(self) -> None:
        super().clear()
        self._queues: dict[AccountId, list[Waiter]] = {}
        self._deadlines_us: dict[TxId, int] = {}
        """The time at which each waiting transaction times out, the earliest first."""
        self._changed: list[AccountId] = []

    def age_for(self, stamp_us: int, is_bulk: bool = False) -> int:
        return stamp_us or self._ctx.wall_us

    # --- the bank's rules that wait-die lacks ------------------------------------------------

    def on_prepare_repeated(self, tx: TxId, began_us: int) -> None: ...
    def on_reservations(self, message: TxReserve) -> None: ...
    def on_stall(self, span_us: int) -> None: ...
    def on_log_busy(self) -> None: ...
    def flush(self) -> None: ...

    def on_owner_changed(self, accounts: Iterable[AccountId]) -> list[Transaction]:
        return []

    # --- waiting -----------------------------------------------------------------------------

    def is_free(self, accounts: Iterable[AccountId], takes_locks: bool = True) -> bool:
        return not any(self.is_held(account) or account in self._queues for account in accounts)

    def is_awaited(self, account: AccountId) -> bool:
        return account in self._queues

    def _holders_before(self, waiter: Waiter) -> list[Holder]:
        return [holder for account in waiter.accounts for holder in self.holders(account)]

    def _places_before(self, waiter: Waiter) -> Iterator[Request]:
        for account in waiter.accounts:
            for ahead in takewhile(lambda each: each is not waiter, self._queues[account]):
                yield ahead.request

    def _must_wait(self, waiter: Waiter) -> bool:
        if type(waiter.request) is TurnRequest and self._is_too_early_for_a_turn(waiter.accounts[0]):
            return True
        return any(self.is_held(each) or self._queues[each][0] is not waiter for each in waiter.accounts)

    def _admit(self, request: Request) -> None:
        waiter = self.waiters[request.tx] = Waiter(request, sorted(set(request.accounts)), age_of(request))
        self._deadlines_us[request.tx] = self._ctx.now_us + self._lock_wait_us
        for account in waiter.accounts:
            insort(self._queues.setdefault(account, []), waiter, key=attrgetter("age"))
        if not self._must_wait(waiter):  # no release will wake it
            self._changed += waiter.accounts
        elif type(request) is Prepare:
            self._judge(waiter, self._older_rivals(waiter))

    def withdraw(self, waiter: Waiter) -> Request:
        del self.waiters[waiter.request.tx], self._deadlines_us[waiter.request.tx]
        for account in waiter.accounts:
            self._queues[account].remove(waiter)
            if not self._queues[account]:
                del self._queues[account]
        self._on_freed(waiter.accounts)
        return waiter.request

    def _on_freed(self, accounts: Iterable[AccountId] | None) -> None:
        self._changed += filter(self._queues.__contains__, self._queues if accounts is None else accounts)

    def _on_locked(self, accounts: Sequence[AccountId]) -> None:
        """Do nothing when accounts get locked. Wait-die dealt with conflicts when the lock was proposed."""

    def dispatch(self) -> None:
        while self._changed:
            changed, self._changed = self._changed, []
            free = [account for account in changed if account in self._queues and not self.is_held(account)]
            for waiter in dict.fromkeys([waiter for account in free for waiter in self._queues[account]]):
                if waiter.request.tx in self.waiters and not self._must_wait(waiter):
                    self._start(self.withdraw(waiter))

    # --- dying -------------------------------------------------------------------------------

    def _prepares(self) -> list[Waiter]:
        return [waiter for waiter in self.waiters.values() if type(waiter.request) is Prepare]

    def _older_rivals(self, waiter: Waiter, only_holders: bool = False) -> list[Holder]:
        """The older, undecided cross-cluster transactions that hold or queue for the accounts of ``waiter``.

        They may yet wait for a lock in another cluster, so waiting for them could deadlock.
        """
        ahead = [*self._holders_before(waiter), *(() if only_holders else self._places_before(waiter))]
        older = [each for each in ahead if each.coordinator and age_of(each) < waiter.age]
        return [each for each in older if not self.participant.is_decided(each)]

    def _judge(self, waiter: Waiter, rivals: list[Holder]) -> None:
        if any(rival.coordinator == self._ctx.cluster.id for rival in rivals):
            waiter.request.abort(self.withdraw(waiter), Status.LOCK_CONFLICT, [])
            return
        for rival in rivals:
            self.participant.ask(rival)

    def _on_taken(self, tx: TxId, accounts: Sequence[AccountId]) -> None:
        self._changed += (awaited := self._queues.keys() & accounts)
        for waiter in self._prepares() if awaited else ():
            if not awaited.isdisjoint(waiter.accounts):
                rivals = self._older_rivals(waiter, only_holders=True)
                self._judge(waiter, [rival for rival in rivals if rival.tx == tx])

    def on_pending(self, txs: Collection[TxId]) -> None:
        for waiter in self._prepares():
            if any(rival.tx in txs for rival in self._older_rivals(waiter)):
                waiter.request.abort(self.withdraw(waiter), Status.LOCK_CONFLICT, [])

    # --- timing out --------------------------------------------------------------------------

    def wake_us(self) -> int:
        if not self.waiters:
            return FAR_US
        return 0 if self._changed else next(iter(self._deadlines_us.values()))

    def on_timer(self) -> None:
        now_us = self._ctx.now_us
        for tx in [tx for tx, deadline_us in self._deadlines_us.items() if deadline_us <= now_us]:
            waiter = self.waiters[tx]
            if self._is_about_to_start(waiter):
                del self._deadlines_us[tx]
                self._deadlines_us[tx] = now_us + self._lock_wait_us
                self._changed += waiter.accounts
            else:
                waiter.request.abort(self.withdraw(waiter), Status.LOCK_TIMEOUT, [])
        self.dispatch()

    def _is_about_to_start(self, waiter: Waiter) -> bool:
        """Whether ``waiter`` is next in line, and all holders of its locks are already decided."""
        holders = self._holders_before(waiter)
        is_next = not any(ahead.coordinator for ahead in self._places_before(waiter))
        return bool(holders) and is_next and all(map(self.participant.is_decided, holders))
