"""Workloads modelled on the Yahoo Cloud Serving Benchmark (YCSB), with accounts in place of records.

They follow workloads A, B, C and F of Cooper, Silberstein, Tam, Ramakrishnan and Sears, "Benchmarking Cloud
Serving Systems with YCSB" (SoCC 2010), with a Zipf exponent of 0.99.

The bank never creates money, so an update moves money between a customer's account and a *vault*, an account
that holds the bank's own cash. A read-modify-write reads the customer's account first. It then updates the
account, on the condition that the account's version has not changed.
"""

import random
from collections.abc import Sequence
from typing import Final

from consensus.benchmark.generator import Mix
from consensus.benchmark.operations import AccountSnapshot, Branch, Operation, Write, version_conditions
from consensus.protocol.types import AccountId, ClusterId

ACCOUNTS_PER_CUSTOMER: Final = 1
SKEWNESS: Final = 0.99
READ_SHARE: Final = {"ycsb-a": 0.5, "ycsb-b": 0.95, "ycsb-c": 1.0, "ycsb-f": 0.5}
"""The share of reads in each workload; the rest are updates (read-modify-writes in F)."""
READ_MODIFY_WRITE_WORKLOADS: Final = frozenset(("ycsb-f",))
CONFIGURABLE_WORKLOAD: Final = "ycsb"
"""The name of the configurable workload, whose shares come from ``Mix``. YCSB property files use it."""


class Ycsb:
    """Draws operations for the customers of ``cluster``.

    ``mix.cross_pct`` is the share of updates that use a vault in another cluster.
    """

    def __init__(
        self, name: str, everywhere: dict[ClusterId, Branch], cluster: ClusterId, mix: Mix, seed: str
    ) -> None:
        self._own_branch = everywhere[cluster]
        self._other_branches = [branch for cluster_id, branch in everywhere.items() if cluster_id != cluster]
        self._random = random.Random(f"{seed}/{cluster}").random
        self._read_share = READ_SHARE.get(name, mix.read_pct / 100)
        # The share of updates that are read-modify-writes.
        if name == CONFIGURABLE_WORKLOAD:
            self._modify_share = mix.modify_pct / 100
        else:
            self._modify_share = 1.0 if name in READ_MODIFY_WRITE_WORKLOADS else 0.0
        self._cross_share = mix.cross_pct / 100
        self._amount_max = mix.amount_max

    def operation(self) -> Operation:
        account = self._own_branch.first + self._own_branch.pick(self._random)
        if self._random() < self._read_share:
            return Operation("read", reads=(account,))
        amount = 1 + int(self._random() * self._amount_max)
        vault = self._draw_vault()
        modify_share = self._modify_share
        # No random number is drawn if the share is 0 or 1.
        is_plain_update = not modify_share or (modify_share < 1 and self._random() >= modify_share)
        if is_plain_update:
            is_deposit = self._random() < 0.5
            legs = (vault, -amount, account, amount) if is_deposit else (account, -amount, vault, amount)
            return Operation("update", legs=legs)

        def decide(account_states: Sequence[AccountSnapshot]) -> Write:
            # Every update increments the version, so deposits and withdrawals alternate. This keeps both the
            # customer and the vault from running out of money.
            state = account_states[0]
            is_withdrawal = state.balance >= amount and state.version % 2 == 1
            legs = (account, -amount, vault, amount) if is_withdrawal else (vault, -amount, account, amount)
            return Write(legs, version_conditions((account,), account_states))

        return Operation("read_modify_write", reads=(account,), decide=decide)

    def _draw_vault(self) -> AccountId:
        branch = self._own_branch
        if self._cross_share and self._random() < self._cross_share:
            branch = self._other_branches[int(self._random() * len(self._other_branches))]
        return branch.vault + int(self._random() * branch.vaults)
