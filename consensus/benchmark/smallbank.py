"""The SmallBank workload: six kinds of transaction on customers with a checking and a savings account.

It follows Alomari, Cahill, Fekete and Röhm, "The Cost of Serializability on Platforms That Use Snapshot
Isolation" (ICDE 2008), with the operation shares of the H-Store version. Two rules differ from the paper:

* The bank never creates money, so each cluster has *vault* accounts that hold the bank's cash. Deposits come
  from a vault in the customer's cluster, and cheques are paid into one.
* No balance may be negative. So a cheque that exceeds the checking account takes the rest from savings. A
  cheque that exceeds both accounts is not paid, and the customer is charged ``PENALTY`` if they can afford
  it.
"""

import random
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from consensus.benchmark.generator import REDRAWS_MAX, Mix
from consensus.benchmark.operations import AccountSnapshot, Branch, Operation, Write, version_conditions
from consensus.protocol.types import AccountId, ClusterId

ACCOUNTS_PER_CUSTOMER: Final = 2
"""The number of accounts per customer. The savings account has the id of the checking account plus 1."""
SHARES: Final = {
    "balance": 15,
    "deposit_checking": 15,
    "transact_savings": 15,
    "amalgamate": 15,
    "write_check": 15,
    "send_payment": 25,
}
PENALTY: Final = 1


class SmallBank:
    """Draws SmallBank operations for the customers of ``cluster``.

    ``everywhere`` says, for every cluster, which accounts belong to customers and which hold the bank's cash.
    """

    def __init__(self, everywhere: dict[ClusterId, Branch], cluster: ClusterId, mix: Mix, seed: str) -> None:
        self._own_branch = everywhere[cluster]
        self._other_branches = [branch for cluster_id, branch in everywhere.items() if cluster_id != cluster]
        self._random = random.Random(f"{seed}/{cluster}").random
        self._cross_share = mix.cross_pct / 100
        self._amount_max = mix.amount_max
        self._cumulative_shares = list(accumulate(SHARES.values()))
        # In the order of SHARES.
        self._operation_builders = (
            self._build_balance_read,
            self._build_checking_deposit,
            self._build_savings_transaction,
            self._build_amalgamation,
            self._build_cheque,
            self._build_payment,
        )

    def operation(self) -> Operation:
        index = bisect_right(self._cumulative_shares, self._random() * self._cumulative_shares[-1])
        return self._operation_builders[index]()

    def _build_balance_read(self) -> Operation:
        checking = self._draw_checking_account(self._own_branch)
        return Operation("balance", reads=(checking, checking + 1))

    def _build_checking_deposit(self) -> Operation:
        amount = self._draw_amount()
        checking = self._draw_checking_account(self._own_branch)
        return Operation("deposit_checking", legs=(self._draw_vault(), -amount, checking, amount))

    def _build_savings_transaction(self) -> Operation:
        amount = self._draw_amount()
        savings = self._draw_checking_account(self._own_branch) + 1
        vault = self._draw_vault()
        is_deposit = self._random() < 0.5
        legs = (vault, -amount, savings, amount) if is_deposit else (savings, -amount, vault, amount)
        return Operation("transact_savings", legs=legs)

    def _build_amalgamation(self) -> Operation:
        checking, payee = self._draw_two_customers()
        savings = checking + 1
        accounts = (checking, savings)

        def decide(account_states: Sequence[AccountSnapshot]) -> Write:
            (_, checking_balance), (_, savings_balance) = account_states
            total = checking_balance + savings_balance
            legs = (checking, -checking_balance, savings, -savings_balance, payee, total)
            return Write(legs, version_conditions(accounts, account_states))

        return Operation("amalgamate", reads=accounts, decide=decide)

    def _build_cheque(self) -> Operation:
        amount = self._draw_amount()
        checking = self._draw_checking_account(self._own_branch)
        vault = self._draw_vault()

        def decide(account_states: Sequence[AccountSnapshot]) -> Write:
            return cheque(checking, vault, amount, account_states)

        return Operation("write_check", reads=(checking, checking + 1), decide=decide)

    def _build_payment(self) -> Operation:
        amount = self._draw_amount()
        payer, payee = self._draw_two_customers()
        return Operation("send_payment", legs=(payer, -amount, payee, amount))

    # --- random values -----------------------------------------------------------------

    def _draw_amount(self) -> int:
        return 1 + int(self._random() * self._amount_max)

    def _draw_vault(self) -> AccountId:
        return self._own_branch.vault + int(self._random() * self._own_branch.vaults)

    def _draw_checking_account(self, branch: Branch) -> AccountId:
        return branch.first + ACCOUNTS_PER_CUSTOMER * branch.pick(self._random)

    def _draw_two_customers(self) -> tuple[AccountId, AccountId]:
        payer = self._draw_checking_account(self._own_branch)
        if self._cross_share and self._random() < self._cross_share:
            other_branch = self._other_branches[int(self._random() * len(self._other_branches))]
            return payer, self._draw_checking_account(other_branch)
        for _ in range(REDRAWS_MAX):
            payee = self._draw_checking_account(self._own_branch)
            if payee != payer:
                return payer, payee
        # Every draw returned the payer again, so use the customer after the payer.
        payer_index = (payer - self._own_branch.first) // ACCOUNTS_PER_CUSTOMER
        payee_index = (payer_index + 1) % self._own_branch.customers
        return payer, self._own_branch.first + ACCOUNTS_PER_CUSTOMER * payee_index


def cheque(checking: AccountId, vault: AccountId, amount: int, seen: Sequence[AccountSnapshot]) -> Write:
    """The transaction that pays a cheque. ``seen`` is the checking and the savings account.

    If the customer has no money at all, it aborts with ``insufficient_funds``.
    """
    (_, checking_balance), (_, savings_balance) = seen
    charge = amount if checking_balance + savings_balance >= amount else PENALTY
    from_savings = min(max(charge - checking_balance, 0), savings_balance)
    from_checking = charge - from_savings
    savings = checking + 1
    legs = (checking, -from_checking, savings, -from_savings, vault, charge)
    return Write(legs, version_conditions((checking, savings), seen))
