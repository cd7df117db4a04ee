"""Tells other clusters about lock conflicts: which prepares wait, who is wounded, and what to reserve.

The messages are repeated periodically, so it does no harm if one is lost.
"""

from collections.abc import Container, Iterable
from typing import Final

from consensus.core.context import Context, Groups
from consensus.core.scheduler.requests import Age, Holder, Request, Transaction
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import Reservation, TxReserve, TxWaits, Wound
from consensus.protocol.types import AccountId, ClusterId, TxId

ROWS_MAX: Final = 512
RESERVATION_REPEATS: Final = 4
"""How many resend intervals another cluster's reservations of accounts stay valid here.

That cluster keeps resending them for as long as it needs them.
"""


class Notices:
    def __init__(self, ctx: Context, groups: Groups) -> None:
        self._ctx, self._groups = ctx, groups
        self.clear()

    def clear(self) -> None:
        self.reserved: dict[AccountId, Age] = {}
        """The accounts that other clusters have reserved here, each with the oldest reservation's age."""
        self._heard: dict[ClusterId, tuple[int, list[Reservation]]] = {}
        """For each other cluster, (expiry time, reservations) of the accounts that it has reserved here."""
        self._told: dict[ClusterId, list[Reservation]] = {}
        self._waiting: dict[ClusterId, dict[TxId, None]] = {}
        self._wounds: dict[ClusterId, dict[TxId, Age]] = {}

    # --- waits and wounds ----------------------------------------------------------------------

    def report(self, prepare: Request) -> None:
        self._waiting.setdefault(prepare.coordinator, {})[prepare.tx] = None

    def wound(self, holder: Holder, by: Age) -> None:
        wounds = self._wounds.setdefault(holder.coordinator, {})
        wounds[holder.tx] = min(by, wounds.get(holder.tx, by))

    def send_waits(self, still_waiting: Container[TxId], audit: int) -> None:
        if not self._waiting and not self._wounds:
            return
        for cluster in sorted({*self._waiting, *self._wounds}):
            waiting = [tx for tx in self._waiting.get(cluster, ()) if tx in still_waiting]
            wounds = [Wound(tx, *by) for tx, by in self._wounds.get(cluster, {}).items()]
            for i in range(0, max(len(waiting), len(wounds)), ROWS_MAX):
                rows = slice(i, i + ROWS_MAX)
                self._groups.send(cluster, TxWaits(self._ctx.cluster.id, waiting[rows], wounds[rows], audit))
        self._waiting, self._wounds = {}, {}

    # --- reservations --------------------------------------------------------------------------

    def send_reservations(self, firsts: Iterable[Request], clock_us: int, to_all: bool, audit: int) -> None:
        """Ask each other cluster to reserve the accounts that ``firsts`` need there.

        ``firsts`` are the requests at the front of lock queues. A cluster gets a message only if its
        reservations have changed since the last one, or if ``to_all`` is set.
        """
        own = self._ctx.cluster.id
        rows: dict[ClusterId, list[Reservation]] = {}
        for first in firsts:
            if type(first) is Transaction and type(first.item) is CrossItem:
                for account, home in zip(first.accounts, first.item.homes, strict=True):
                    if home != own:
                        rows.setdefault(home, []).append(Reservation(account, first.began_us, first.tx))
        if rows == self._told and not to_all:
            return
        for cluster in self._ctx.topology.cluster_by_id:
            if cluster != own and (to_all or rows.get(cluster) != self._told.get(cluster)):
                self._groups.send(cluster, TxReserve(own, clock_us, rows.get(cluster, [])[:ROWS_MAX], audit))
        self._told = rows

    def on_reservations(self, message: TxReserve) -> list[AccountId]:
        """Replace the sender's earlier reservations. Returns the accounts that were reserved before."""
        self._heard.pop(message.coordinator, None)
        if message.reservations:
            lapses_us = self._ctx.now_us + RESERVATION_REPEATS * self._ctx.resend_us
            self._heard[message.coordinator] = (lapses_us, message.reservations)
        return self.drop_lapsed()

    def drop_lapsed(self) -> list[AccountId]:
        """Drop other clusters' reservations that have expired.

        Returns all accounts that were reserved before this call, so that their waiters can be checked again.
        """
        before, self.reserved = list(self.reserved), {}
        self._heard = {cluster: each for cluster, each in self._heard.items() if each[0] > self._ctx.now_us}
        for _, rows in self._heard.values():
            for row in rows:
                age = (row.began_us, row.tx)
                self.reserved[row.account] = min(age, self.reserved.get(row.account, age))
        return before
