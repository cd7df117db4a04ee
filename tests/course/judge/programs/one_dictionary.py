#!/usr/bin/env python3
"""A faulty bank without replicas: it checks for a majority, but prints the same balances for all nodes."""

from bank import Bank, serve


class OneDictionary(Bank):
    def print_balance(self, account):
        return {"nodes": dict.fromkeys(self.members(self.cluster_of(account)), self.held(account))}

    def print_db(self):
        return {
            "nodes": {
                node: self.decided[cluster] for cluster in self.clusters for node in self.members(cluster)
            }
        }


serve(OneDictionary())
