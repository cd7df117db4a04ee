"""A correct bank that uses every freedom of a real one: it loses answers, lags and leaves locks."""

from __future__ import annotations

from collections import Counter
from random import Random

from consensus.course.judge.possible import Transfer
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

BUSY = Reply(error=UNAVAILABLE)
UNANSWERED = (Reply(error=LATE), Reply(TransferAnswer("unknown")))


class RandomBank:
    """``calm``: it decides now whatever can be decided, as a bank does after a while without faults."""

    def __init__(self, random: Random, topology: Topology, live: set[int]) -> None:
        self.random = random
        self.topology = topology
        self.live = set(live)
        self.calm = False
        self.held: Counter[int] = Counter()  # changes that are decided
        self.log: dict[int, list[tuple[int, int]]] = {c.id: [] for c in topology.clusters}
        self.applied = dict.fromkeys(topology.nodes, 0)
        self.pending: list[Transfer] = []  # without an answer; a client may retry them at any time
        self.locks: dict[
            int, tuple[int, int]
        ] = {}  # account → cluster that must decide, change to apply then

    def able(self, cluster: int) -> bool:
        members = self.topology.cluster_by_id[cluster].members
        return sum(node in self.live for node in members) >= majority(len(members))

    def home(self, account: int) -> int:
        found = self.topology.initial_owner(account)
        assert found is not None
        return found.id

    def balance(self, account: int) -> int:
        return self.topology.initial_balance + self.held[account]

    # --- what happens without a request -------------------------------------

    def go_on(self) -> None:
        """Locks end where both clusters can decide, unanswered transfers run, followers apply."""
        for account, (decider, change) in list(self.locks.items()):
            if self.able(decider) and self.able(self.home(account)):
                del self.locks[account]
                if change:
                    self.log[self.home(account)].append((account, change))
        for transfer in list(self.pending):
            if self.random.random() < 0.3 and self.decides(transfer):
                self.pending.remove(transfer)
                if self.balance(transfer.sender) >= transfer.amount:
                    self.run(transfer)
            elif self.random.random() < 0.1:
                self.prepare_in_vain(transfer)
        for node, cluster in self.topology.cluster_by_node.items():
            if node in self.live and self.able(cluster.id):
                end = len(self.log[cluster.id])
                self.applied[node] = end if self.calm else self.random.randint(self.applied[node], end)

    def decides(self, transfer: Transfer) -> bool:
        return all(self.able(self.home(a)) and a not in self.locks for a in transfer[:2])

    def run(self, transfer: Transfer) -> None:
        sender, receiver, amount = transfer
        self.held[sender] -= amount
        self.held[receiver] += amount
        self.log[self.home(sender)].append((sender, -amount))
        if self.home(sender) == self.home(receiver):
            self.log[self.home(receiver)].append((receiver, amount))
        else:  # the other cluster is prepared, and learns the decision later
            self.locks[receiver] = self.home(sender), amount

    # --- requests ---------------------------------------------------------

    def transfer(self, transfer: Transfer) -> Reply:
        self.go_on()
        if self.calm:
            self.go_on()
        if not self.decides(transfer):
            self.prepare_in_vain(transfer)
            answers = (BUSY, Reply(TransferAnswer("aborted", "locked")), *UNANSWERED)
            return self.answer(transfer, self.random.choice(answers))
        if self.balance(transfer.sender) < transfer.amount:
            return Reply(TransferAnswer("aborted", "funds"))
        if self.calm or self.random.random() < 0.7:
            self.run(transfer)
            lost = not self.calm and self.random.random() < 0.2
            return self.random.choice(UNANSWERED) if lost else Reply(TransferAnswer("committed"))
        return self.answer(transfer, self.random.choice((BUSY, *UNANSWERED)))

    def answer(self, transfer: Transfer, reply: Reply) -> Reply:
        if reply in UNANSWERED:
            self.pending.append(transfer)
        return reply

    def prepare_in_vain(self, transfer: Transfer) -> None:
        """The cluster that can decide prepares its part, and holds it until the other can decide, too."""
        for account, other in ((transfer.sender, transfer.receiver), (transfer.receiver, transfer.sender)):
            here, there = self.home(account), self.home(other)
            if self.able(here) and not self.able(there) and account not in self.locks:
                change = transfer.delta(account)
                if self.balance(account) + change >= 0 and self.random.random() < 0.5:
                    self.log[here].append((account, change))
                    self.locks[account] = there, -change

    def read(self, account: int) -> Reply:
        self.go_on()
        if not self.able(self.home(account)):
            return self.random.choice((BUSY, Reply(BalanceAnswer(self.random.randint(0, 20)))))
        if account in self.locks or (not self.calm and self.random.random() < 0.1):
            return BUSY
        return Reply(BalanceAnswer(self.balance(account)))

    def print_balance(self, account: int) -> Reply:
        self.go_on()
        cluster = self.topology.cluster_by_id[self.home(account)]
        first = self.topology.initial_balance
        return Reply(
            PrintBalanceAnswer(
                {
                    node: first
                    + sum(d for a, d in self.log[cluster.id][: self.applied[node]] if a == account)
                    for node in cluster.members
                }
            )
        )

    def fail(self, node: int) -> None:
        self.live.discard(node)

    def recover(self, node: int) -> None:
        self.live.add(node)
