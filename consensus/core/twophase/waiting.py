"""Lock queues of the leader. They are not replicated, and applying an entry never waits.

An account is locked by a prepared transaction (replicated state), or claimed by a prepare entry that the
leader has queued or proposed (``claims``). Other transactions wait in a queue per account until all their
accounts are free and they are first in each queue, or until the lock wait expires.

Queues are ordered by age: the arrival of a transaction's first attempt. A transaction that another cluster
coordinates holds locks there while it waits here. To avoid deadlock, it *gives way* (aborts) if it is behind
an older transaction, which might later wait for it (wait-die; Rosenkrantz, Stearns and Lewis, System Level
Concurrency Control for Distributed Database Systems, 1978).
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import Any, Final, NamedTuple

from consensus.protocol.types import AccountId, TxId

WAITERS_MAX: Final = 20_000


class Age(NamedTuple):
    """Age of a transaction: arrival at its coordinator, then TxId. The smaller value is older."""

    arrived_us: int
    tx: TxId


_sort_key = attrgetter("place")


class Waiter:
    """A transaction that waits for locks.

    ``age`` is None for a single-cluster transaction, which holds no locks while it waits. ``holds`` says
    whether the transaction holds locks in another cluster. ``place`` is its sort key in the queues.
    """

    __slots__ = ("accounts", "age", "deadline_us", "holds", "payload", "place", "tx")

    def __init__(
        self,
        tx: TxId,
        accounts: tuple[AccountId, ...],
        age: Age | None,
        deadline_us: int,
        payload: Any,
        arrived_us: int = 0,
        holds: bool = False,
    ) -> None:
        self.place = age or Age(arrived_us, tx)
        self.holds = holds
        self.tx = tx
        self.accounts = accounts
        self.age = age
        self.deadline_us = deadline_us
        self.payload = payload


class Waiting:
    """The leader's lock queues. ``locks`` returns the held locks of the applied state.

    ``on_give_way`` is called with each waiter that leaves because an older transaction got its lock.
    """

    def __init__(self, locks: Callable[[], Mapping[AccountId, TxId]]) -> None:
        self._locks = locks
        self.on_give_way: Callable[[Waiter], None] = lambda waiter: None
        self.claims: dict[AccountId, Age] = {}
        self.waiters: dict[TxId, Waiter] = {}
        self._queues: dict[AccountId, list[Waiter]] = {}

    def idle(self) -> bool:
        """Whether all accounts are free: a fast check for the common case."""
        return not self.claims and not self._queues and not self._locks()

    def free(self, accounts: Iterable[AccountId]) -> bool:
        """Whether none of ``accounts`` is locked, claimed, or waited for."""
        locks, claims, queues = self._locks(), self.claims, self._queues
        for account in accounts:  # noqa: SIM110  (faster than a generator for the usual single account)
            if account in locks or account in claims or account in queues:
                return False
        return True

    def claim(self, accounts: Iterable[AccountId], age: Age) -> None:
        """Claim locks for a prepare entry that is about to be proposed.

        Younger transactions that wait for these locks and hold others elsewhere give way.
        """
        younger: dict[TxId, Waiter] = {}
        for account in accounts:
            assert account not in self.claims
            self.claims[account] = age
            for waiter in self._queues.get(account, ()):
                if waiter.holds and waiter.place > age:
                    younger[waiter.tx] = waiter
        for waiter in younger.values():
            self.leave(waiter)
            self.on_give_way(waiter)

    def unclaim(self, accounts: Iterable[AccountId], tx: TxId) -> None:
        """Drop the claims of an applied prepare entry. Locks that it took are in the state now."""
        for account in accounts:
            claim = self.claims.get(account)
            if claim is not None and claim.tx == tx:
                del self.claims[account]

    def enter(self, waiter: Waiter) -> bool:
        """Add a waiter. Returns False if there are too many, or if one has the same TxId."""
        if len(self.waiters) >= WAITERS_MAX or waiter.tx in self.waiters:
            return False
        self.waiters[waiter.tx] = waiter
        for account in waiter.accounts:
            insort(self._queues.setdefault(account, []), waiter, key=_sort_key)
        return True

    def ahead(self, accounts: Iterable[AccountId]) -> list[Age]:
        """Ages of transactions across clusters that wait for ``accounts``."""
        return [
            waiter.age
            for account in accounts
            for waiter in self._queues.get(account, ())
            if waiter.age is not None
        ]

    def next_runnable(self, accounts: Iterable[AccountId]) -> Waiter | None:
        """Remove and return a waiter that can continue now that ``accounts`` may have become free.

        Waiters are returned one at a time, because admitting one may claim locks that the next one needs.
        """
        locks = self._locks()
        for account in accounts:
            queue = self._queues.get(account)
            if queue is None:
                continue
            waiter = queue[0]
            is_blocked = any(
                a in locks or a in self.claims or self._queues[a][0] is not waiter for a in waiter.accounts
            )
            if not is_blocked:
                self.leave(waiter)
                return waiter
        return None

    def expired(self, now_us: int) -> list[Waiter]:
        """Remove and return waiters whose lock wait has expired."""
        timed_out: list[Waiter] = []
        for waiter in self.waiters.values():
            if waiter.deadline_us > now_us:
                break  # waiters are stored in arrival order, which is also the order of their deadlines
            timed_out.append(waiter)
        for waiter in timed_out:
            self.leave(waiter)
        return timed_out

    def leave(self, waiter: Waiter) -> None:
        del self.waiters[waiter.tx]
        for account in waiter.accounts:
            queue = self._queues[account]
            queue.remove(waiter)
            if not queue:
                del self._queues[account]

    def wake_us(self) -> int:
        """When the first lock wait expires; 0 if there is no waiter."""
        return next(iter(self.waiters.values())).deadline_us if self.waiters else 0

    def clear(self) -> list[Waiter]:
        """Drop claims and queues. Returns the waiters."""
        waiters = list(self.waiters.values())
        self.waiters.clear()
        self._queues.clear()
        self.claims.clear()
        return waiters
