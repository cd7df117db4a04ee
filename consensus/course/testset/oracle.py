"""Computes the expected results of a test set from the course's rule, without using the bank's code.

A transfer commits exactly when each cluster that it touches has a majority and the sender has enough money. A
command that moves no money from one account to another is not a transfer and has no effect. A failed node
keeps the balances that it had. A live node has applied every committed transfer, provided that its cluster
has a majority.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass
class Expected:
    """The expected results.

    Attributes:
        outcomes: for each command, ``committed``, ``aborted`` (not enough money), ``ok`` or ``none``.
            ``none`` means that the command cannot succeed, because a cluster has no majority, an account
            does not exist, or the transfer moves no money. The client may then see an abort, a refusal or an
            unknown outcome.
        reads: for each command the balance read; None if no node may answer.
        balances: account → node → balance, for each account that a command names and the bank has.
    """

    outcomes: list[str] = field(default_factory=list)
    reads: list[int | None] = field(default_factory=list)
    balances: dict[int, dict[int, int]] = field(default_factory=dict)


class Oracle:
    """Predicts results for clusters of ``size`` nodes, with consecutive ids and ranges of accounts.

    Each cluster owns ``range`` accounts, and the first clusters one more each if some are left over.
    Every account starts with ``balance``.
    """

    def __init__(self, clusters: int = 3, size: int = 3, accounts: int = 9_000, balance: int = 10) -> None:
        self.size = size
        self.range, self._larger_clusters = divmod(accounts, clusters)
        self.balance = balance
        # Clusters are numbered from 0 here; nodes and accounts from 1.
        self.members = {c: range(c * size + 1, c * size + size + 1) for c in range(clusters)}

    def cluster(self, account: int) -> int:
        """The cluster of ``account``; a number that is not in :attr:`members` if there is no such account."""
        in_larger_clusters = self._larger_clusters * (self.range + 1)
        if account <= in_larger_clusters:
            return (account - 1) // (self.range + 1)
        if not self.range:
            return len(self.members)
        return self._larger_clusters + (account - in_larger_clusters - 1) // self.range

    def run(self, live: Iterable[int], commands: Iterable[tuple[str, tuple[int, ...]]]) -> Expected:
        """Predict the results of ``commands``, starting with the nodes ``live``.

        A command is ("transfer", (sender, receiver, amount)), ("read", (account,)), ("fail", (node,)) or
        ("recover", (node,)).
        """
        up = set(live)
        expected = Expected()
        node_balances: dict[int, dict[int, int]] = {
            node: {} for nodes in self.members.values() for node in nodes
        }
        used_accounts: set[int] = set()

        def has_majority(cluster: int) -> bool:
            return 2 * sum(node in up for node in self.members[cluster]) > self.size

        cluster_balances: dict[int, dict[int, int]] = {cluster: {} for cluster in self.members}
        for kind, fields in commands:
            read: int | None = None
            if kind == "fail":
                up.discard(fields[0])
                outcome = "ok"
            elif kind == "recover":
                up.add(fields[0])
                outcome = "ok"
            else:
                accounts = fields[:2]  # a transfer's third field is its amount
                existing = [account for account in accounts if self.cluster(account) in self.members]
                used_accounts.update(existing)
                touched = [self.cluster(account) for account in accounts]
                moves_no_money = kind == "transfer" and (fields[2] < 1 or fields[0] == fields[1])
                if moves_no_money or len(existing) < len(accounts) or not all(map(has_majority, touched)):
                    outcome = "none"
                elif kind == "read":
                    outcome, read = "ok", cluster_balances[touched[0]].get(fields[0], self.balance)
                else:
                    outcome = self._transfer(
                        cluster_balances[touched[0]], cluster_balances[touched[1]], *fields
                    )
            expected.outcomes.append(outcome)
            expected.reads.append(read)
            # The live nodes of each cluster with a majority catch up.
            for cluster in self.members:
                if has_majority(cluster):
                    for node in self.members[cluster]:
                        if node in up:
                            node_balances[node] = dict(cluster_balances[cluster])
        for account in sorted(used_accounts):
            nodes = self.members[self.cluster(account)]
            expected.balances[account] = {
                node: node_balances[node].get(account, self.balance) for node in nodes
            }
        return expected

    def _transfer(
        self,
        sender_balances: dict[int, int],
        receiver_balances: dict[int, int],
        sender: int,
        receiver: int,
        amount: int,
    ) -> str:
        if sender_balances.get(sender, self.balance) < amount:
            return "aborted"
        sender_balances[sender] = sender_balances.get(sender, self.balance) - amount
        receiver_balances[receiver] = receiver_balances.get(receiver, self.balance) + amount
        return "committed"
