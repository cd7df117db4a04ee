#!/usr/bin/env python3
"""A faulty bank: the leader answers before it replicates, so a leader failure loses the last transfer."""

from bank import Bank, serve


class LosesOnCrash(Bank):
    def reset(self, **sizes):
        super().reset(**sizes)
        self.decided_before_transfer = self.decided
        return {}

    def transfer(self, sender, receiver, amount):
        self.decided_before_transfer = [dict(balances) for balances in self.decided]
        return super().transfer(sender, receiver, amount)

    def fail(self, node):
        cluster = (node - 1) // self.cluster_size
        if node == self.leader(cluster):
            self.decided[cluster] = self.decided_before_transfer[cluster]
        return super().fail(node)


serve(LosesOnCrash())
