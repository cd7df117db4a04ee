"""A model of a correct bank, for testing the judge.

At random, it does everything that a real bank is allowed to do: it loses answers, lets followers lag, and
keeps accounts locked while a cluster has no majority.
"""

from collections import Counter
from random import Random

from consensus.course.judge.expectations import Transfer
from consensus.course.judge.protocol import (
    LATE,
    UNAVAILABLE,
    BalanceAnswer,
    PrintBalanceAnswer,
    Reply,
    TransferAnswer,
)
from consensus.protocol.topology import Topology
from consensus.protocol.types import majority

UNAVAILABLE_REPLY = Reply(error=UNAVAILABLE)
UNKNOWN_OUTCOME_REPLIES = (Reply(error=LATE), Reply(TransferAnswer("unknown")))


class RandomBank:
    """The bank. ``live`` holds the ids of the nodes that are up.

    While ``is_calm`` is set, the bank immediately decides everything that can be decided. A real bank behaves
    like that after some time without faults.
    """

    def __init__(self, random: Random, topology: Topology, live: set[int]) -> None:
        self.random = random
        self.topology = topology
        self.live = set(live)
        self.is_calm = False
        self.net_change: Counter[int] = Counter()  # the sum of each account's committed changes
        # The log of each cluster, as (account, change) pairs.
        self.log: dict[int, list[tuple[int, int]]] = {cluster.id: [] for cluster in topology.clusters}
        self.applied_count_by_node = dict.fromkeys(topology.nodes, 0)
        self.unanswered_transfers: list[Transfer] = []  # a client may retry these at any time
        # For each locked account: (the cluster that must decide, the change to log on unlocking).
        self.locks: dict[int, tuple[int, int]] = {}

    def has_majority(self, cluster: int) -> bool:
        members = self.topology.cluster_by_id[cluster].members
        return sum(node in self.live for node in members) >= majority(len(members))

    def cluster_of(self, account: int) -> int:
        cluster = self.topology.initial_owner(account)
        assert cluster is not None
        return cluster.id

    def balance(self, account: int) -> int:
        return self.topology.initial_balance + self.net_change[account]

    # --- what happens without a request -------------------------------------

    def do_background_work(self) -> None:
        """Release locks if both clusters have a majority, retry transfers, and let nodes apply their logs."""
        for account, (deciding_cluster, change) in list(self.locks.items()):
            if self.has_majority(deciding_cluster) and self.has_majority(self.cluster_of(account)):
                del self.locks[account]
                if change:
                    self.log[self.cluster_of(account)].append((account, change))
        for transfer in list(self.unanswered_transfers):
            if self.random.random() < 0.3 and self.can_decide(transfer):
                self.unanswered_transfers.remove(transfer)
                if self.balance(transfer.sender) >= transfer.amount:
                    self.commit(transfer)
            elif self.random.random() < 0.1:
                self.maybe_prepare_one_side(transfer)
        for node, cluster in self.topology.cluster_by_node.items():
            if node in self.live and self.has_majority(cluster.id):
                log_length = len(self.log[cluster.id])
                self.applied_count_by_node[node] = (
                    log_length
                    if self.is_calm
                    else self.random.randint(self.applied_count_by_node[node], log_length)
                )

    def can_decide(self, transfer: Transfer) -> bool:
        return all(
            self.has_majority(self.cluster_of(account)) and account not in self.locks
            for account in (transfer.sender, transfer.receiver)
        )

    def commit(self, transfer: Transfer) -> None:
        sender, receiver, amount = transfer
        self.net_change[sender] -= amount
        self.net_change[receiver] += amount
        self.log[self.cluster_of(sender)].append((sender, -amount))
        if self.cluster_of(sender) == self.cluster_of(receiver):
            self.log[self.cluster_of(receiver)].append((receiver, amount))
        else:  # the other cluster is prepared, and learns the decision later
            self.locks[receiver] = self.cluster_of(sender), amount

    # --- requests ---------------------------------------------------------

    def transfer(self, transfer: Transfer) -> Reply:
        self.do_background_work()
        if self.is_calm:
            self.do_background_work()
        if not self.can_decide(transfer):
            self.maybe_prepare_one_side(transfer)
            replies = (
                UNAVAILABLE_REPLY,
                Reply(TransferAnswer("aborted", "locked")),
                *UNKNOWN_OUTCOME_REPLIES,
            )
            return self.remember_if_unanswered(transfer, self.random.choice(replies))
        if self.balance(transfer.sender) < transfer.amount:
            return Reply(TransferAnswer("aborted", "funds"))
        if self.is_calm or self.random.random() < 0.7:
            self.commit(transfer)
            is_reply_lost = not self.is_calm and self.random.random() < 0.2
            return (
                self.random.choice(UNKNOWN_OUTCOME_REPLIES)
                if is_reply_lost
                else Reply(TransferAnswer("committed"))
            )
        return self.remember_if_unanswered(
            transfer, self.random.choice((UNAVAILABLE_REPLY, *UNKNOWN_OUTCOME_REPLIES))
        )

    def remember_if_unanswered(self, transfer: Transfer, reply: Reply) -> Reply:
        if reply in UNKNOWN_OUTCOME_REPLIES:
            self.unanswered_transfers.append(transfer)
        return reply

    def maybe_prepare_one_side(self, transfer: Transfer) -> None:
        """If only one of the transfer's two clusters has a majority, that cluster may prepare its part.

        Its account then stays locked until both clusters have a majority, and then the change is undone.
        """
        for account, other_account in (
            (transfer.sender, transfer.receiver),
            (transfer.receiver, transfer.sender),
        ):
            cluster_id, other_cluster_id = self.cluster_of(account), self.cluster_of(other_account)
            if (
                self.has_majority(cluster_id)
                and not self.has_majority(other_cluster_id)
                and account not in self.locks
            ):
                change = transfer.delta(account)
                if self.balance(account) + change >= 0 and self.random.random() < 0.5:
                    self.log[cluster_id].append((account, change))
                    self.locks[account] = other_cluster_id, -change

    def read(self, account: int) -> Reply:
        self.do_background_work()
        if not self.has_majority(self.cluster_of(account)):
            # The judge must accept any answer from a cluster without a majority.
            return self.random.choice((UNAVAILABLE_REPLY, Reply(BalanceAnswer(self.random.randint(0, 20)))))
        if account in self.locks or (not self.is_calm and self.random.random() < 0.1):
            return UNAVAILABLE_REPLY
        return Reply(BalanceAnswer(self.balance(account)))

    def print_balance(self, account: int) -> Reply:
        self.do_background_work()
        cluster = self.topology.cluster_by_id[self.cluster_of(account)]
        initial_balance = self.topology.initial_balance
        balance_by_node = {}
        for node in cluster.members:
            applied_entries = self.log[cluster.id][: self.applied_count_by_node[node]]
            changes = (change for changed_account, change in applied_entries if changed_account == account)
            balance_by_node[node] = initial_balance + sum(changes)
        return Reply(PrintBalanceAnswer(balance_by_node))

    def fail(self, node: int) -> None:
        self.live.discard(node)

    def recover(self, node: int) -> None:
        self.live.add(node)
