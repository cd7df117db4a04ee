#!/usr/bin/env python3
"""A faulty bank that runs the last transfer a second time when a leader fails."""

from bank import Bank, serve


class RunsTwice(Bank):
    last_transfer = None

    def transfer(self, sender, receiver, amount):
        answer = super().transfer(sender, receiver, amount)
        self.last_transfer = sender, receiver, amount
        return answer

    def fail(self, node):
        was_leader = node == self.leader((node - 1) // self.cluster_size)
        super().fail(node)
        if was_leader and self.last_transfer:
            sender, receiver, amount = self.last_transfer
            if all(self.has_majority(self.cluster_of(account)) for account in (sender, receiver)):
                super().transfer(sender, receiver, amount)
        return {}


serve(RunsTwice())
