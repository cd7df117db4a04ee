#!/usr/bin/env python3
"""A faulty bank that credits the receiver even if the sender has insufficient funds."""

from bank import Bank, serve


class MakesMoney(Bank):
    def transfer(self, sender, receiver, amount):
        if self.has_majority(self.cluster_of(receiver)) and self.held(sender) < amount:
            self.change(receiver, amount)
        return super().transfer(sender, receiver, amount)


serve(MakesMoney())
