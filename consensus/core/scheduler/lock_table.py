"""Which transaction holds each account, as the leader sees it.

A lock exists only once its prepare entry is applied. Until then, a started request *claims* its accounts in
the leader's memory. An account is *held* while it is locked or claimed.

A commit or a cancellation that is being proposed can *hand over* its accounts. They then count as free,
since later entries are applied after the locks are released.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from consensus.core.bank.machine import Result
from consensus.core.bank.migration_rules import BatchEnded
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import ANY_ACCOUNT, Decided, PartDecided
from consensus.core.scheduler.requests import Holder, Request, Waiter
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.entries import Batch, CrossPrepare, Entry, PartPrepare, ZeroPrepare
from consensus.protocol.messages.packed import accounts_in
from consensus.protocol.types import AccountId, Slot, TxId, tx_id


class HandOver(NamedTuple):
    """Notes that the decision on the transaction ``holder`` is proposed in ``slot``.

    The holder's accounts already count as free, since later entries are applied after that decision.
    """

    slot: Slot
    holder: TxId
    is_commit: bool


class LockTable(ABC):
    """The claims and locks on this cluster's accounts, and the requests that wait for them.

    Other classes may read the public fields, but not change them. A subclass is notified of changes through
    its ``_on_…`` methods, but can rely on that only while some request waits.
    """

    def __init__(self, state: Callable[[], BankState]) -> None:
        self._state = state
        self.clear()

    def clear(self) -> None:
        self.claims: dict[AccountId, Request] = {}
        self.waiters: dict[TxId, Waiter] = {}
        self.handed_over: dict[AccountId, HandOver] = {}
        self._kept: dict[TxId, Sequence[AccountId]] = {}
        """The claims of the transactions that this cluster coordinates. They last until the decision."""

    @abstractmethod
    def _on_taken(self, tx: TxId, accounts: Sequence[AccountId]) -> None:
        """``tx`` has become the holder of ``accounts``."""

    @abstractmethod
    def _on_locked(self, accounts: Sequence[AccountId]) -> None:
        """Called when a transaction that this cluster coordinates has locked its claimed ``accounts``."""

    @abstractmethod
    def _on_freed(self, accounts: Iterable[AccountId] | None) -> None:
        """``accounts`` may be free now. None means that any account may be."""

    def is_held(self, account: AccountId) -> bool:
        if account in self.claims:
            return True
        return account in self._state().cross.locks and account not in self.handed_over

    def holders(self, account: AccountId) -> list[Holder]:
        cross = self._state().cross
        holders: list[Holder] = []
        if account in cross.locks and account not in self.handed_over:
            holders.append(cross.prepared[cross.locks[account]])
        if account in self.claims:
            holders.append(self.claims[account])
        return holders

    def is_idle(self) -> bool:
        return not self.claims and not self.waiters and not self._state().cross.locks

    def claim(self, request: Request) -> None:
        """Claim the accounts of ``request``.

        This replaces earlier claims, which lets a convoy take over those of its first member.
        """
        claims = self.claims
        for account in request.accounts:
            claims[account] = request
        if self.waiters:
            self._on_taken(request.tx, request.accounts)

    def release(self, tx: TxId, accounts: Sequence[AccountId]) -> None:
        """End the claims of ``tx`` on ``accounts``."""
        claims = self.claims
        for account in accounts:
            if account in claims and claims[account].tx == tx:
                del claims[account]
        if self.waiters:
            self._on_freed(accounts)

    def _hand_over(self, hand_over: HandOver, locked: Sequence[AccountId]) -> None:
        self.handed_over.update(dict.fromkeys(locked, hand_over))
        self.release(hand_over.holder, self._kept.pop(hand_over.holder, locked))

    def on_applied(self, batch: Batch, results: list[Result]) -> None:
        slot, prepared = self._state().slot, self._state().cross.prepared
        if self.handed_over:  # if a decision was proposed twice, the holder may end before ``h.slot``
            handed = self.handed_over.items()
            self.handed_over = {a: h for a, h in handed if h.slot > slot and h.holder in prepared}
        for entry in batch.entries if self.claims or self.waiters else ():
            self._on_entry(entry)
        for result in results:
            if type(result) is Decided:
                for tx, _ in result.decided:
                    self.release(tx, self._kept.pop(tx, ()))
            if self.waiters and isinstance(result, (Decided, PartDecided)):
                self._on_freed(None if ANY_ACCOUNT in result.freed else result.freed)
            elif self.waiters and type(result) is BatchEnded:
                self._on_freed(result.accounts)

    def _on_entry(self, entry: Entry) -> None:
        prepared = self._state().cross.prepared
        if isinstance(entry, CrossPrepare) and type(entry) is not ZeroPrepare:
            for item in entry.items:
                tx, accounts = tx_id((entry.session, item.number)), accounts_in(item.legs)
                if tx in prepared and prepared[tx].coordinates:
                    self._kept[tx] = accounts
                    if self.waiters:
                        self._on_locked(accounts)
                else:
                    self.release(tx, accounts)
        elif type(entry) is PartPrepare:
            for row in entry.rows:
                self.release(tx_id((row.session, row.number)), accounts_in(row.legs))
        elif isinstance(entry, AnyBulk) and (bulk := prepared.get(TxId(entry.session, entry.number))):
            self._on_taken(bulk.tx, accounts_in(bulk.legs) if self.waiters else ())
