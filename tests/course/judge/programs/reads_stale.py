#!/usr/bin/env python3
"""A faulty bank that reads from a follower, which is always one balance change behind."""

from bank import Bank, serve


class ReadsStale(Bank):
    def reset(self, **sizes):
        self.follower_balances = {}
        return super().reset(**sizes)

    def change(self, account, delta):
        self.follower_balances = {
            account_id: balance for balances in self.decided for account_id, balance in balances.items()
        }
        super().change(account, delta)

    def balance(self, account):
        super().balance(account)  # raises Refusal if the cluster has no majority
        return {"balance": self.follower_balances.get(account, self.initial_balance)}


serve(ReadsStale())
