"""The SmallBank workload: six kinds of transaction on customers with a checking and a savings account.

It follows Alomari, Cahill, Fekete and Röhm, "The Cost of Serializability on Platforms That Use Snapshot
Isolation" (ICDE 2008), with the operation shares of the H-Store version. Two rules differ:

* The bank never creates money, so deposits come from, and cheques go to, a *vault* account in the customer's
  cluster.
* No balance may be negative. So a cheque that exceeds the checking account takes the rest from savings. A
  cheque that exceeds both accounts is not paid, and the customer is charged ``PENALTY`` if they can afford
  it.
"""

from __future__ import annotations

import random
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from consensus.benchmark.generator import REDRAWS_MAX, Mix
from consensus.benchmark.operations import Branch, Operation, Seen, Write, unchanged
from consensus.protocol.types import AccountId, ClusterId

WIDTH: Final = 2
"""Accounts of a customer: checking, then savings."""
SHARES: Final = {
    "balance": 15,
    "deposit_checking": 15,
    "transact_savings": 15,
    "amalgamate": 15,
    "write_check": 15,
    "send_payment": 25,
}
"""The share of each kind of transaction, in percent."""
PENALTY: Final = 1


class SmallBank:
    """Generates random operations for the customers of one cluster.

    Args:
        everywhere: the customer and vault accounts of each cluster.
        cluster: the cluster of the customers that begin an operation.
        mix: ``cross_pct`` is the share of payments and amalgamations whose second customer is in another
            cluster, ``amount_max`` the maximum amount.
        seed: the same seed gives the same sequence.
    """

    def __init__(self, everywhere: dict[ClusterId, Branch], cluster: ClusterId, mix: Mix, seed: str) -> None:
        self._own_branch = everywhere[cluster]
        self._other_branches = [branch for other, branch in everywhere.items() if other != cluster]
        self._random = random.Random(f"{seed}/{cluster}").random
        self._cross_share = mix.cross_pct / 100
        self._amount_max = mix.amount_max
        self._cumulative_shares = list(accumulate(SHARES.values()))
        # In the order of SHARES.
        self._generators = (
            self._balance, self._deposit, self._savings, self._amalgamate, self._cheque, self._payment,
        )  # fmt: skip

    def operation(self) -> Operation:
        """The next operation."""
        index = bisect_right(self._cumulative_shares, self._random() * self._cumulative_shares[-1])
        return self._generators[index]()

    def _balance(self) -> Operation:
        checking = self._checking(self._own_branch)
        return Operation("balance", (checking, checking + 1))

    def _deposit(self) -> Operation:
        amount = self._amount()
        checking = self._checking(self._own_branch)
        return Operation("deposit_checking", legs=(self._vault(), -amount, checking, amount))

    def _savings(self) -> Operation:
        amount = self._amount()
        savings = self._checking(self._own_branch) + 1
        vault = self._vault()
        deposited = self._random() < 0.5
        legs = (vault, -amount, savings, amount) if deposited else (savings, -amount, vault, amount)
        return Operation("transact_savings", legs=legs)

    def _amalgamate(self) -> Operation:
        checking, payee = self._two_customers()
        accounts = (checking, checking + 1)

        def decide(seen: Sequence[Seen]) -> Write:
            (_, in_checking), (_, in_savings) = seen
            legs = (checking, -in_checking, checking + 1, -in_savings, payee, in_checking + in_savings)
            return Write(legs, unchanged(accounts, seen))

        return Operation("amalgamate", accounts, decide=decide)

    def _cheque(self) -> Operation:
        amount = self._amount()
        checking = self._checking(self._own_branch)
        vault = self._vault()

        def decide(seen: Sequence[Seen]) -> Write:
            return cheque(checking, vault, amount, seen)

        return Operation("write_check", (checking, checking + 1), decide=decide)

    def _payment(self) -> Operation:
        amount = self._amount()
        payer, payee = self._two_customers()
        return Operation("send_payment", legs=(payer, -amount, payee, amount))

    # --- random values -----------------------------------------------------------------

    def _amount(self) -> int:
        return 1 + int(self._random() * self._amount_max)

    def _vault(self) -> AccountId:
        return self._own_branch.vault + int(self._random() * self._own_branch.vaults)

    def _checking(self, branch: Branch) -> AccountId:
        return branch.first + WIDTH * branch.pick(self._random)

    def _two_customers(self) -> tuple[AccountId, AccountId]:
        """Checking accounts of two different customers."""
        first = self._checking(self._own_branch)
        if self._cross_share and self._random() < self._cross_share:
            return first, self._checking(
                self._other_branches[int(self._random() * len(self._other_branches))]
            )
        for _ in range(REDRAWS_MAX):
            second = self._checking(self._own_branch)
            if second != first:
                return first, second
        # Every draw gave the first customer again, so take the next one.
        index = (first - self._own_branch.first) // WIDTH
        return first, self._own_branch.first + WIDTH * ((index + 1) % self._own_branch.customers)


def cheque(checking: AccountId, vault: AccountId, amount: int, seen: Sequence[Seen]) -> Write:
    """Pay ``amount`` to ``vault`` from checking, the rest from savings; ``seen`` has both balances.

    If the amount exceeds both balances together, only ``PENALTY`` is charged. If the customer has no money at
    all, the transaction aborts with ``insufficient_funds``, and the log records it.
    """
    (_, in_checking), (_, in_savings) = seen
    charged = amount if in_checking + in_savings >= amount else PENALTY
    from_savings = min(max(charged - in_checking, 0), in_savings)
    legs = (checking, from_savings - charged, checking + 1, -from_savings, vault, charged)
    return Write(legs, unchanged((checking, checking + 1), seen))
