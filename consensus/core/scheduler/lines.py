"""The lock queues, here called *lines*, and the accounts that the first waiter of each line has reserved.

A waiter stands in one line, at an account that blocks it. Lines are sorted oldest first. Only the first
waiter of a line is ever examined, so the work for each waiter does not grow with the line's length.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

from consensus.core.scheduler.requests import Age, TurnRequest, Waiter
from consensus.protocol.types import AccountId

LOCAL, TURN, LOCKING = KINDS = range(3)
"""The kinds of waiter. An account has a separate lock queue for each, and serves them in this order.

LOCAL is a transaction within the cluster, which takes no lock and so delays nobody. TURN is the turn of a
bulk or a migration. LOCKING is a transaction across clusters. If all shared one queue, a stream of the first
two kinds could keep a LOCKING waiter from ever reaching the front.
"""

type LineName = tuple[int, AccountId]

_age: Final = attrgetter("age")


def kind_of(waiter: Waiter) -> int:
    request = waiter.request
    return LOCKING if request.coordinator else TURN if type(request) is TurnRequest else LOCAL


class Lines:
    """The lock queues of all accounts. Other classes may read the public fields, but not change them."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.by_kind: list[dict[AccountId, list[Waiter]]] = [{} for _ in KINDS]
        self.reserved: dict[AccountId, list[Waiter]] = {}
        """For each account, the waiters that need it and are first in their line."""
        self.changed: set[LineName] = set()
        """The lines whose first waiter may no longer be blocked."""

    def first(self, name: LineName) -> Waiter | None:
        kind, account = name
        line = self.by_kind[kind].get(account)
        return line[0] if line else None

    def firsts(self) -> Iterator[Waiter]:
        return (line[0] for lines in self.by_kind for line in lines.values())

    def is_reserved_against(self, age: Age, account: AccountId) -> bool:
        for first in self.reserved.get(account, ()):  # noqa: SIM110  (faster than a generator)
            if first.age < age:
                return True
        return False

    def join(self, waiter: Waiter, account: AccountId) -> None:
        waiter.waits_at = account
        line = self.by_kind[kind_of(waiter)].setdefault(account, [])
        if line and line[-1].age < waiter.age:  # the usual case needs no search
            line.append(waiter)
            return
        insort(line, waiter, key=_age)
        if line[0] is waiter:
            self._replace_first(line[1] if len(line) > 1 else None, waiter)

    def leave(self, waiters: Iterable[Waiter]) -> None:
        """Remove all ``waiters`` at once, so that reservations are updated only once for each line."""
        former_firsts: dict[LineName, Waiter] = {}
        for waiter in waiters:
            kind = kind_of(waiter)
            line = self.by_kind[kind][waiter.waits_at]
            if line[0] is waiter:
                former_firsts.setdefault((kind, waiter.waits_at), waiter)
                del line[0]
            else:
                del line[bisect_left(line, waiter.age, key=_age)]
        for (kind, account), former in former_firsts.items():
            if (first := self.first((kind, account))) is None:
                del self.by_kind[kind][account]
            self._replace_first(former, first)

    def _replace_first(self, former: Waiter | None, first: Waiter | None) -> None:
        if former is not None:
            for account in former.accounts:
                self.reserved[account].remove(former)
                if not self.reserved[account]:
                    del self.reserved[account]
            self.wake(former.accounts)
        if first is not None:
            for account in first.accounts:
                self.reserved.setdefault(account, []).append(first)
            self.changed.add((kind_of(first), first.waits_at))

    def wake(self, accounts: Iterable[AccountId]) -> None:
        """Mark as changed the lines whose first waiter needs one of ``accounts``."""
        for account in self.reserved.keys() & accounts:
            for first in self.reserved[account]:
                self.changed.add((kind_of(first), first.waits_at))

    def take_changed(self) -> list[LineName]:
        """The lock queues whose first waiter may be able to start, and which are then no longer marked so.

        They are sorted by the kind of their waiters, and then by the age of their first waiter.
        """
        changed, self.changed = self.changed, set()
        ranked = [(name[0], first.age, name) for name in changed if (first := self.first(name))]
        return [name for _, _, name in sorted(ranked)]
