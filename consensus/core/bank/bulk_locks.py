"""Makes the accounts of prepared bulks appear in the tables of locks and undo records.

A prepared ``PackedBulk`` entry stores no locks or undo records, so they are derived from its legs. The legs
say which accounts the bulk has locked, and which changes an abort must undo. The column ``Accounts.is_held``
tells quickly whether any bulk has locked an account.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple

from consensus.core.bank.accounts import Accounts
from consensus.protocol.types import AccountId, TxId


class HeldLegs(NamedTuple):
    """The legs of a prepared packed bulk in this cluster, in ascending order of the accounts."""

    accounts: Sequence[AccountId]
    deltas: Sequence[int]


class WithBulks[V](Mapping[AccountId, V]):
    """A read-only view of the mapping ``others``, extended by the accounts that ``bulks`` have locked.

    The value of such an account is ``value(tx, delta)``, where ``tx`` is the id of the bulk that has locked
    it, and ``delta`` is the bulk's change to its balance.
    """

    def __init__(
        self,
        others: dict[AccountId, V],
        bulks: dict[TxId, HeldLegs],
        accounts: Accounts,
        value: Callable[[TxId, int], V],
    ) -> None:
        self._others = others
        self._bulks = bulks
        self._accounts = accounts
        self._value = value

    def __contains__(self, account: Any) -> bool:
        place = self._accounts.places.get(account)
        return place is not None and (self._accounts.is_held[place] == 1 or account in self._others)

    def __getitem__(self, account: AccountId) -> V:
        if account in self and account not in self._others:
            for tx, (accounts, deltas) in self._bulks.items():
                index = bisect_left(accounts, account)
                if index < len(accounts) and accounts[index] == account:
                    return self._value(tx, deltas[index])
        return self._others[account]

    def __iter__(self) -> Iterator[AccountId]:
        return chain(self._others, *[legs.accounts for legs in self._bulks.values()])

    def __len__(self) -> int:
        return len(self._others) + sum(len(legs.accounts) for legs in self._bulks.values())

    def __bool__(self) -> bool:
        return bool(self._bulks or self._others)


def holder_of(tx: TxId, delta: int) -> TxId:
    return tx


def delta_of(tx: TxId, delta: int) -> int:
    return delta
