"""What all policies for waiting share. A request starts with all its accounts at once, or waits."""

from abc import abstractmethod
from collections.abc import Callable, Collection, Iterable
from typing import ClassVar, Final, Protocol

from consensus.core.bank.machine import Result
from consensus.core.bank.state import BankState
from consensus.core.context import Context, Groups
from consensus.core.scheduler.lock_table import LockTable
from consensus.core.scheduler.requests import Age, Holder, Prepare, Request, Transaction, TurnRequest, Waiter
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.txn import TxReserve
from consensus.protocol.types import AccountId, Slot, TxId

WAITERS_MAX: Final = 20_000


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
    has_convoys: ClassVar[bool]
    """Whether this scheduler forms convoys.

    If so, a transaction that this cluster coordinates also claims its accounts of other clusters in this
    scheduler. Transactions that share such an account then queue here, where they can join a convoy.
    """
    participant: Participating
    """The participant is created after the scheduler, and sets this field."""

    def __init__(
        self, ctx: Context, groups: Groups, state: Callable[[], BankState], coordinator: Coordinating
    ) -> None:
        self._ctx, self._groups, self._coordinator = ctx, groups, coordinator
        self._lock_wait_us = int(ctx.topology.timings.lock_wait_ms * 1000)
        super().__init__(state)

    def clear(self) -> None:
        super().clear()
        self.bulk_slot: Slot = 0
        """The slot that holds bulks and is proposed but not yet applied; 0 if there is none."""
        self.paused: frozenset[AccountId] = frozenset()
        self._postponed: dict[TxId, Request] = {}
        self._turns: dict[TxId, TurnRequest] = {}

    # --- what a policy provides --------------------------------------------------------------

    @abstractmethod
    def age_for(self, stamp_us: int, is_bulk: bool = False) -> int:
        """The age of a client's new request. ``stamp_us`` is the client's time of its first try, or 0."""

    @abstractmethod
    def is_free(self, accounts: Iterable[AccountId], takes_locks: bool = True) -> bool:
        """Whether a new request for ``accounts`` could start at once: none of them is held or reserved."""

    @abstractmethod
    def is_awaited(self, account: AccountId) -> bool: ...

    @abstractmethod
    def _admit(self, request: Request) -> None:
        """Start ``request``, or add it to the waiters."""

    @abstractmethod
    def withdraw(self, waiter: Waiter) -> Request: ...

    @abstractmethod
    def dispatch(self) -> None:
        """Start the waiters whose accounts have become free."""

    @abstractmethod
    def wake_us(self) -> int: ...

    @abstractmethod
    def on_timer(self) -> None: ...

    def on_pending(self, txs: Collection[TxId]) -> None:
        """The coordinator of ``txs`` has answered that they are undecided."""

    def on_prepare_repeated(self, tx: TxId, began_us: int) -> None:
        """The coordinator has repeated the TxPrepare of a transaction that still waits here."""

    def on_reservations(self, message: TxReserve) -> None:
        """Another cluster asks this one to keep accounts free for its waiters."""

    def on_stall(self, span_us: int) -> None:
        """This process was paused for ``span_us``, which must not count as another cluster's silence."""

    def on_log_busy(self) -> None:
        """Called at the start of each step in which proposals are in flight, to detect a stuck log."""

    def on_owner_changed(self, accounts: Iterable[AccountId]) -> list[Transaction]:
        """``accounts`` have migrated. Remove and return the transactions that wait and use one of them.

        The caller routes these transactions again, by the new owners.
        """
        return []

    def flush(self) -> None:
        """Send the scheduler's messages to other clusters. Call this after the step's prepares are sent."""

    def overdue_accounts(self) -> set[AccountId]:
        """The accounts of transactions that have waited for a long time.

        Bulks bypass the lock queues, so they must avoid these accounts, or those transactions could starve.
        """
        return set()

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
