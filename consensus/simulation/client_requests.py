"""Generates random transactions for simulated clients: transfers, cross-cluster transactions, edge cases."""

from typing import Final

import msgspec

from consensus.protocol.births import opening
from consensus.protocol.messages.entries import Condition, Item
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AMOUNT_MAX, AccountId
from consensus.simulation.seeded_random import SeededRandom

_MISSING_ACCOUNT: Final = 10**9


class Habits(msgspec.Struct, frozen=True):
    """How the clients of a simulated run behave. Times are in microseconds.

    A client acts on each *tick* of its timer. Ticks are between ``tick_min_us`` and ``tick_max_us`` apart.
    """

    window: int = 8
    tick_min_us: int = 1_000
    tick_max_us: int = 10_000
    retry_us: int = 120_000
    deadline_us: int = 1_500_000
    """At this age a transaction is no longer resubmitted; the client asks for its final outcome instead."""
    reads: float = 0.1
    """Probability per tick that a client starts a read."""
    odd: float = 0.1
    """Share of edge cases: transactions that are invalid, have conditions, or touch many accounts."""
    new_session: float = 0.0
    """Probability per tick that a client starts a new session once its transactions are finished."""
    stray_reads: float = 0.2
    """Share of linearizable and lease reads that are sent to a random node, which may not be the leader."""
    hot_accounts: int = 10
    """Number of accounts used per cluster. A small number makes conflicts and empty accounts likely."""
    cross: float = 0.0
    back_off_us: int = 0
    """Backoff after a lock conflict: the retry waits between one and two times this long."""
    insists: float = 0.5
    """Probability that a transaction is retried after a lock conflict.

    The retry gets a new number, but keeps the time of the first attempt.
    """
    restarts: float = 0.0
    """Probability per tick that a client's process restarts.

    The new process asks for the outcomes of the open transactions. It has forgotten which accounts have
    moved to another cluster.
    """
    alone: bool = False
    """Whether the bank has a single client, which pays from every cluster.

    That client checks that no transaction aborts because of a lock. So it must send one transaction at a time
    (a ``window`` of 1), and the run must have no faults.
    """
    bulks: float = 0.0
    packed: float = 0.0
    """Share of the bulks that are sent in the packed format. The others use the format of release 0.4."""
    zeros: float = 0.0
    """Share of the sessions that send zero transfers."""
    openings: float = 0.0
    """Share of the transactions that open accounts. If it is not 0, many others use the new accounts."""


