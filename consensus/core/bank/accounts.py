"""The accounts of one cluster, in columns.

Each account has a *place*, its index in every column, for as long as the cluster owns it. With columns, a
bulk can change thousands of balances in one array operation. Where speed does not matter, code uses
:class:`Account`, a view of one account.
"""

import math
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator, KeysView, Mapping
from typing import Any

from consensus.protocol.messages.rows import Row
from consensus.protocol.types import AccountId


class Accounts(Mapping[AccountId, "Account"]):
    """The cluster's accounts by id, stored in columns.

    Whoever writes to ``balances`` or ``versions`` must also set ``is_touched``.
    """

    def __init__(self, ids: range = range(0), balance: int = 0) -> None:
        self.places = dict(zip(ids, range(len(ids)), strict=True))
        self.ids = array("q", ids)
        """The id of the account in each row of the columns. An unused row has the id 0 and the balance 0."""
        self.balances = array("q", [balance]) * len(ids)
        self.versions = array("q", [0]) * len(ids)
        self.epochs = array("q", [0]) * len(ids)
        self.is_touched = bytearray([True]) * len(ids)
        """Whether the account has changed since :meth:`take_touched`."""
        self.is_held = bytearray(len(ids))
        """For each account, 1 if a prepared bulk (a ``PackedBulk`` entry) has locked it, and otherwise 0."""
        self.place_table: Any = None
        """The lookup table from account id to column index that ``bulk_arrays.py`` builds and caches here.

        It is reset to None whenever an account is added or removed.
        """
        self._places_by_id: array[int] | None = None
        self._vacant = array("q")
        self._removed = array("q")

    def __getitem__(self, id: AccountId) -> Account:
        return Account(self, id)

    def __contains__(self, id: object) -> bool:
        return id in self.places

    def __iter__(self) -> Iterator[AccountId]:
        return iter(self.places)

    def __len__(self) -> int:
        return len(self.places)

    def keys(self) -> KeysView[AccountId]:
        return self.places.keys()

    def places_between(self, first: AccountId, last: float = math.inf) -> memoryview:
        """The *places* (indexes into the columns) of the accounts ``first`` to ``last``, ordered by id.

        The order is cached until an account comes or goes.
        """
        if self._places_by_id is None:
            self._places_by_id = array("q", map(self.places.__getitem__, sorted(self.places)))
        start, stop = (
            bisect_right(self._places_by_id, id, key=self.ids.__getitem__) for id in (first - 1, last)
        )
        return memoryview(self._places_by_id)[start:stop]

    def add(self, id: AccountId, balance: int, version: int, epoch: int) -> None:
        self.place_table = self._places_by_id = None
        if self._vacant:
            place = self.places[id] = self._vacant.pop()
            self._write(place, id, balance, version, epoch)
            self.is_touched[place] = True
            return
        self.places[id] = len(self.ids)
        self.ids.append(id)
        self.balances.append(balance)
        self.versions.append(version)
        self.epochs.append(epoch)
        self.is_touched.append(True)
        self.is_held.append(False)

    def remove(self, id: AccountId) -> None:
        self.place_table = self._places_by_id = None
        place = self.places.pop(id)
        self._write(place, 0, 0, 0, 0)
        self.is_touched[place] = False
        self._vacant.append(place)
        self._removed.append(id)

    def _write(self, place: int, *values: int) -> None:
        self.ids[place], self.balances[place], self.versions[place], self.epochs[place] = values

    def take_touched(self) -> array[AccountId]:
        """The accounts that have changed, come or gone since the last call."""
        flags, self.is_touched = self.is_touched + b"\0", bytearray(len(self.ids))
        touched, self._removed = self._removed, array("q")
        stop = 0
        while (start := flags.find(True, stop)) >= 0:
            stop = flags.find(False, start)
            touched += self.ids[start:stop]
        return touched

    def rows(self, ids: Iterable[AccountId]) -> Iterator[Row]:
        """The checkpoint rows of the accounts ``ids`` as they are now, even if they are read later.

        The rows are made from a copy of the columns, which is cheap.
        """
        ids = list(ids)
        places = list(map(self.places.get, ids))
        return map(_Copy(self).row, ids, places)


class _Copy:
    def __init__(self, accounts: Accounts) -> None:
        self._columns = accounts.balances[:], accounts.versions[:], accounts.epochs[:]

    def row(self, id: AccountId, place: int | None) -> Row:
        if place is None:
            return Row("accounts", id, None)
        balances, versions, epochs = self._columns
        return Row("accounts", id, (balances[place], versions[place], epochs[place]))


class Account:
    """A view of one account in the columns. It is valid until the account leaves the cluster."""

    __slots__ = ("_accounts", "_place", "id")

    def __init__(self, accounts: Accounts, id: AccountId) -> None:
        self._accounts = accounts
        self._place = accounts.places[id]
        self.id = id

    @property
    def balance(self) -> int:
        return self._accounts.balances[self._place]

    @balance.setter
    def balance(self, balance: int) -> None:
        self._accounts.balances[self._place] = balance
        self._accounts.is_touched[self._place] = True

    @property
    def version(self) -> int:
        return self._accounts.versions[self._place]

    @version.setter
    def version(self, version: int) -> None:
        self._accounts.versions[self._place] = version
        self._accounts.is_touched[self._place] = True

    @property
    def epoch(self) -> int:
        return self._accounts.epochs[self._place]
