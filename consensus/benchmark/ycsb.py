"""Workloads modelled on the Yahoo Cloud Serving Benchmark (YCSB), with accounts in place of records.

They follow workloads A, B, C and F of Cooper, Silberstein, Tam, Ramakrishnan and Sears, "Benchmarking Cloud
Serving Systems with YCSB" (SoCC 2010), with a Zipf exponent of 0.99. The bank never creates money, so an
update is a deposit from, or a withdrawal to, one of the bank's own *vault* accounts. A read-modify-write
reads the account and then changes it, on the condition that its version is still the one that was read.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

from consensus.benchmark.generator import Mix
from consensus.benchmark.operations import Branch, Operation, Seen, Write, unchanged
from consensus.protocol.types import AccountId, ClusterId

WIDTH: Final = 1
"""The number of accounts per customer."""
SKEWNESS: Final = 0.99
"""The Zipf exponent."""
READ_SHARE: Final = {"ycsb-a": 0.5, "ycsb-b": 0.95, "ycsb-c": 1.0, "ycsb-f": 0.5}
"""The share of reads in each workload; the rest are updates (read-modify-writes in F)."""
MODIFIES: Final = frozenset(("ycsb-f",))
"""The workloads whose updates are read-modify-writes."""
ANY: Final = "ycsb"
"""The workload that takes its shares from ``Mix``, used for YCSB property files."""


class Ycsb:
    """Generates random operations on accounts of one cluster.

    Args:
        name: one of ``READ_SHARE``, or ``ANY``.
        everywhere: the customer and vault accounts of each cluster.
        cluster: the cluster of the accounts.
        mix: ``cross_pct`` is the share of updates that use a vault in another cluster, and ``amount_max`` is
            the maximum amount. With ``ANY``, ``read_pct`` and ``modify_pct`` are used, too.
        seed: the same seed gives the same sequence.
    """

    def __init__(
        self, name: str, everywhere: dict[ClusterId, Branch], cluster: ClusterId, mix: Mix, seed: str
    ) -> None:
        self._own_branch = everywhere[cluster]
        self._other_branches = [branch for other, branch in everywhere.items() if other != cluster]
        self._random = random.Random(f"{seed}/{cluster}").random
        self._read_share = READ_SHARE.get(name, mix.read_pct / 100)
        self._modify_share = mix.modify_pct / 100 if name == ANY else float(name in MODIFIES)
        self._cross_share = mix.cross_pct / 100
        self._amount_max = mix.amount_max

    def operation(self) -> Operation:
        """The next operation."""
        account = self._own_branch.first + self._own_branch.pick(self._random)
        if self._random() < self._read_share:
            return Operation("read", (account,))
        amount = 1 + int(self._random() * self._amount_max)
        vault = self._vault()
        modify_share = self._modify_share
        # Choose between a plain update and a read-modify-write. Shares of 0 and 1 need no random number.
        if not modify_share or (modify_share < 1 and self._random() >= modify_share):
            is_deposit = self._random() < 0.5
            legs = (vault, -amount, account, amount) if is_deposit else (account, -amount, vault, amount)
            return Operation("update", legs=legs)

        def decide(seen: Sequence[Seen]) -> Write:
            # Deposits and withdrawals alternate, so neither side runs out of money.
            is_withdrawal = seen[0].balance >= amount and seen[0].version % 2 == 1
            legs = (account, -amount, vault, amount) if is_withdrawal else (vault, -amount, account, amount)
            return Write(legs, unchanged((account,), seen))

        return Operation("read_modify_write", (account,), decide=decide)

    def _vault(self) -> AccountId:
        branch = self._own_branch
        if self._cross_share and self._random() < self._cross_share:
            branch = self._other_branches[int(self._random() * len(self._other_branches))]
        return branch.vault + int(self._random() * branch.vaults)