class ClientRequests:
    def __init__(
        self, draws: SeededRandom, cluster: Cluster, others: tuple[Cluster, ...], habits: Habits
    ) -> None:
        self._rng = draws
        self._home_cluster = cluster
        self._other_clusters = others
        self._habits = habits

    def generate_transaction(self, number: int, now_us: int) -> Item:
        rng = self._rng
        if self._habits.alone:
            self._home_cluster, *others = sorted(
                (self._home_cluster, *self._other_clusters), key=lambda _: rng.below(1 << 30)
            )
            self._other_clusters = tuple(others)
        if self._other_clusters and rng.chance(self._habits.cross):
            return self._cross_cluster(number, now_us)
        if rng.chance(self._habits.odd):
            return self._edge_case(number)
        sender, receiver = self._pick_two_accounts()
        amount = rng.between(1, 40)
        return Item(number, (sender, -amount, receiver, amount))

    def generate_zero_transfer(self, number: int, now_us: int) -> Item:
        """Generate a zero transfer: a transaction whose amounts are all 0.

        A few keep nonzero amounts, to check that the bank pays nothing in a session meant for zero transfers.
        """
        item = self.generate_transaction(number, now_us)
        if self._rng.chance(self._habits.odd / 2):
            return item
        legs = tuple([value for account in item.legs[::2] for value in (account, 0)])
        return Item(number, legs, (), item.began_us)

    def generate_for_newcomers(
        self, number: int, now_us: int, last_initial: AccountId, last: AccountId
    ) -> Item:
        """Generate a transaction for a run in which accounts are opened. ``last`` is the highest known id.

        The result is an opening, a payment to or from a new account (which may not exist yet), or any
        ordinary transaction. Until the first opening is answered, the payer is always an initial account.
        Retrying for a payer that does not exist yet needs a precaution that only the real client takes
        (docs/protocol/openings.md).
        """
        rng = self._rng
        if rng.chance(self._habits.openings):
            return Item(number, *opening(last_initial, rng.between(1, 3)))
        if rng.chance(0.5):
            return self.generate_transaction(number, now_us)
        parties, amount = [self.account(), self.newcomer(last_initial, last + 2)], rng.between(1, 9)
        sender, receiver = parties[:: -1 if last > last_initial and rng.chance(0.4) else 1]
        return Item(number, (sender, -amount, receiver, amount), (), now_us + 1)

    def newcomer(self, last_initial: AccountId, last: AccountId) -> AccountId:
        return self._rng.between(max(last_initial + 1, last - 7), last)

    def _cross_cluster(self, number: int, now_us: int) -> Item:
        """Generate a cross-cluster transaction.

        Its first leg debits an account of the home cluster, which makes that cluster the coordinator.
        """
        rng = self._rng
        other_cluster = rng.pick(self._other_clusters)
        first_attempt_us = now_us + 1  # never 0, which in an Item means "not set"
        if not rng.chance(self._habits.odd):
            amount = rng.between(1, 40)
            legs = (self.account(), -amount, self.account(other_cluster), amount)
            return Item(number, legs, (), first_attempt_us)
        # An edge case with many legs. The dict serves as an ordered set.
        accounts = dict.fromkeys([self.account(), self.account(other_cluster)])
        for _ in range(rng.below(15)):
            accounts.setdefault(self.account(rng.pick((self._home_cluster, *self._other_clusters))))
        if rng.chance(0.1):
            accounts[_MISSING_ACCOUNT] = None
        # The first account is the payer. ``deltas`` is for the remaining accounts.
        deltas = [rng.between(-9, 9) for _ in list(accounts)[1:]]
        payer_delta = -abs(sum(deltas)) - 1  # always negative
        deltas[-1] -= payer_delta + sum(deltas)  # makes all deltas sum to zero
        conditions: tuple[int, ...] = ()
        if rng.chance(0.2):
            conditions = (list(accounts)[1], Condition.BALANCE_AT_LEAST, rng.between(1, 60))
        flat_legs = [value for leg in zip(accounts, [payer_delta, *deltas], strict=True) for value in leg]
        return Item(number, tuple(flat_legs), conditions, first_attempt_us)

    def generate_transfers(self, anywhere: bool = False) -> list[tuple[AccountId, AccountId, int]]:
        """Generate the (sender, receiver, amount) rows of a bulk. A few name a receiver that does not exist.

        The senders are in the client's home cluster. The receivers share one cluster, unless ``anywhere`` is
        set.
        """
        rng, habits = self._rng, self._habits
        crosses = self._other_clusters and rng.chance(habits.cross)
        to = rng.pick(self._other_clusters) if crosses else self._home_cluster
        transfers = []
        for _ in range(rng.pick((1, 3, 8, 8, 70))):  # across clusters, 70 do not fit the smallest slot
            if crosses and anywhere:
                to = rng.pick((self._home_cluster, *self._other_clusters))
            sender, receiver, amount = self.account(), self.account(to), rng.between(1, 40)
            if sender == receiver or rng.chance(habits.odd / 4):
                receiver = _MISSING_ACCOUNT
            transfers.append((sender, receiver, amount))
        return transfers

    def account(self, cluster: Cluster | None = None) -> AccountId:
        """Pick one of the first ``hot_accounts`` accounts of ``cluster`` (default: the home cluster)."""
        cluster = cluster or self._home_cluster
        hot_count = min(self._habits.hot_accounts, cluster.last_account - cluster.first_account + 1)
        return cluster.first_account + self._rng.below(hot_count)

    def _pick_two_accounts(self) -> tuple[AccountId, AccountId]:
        sender = self.account()
        receiver = self.account()
        while receiver == sender:
            receiver = self.account()
        return sender, receiver

    def _edge_case(self, number: int) -> Item:
        rng = self._rng
        sender, receiver = self._pick_two_accounts()
        kind = rng.below(9)
        if kind == 0:  # the same account twice
            return Item(number, (sender, -1, sender, 1))
        if kind == 1:  # the receiver does not exist
            return Item(number, (sender, -5, _MISSING_ACCOUNT, 5))
        if kind == 2:  # the deltas do not sum to zero
            return Item(number, (sender, -5, receiver, 6))
        if kind == 3:  # the amount is too large
            return Item(number, (sender, -AMOUNT_MAX - 1, receiver, AMOUNT_MAX + 1))
        if kind == 4:  # nothing is transferred
            return Item(number, (sender, 0, receiver, 0))
        if kind == 5:  # conditions on both balances
            on_sender = (sender, Condition.BALANCE_AT_LEAST, rng.between(1, 200))
            on_receiver = (receiver, Condition.BALANCE_AT_LEAST, 1)
            return Item(number, (sender, -1, receiver, 1), on_sender + on_receiver)
        if kind == 6:  # a condition on the sender's version
            version = rng.below(40)
            return Item(number, (sender, -1, receiver, 1), (sender, Condition.VERSION_EQUALS, version))
        # The remaining kinds: a transaction with 3 to 16 legs.
        first_account, last_account = self._home_cluster.first_account, self._home_cluster.last_account
        leg_count = rng.between(3, 16)
        accounts = list(range(first_account, min(last_account, first_account + 15) + 1))[:leg_count]
        deltas = [rng.between(-9, 9) for _ in accounts[1:]]
        flat_legs: list[int] = [accounts[0], -sum(deltas)]
        for account, delta in zip(accounts[1:], deltas, strict=True):
            flat_legs += (account, delta)
        return Item(number, tuple(flat_legs))
