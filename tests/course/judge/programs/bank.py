#!/usr/bin/env python3
"""A small correct bank for testing the judge.

One process simulates all nodes. Every node has its own store, and a cluster decides only with a majority.
The bank speaks the protocol in docs/reference/judge.md. Each faulty program in this folder overrides a few of
its methods.
"""

import json
import sys


class Refusal(Exception):
    """Raised to refuse a request. The exception's message becomes the ``error`` of the answer."""


class Bank:
    def reset(self, clusters, nodes, accounts, balance, live):
        self.cluster_size = nodes
        self.accounts_per_cluster = accounts // clusters
        self.initial_balance = balance
        self.clusters = range(clusters)  # counted from 0 here, but from 1 in the protocol
        self.live = set(live)
        self.decided = [{} for _ in self.clusters]  # per cluster: the committed balances by account
        self.stores = {node: {} for node in range(1, clusters * nodes + 1)}
        self.views = [
            {"cluster": cluster + 1, "ballot": 1, "leader": cluster * nodes + 1} for cluster in self.clusters
        ]
        return {}

    def cluster_of(self, account):
        cluster = (account - 1) // self.accounts_per_cluster
        if cluster not in self.clusters:
            raise Refusal("invalid")
        return cluster

    def members(self, cluster):
        return range(cluster * self.cluster_size + 1, cluster * self.cluster_size + self.cluster_size + 1)

    def up(self, cluster):
        """The cluster's live nodes."""
        return [node for node in self.members(cluster) if node in self.live]

    def has_majority(self, cluster):
        return 2 * len(self.up(cluster)) > self.cluster_size

    def leader(self, cluster):
        return self.up(cluster)[0]

    def held(self, account):
        """The account's committed balance."""
        return self.decided[self.cluster_of(account)].get(account, self.initial_balance)

    def transfer(self, sender, receiver, amount):
        if not all(self.has_majority(self.cluster_of(account)) for account in (sender, receiver)):
            raise Refusal("unavailable")
        if self.held(sender) < amount:
            return {"result": "aborted", "reason": "funds"}
        self.change(sender, -amount)
        self.change(receiver, amount)
        return {"result": "committed"}

    def change(self, account, delta):
        self.decided[self.cluster_of(account)][account] = self.held(account) + delta
        self.replicate(self.cluster_of(account))

    def replicate(self, cluster):
        if self.has_majority(cluster):
            for node in self.up(cluster):
                self.stores[node] = dict(self.decided[cluster])

    def balance(self, account):
        if not self.has_majority(self.cluster_of(account)):
            raise Refusal("unavailable")
        return {"balance": self.held(account)}

    def fail(self, node):
        self.live.discard(node)
        return {}

    def recover(self, node):
        self.live.add(node)
        self.replicate((node - 1) // self.cluster_size)
        return {}

    def print_balance(self, account):
        nodes = self.members(self.cluster_of(account))
        return {"nodes": {node: self.stores[node].get(account, self.initial_balance) for node in nodes}}

    def print_db(self):
        return {"nodes": self.stores}

    def print_view(self):
        return {"views": self.views}


def serve(bank):
    """Answer each JSON request on stdin by calling the method of ``bank`` that its ``op`` names."""
    for line in sys.stdin:
        request = json.loads(line)
        request_id, op = request.pop("id"), request.pop("op")
        if op == "transfer":
            request["sender"], request["receiver"] = request.pop("from"), request.pop("to")
        try:
            answer = {"id": request_id, "ok": True, **getattr(bank, op)(**request)}
        except Refusal as refusal:
            answer = {"id": request_id, "ok": False, "error": str(refusal)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    serve(Bank())
