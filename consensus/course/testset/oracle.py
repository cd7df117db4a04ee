"""Computes the expected results of a test set from the course's rules, without using the bank's code.

* A transfer commits exactly when each cluster that it touches has a majority and the sender has enough money.
* A transfer has no effect if its amount is less than 1, or if the sender is also the receiver.
* A failed node keeps the balances that it had.
* A live node has applied every committed transfer, provided that its cluster has a majority.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass
class Expected:
    """The expected results.

    Attributes:
        outcomes: for each command, ``committed``, ``aborted`` (not enough money), ``ok`` or ``none``.
            ``ok`` is the outcome of a successful command that is not a transfer. ``none`` means that the
            command cannot succeed, because a cluster has no majority, an account does not exist, or the
            transfer moves no money. The client may then see an abort, a refusal or an unknown outcome.
        reads: for each command, the balance that it reads; None unless it is a successful read.
        balances: account → node → balance, for each existing account that a command names.
    """

    outcomes: list[str] = field(default_factory=list)
    reads: list[int | None] = field(default_factory=list)
    balances: dict[int, dict[int, int]] = field(default_factory=dict)


class Oracle:
    """Predicts the results for a bank whose clusters have ``size`` nodes each.

    Each cluster has consecutive node ids and owns consecutive accounts. If the accounts do not divide evenly,
    the first clusters own one extra account each. Every account starts with ``balance``.
    """

    def __init__(self, clusters: int = 3, size: int = 3, accounts: int = 9_000, balance: int = 10) -> None:
        self.size = size
        self._accounts_per_cluster, self._larger_cluster_count = divmod(accounts, clusters)
        self.balance = balance
        # Clusters are numbered from 0 here; nodes and accounts from 1.
        self.members = {
            cluster: range(cluster * size + 1, cluster * size + size + 1) for cluster in range(clusters)
        }

    def cluster(self, account: int) -> int:
        """The cluster that owns ``account``.

        If there is no such account, the result is not a key of :attr:`members`.
        """
        accounts_per_larger_cluster = self._accounts_per_cluster + 1
        accounts_in_larger_clusters = self._larger_cluster_count * accounts_per_larger_cluster
        if account <= accounts_in_larger_clusters:
            return (account - 1) // accounts_per_larger_cluster
        if not self._accounts_per_cluster:  # the remaining clusters own no accounts
            return len(self.members)
        index_among_remaining = account - accounts_in_larger_clusters - 1
        return self._larger_cluster_count + index_among_remaining // self._accounts_per_cluster

    def run(self, live: Iterable[int], commands: Iterable[tuple[str, tuple[int, ...]]]) -> Expected:
        """Predict the results of ``commands``, starting with the nodes ``live``.

        A command is ("transfer", (sender, receiver, amount)), ("read", (account,)), ("fail", (node,)) or
        ("recover", (node,)).
        """
        live_nodes = set(live)
        expected = Expected()
        balances: dict[int, int] = {}  # of the accounts that a transfer has changed
        node_balances: dict[int, dict[int, int]] = {}  # a copy from when each node last caught up
        used_accounts: set[int] = set()

        def has_majority(cluster: int) -> bool:
            return 2 * sum(node in live_nodes for node in self.members[cluster]) > self.size

        for kind, arguments in commands:
            balance_read: int | None = None
            if kind == "fail":
                live_nodes.discard(arguments[0])
                outcome = "ok"
            elif kind == "recover":
                live_nodes.add(arguments[0])
                outcome = "ok"
            else:
                accounts = arguments[:2]  # a transfer's third argument is its amount
                existing_accounts = [account for account in accounts if self.cluster(account) in self.members]
                used_accounts.update(existing_accounts)
                touched_clusters = [self.cluster(account) for account in accounts]
                moves_no_money = kind == "transfer" and _moves_no_money(*arguments)
                has_unknown_account = len(existing_accounts) < len(accounts)
                if moves_no_money or has_unknown_account or not all(map(has_majority, touched_clusters)):
                    outcome = "none"
                elif kind == "read":
                    outcome = "ok"
                    balance_read = balances.get(accounts[0], self.balance)
                else:
                    assert kind == "transfer", kind
                    outcome = self._apply_transfer(balances, *arguments)
            expected.outcomes.append(outcome)
            expected.reads.append(balance_read)
            # The live nodes of each cluster with a majority catch up.
            caught_up = dict(balances)
            for cluster in filter(has_majority, self.members):
                for node in live_nodes.intersection(self.members[cluster]):
                    node_balances[node] = caught_up
        for account in sorted(used_accounts):
            expected.balances[account] = {
                node: node_balances.get(node, {}).get(account, self.balance)
                for node in self.members[self.cluster(account)]
            }
        return expected

    def _apply_transfer(self, balances: dict[int, int], sender: int, receiver: int, amount: int) -> str:
        if balances.get(sender, self.balance) < amount:
            return "aborted"
        balances[sender] = balances.get(sender, self.balance) - amount
        balances[receiver] = balances.get(receiver, self.balance) + amount
        return "committed"


def _moves_no_money(sender: int, receiver: int, amount: int) -> bool:
    return amount < 1 or sender == receiver
