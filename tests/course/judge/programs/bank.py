#!/usr/bin/env python3
"""A small correct bank for tests: every node has its own store, and a cluster decides with a majority only.

It answers as docs/howto/judge.md describes. The faulty programs beside it change a method or two.
"""

from __future__ import annotations

import json
import sys


class Refusal(Exception):
    """Becomes an answer with ``ok`` false."""


class Bank:
    def reset(self, clusters, nodes, accounts, balance, live):
        self.size, self.range, self.initial = nodes, accounts // clusters, balance
        self.clusters = range(clusters)
        self.live = set(live)
        self.decided = [{} for _ in self.clusters]  # what a majority has agreed on
        self.stores = {node: {} for node in range(1, clusters * nodes + 1)}
        self.views = [{"cluster": c + 1, "ballot": 1, "leader": c * nodes + 1} for c in self.clusters]
        return {}

    def home(self, account):
        cluster = (account - 1) // self.range
        if cluster not in self.clusters:
            raise Refusal("invalid")
        return cluster

    def members(self, cluster):
        return range(cluster * self.size + 1, cluster * self.size + self.size + 1)

    def up(self, cluster):
        return [node for node in self.members(cluster) if node in self.live]

    def has_majority(self, cluster):
        return 2 * len(self.up(cluster)) > self.size

    def leader(self, cluster):
        return self.up(cluster)[0]

    def held(self, account):
        return self.decided[self.home(account)].get(account, self.initial)

    def transfer(self, sender, receiver, amount):
        if not all(self.has_majority(self.home(account)) for account in (sender, receiver)):
            raise Refusal("unavailable")
        if self.held(sender) < amount:
            return {"result": "aborted", "reason": "funds"}
        self.change(sender, -amount)
        self.change(receiver, amount)
        return {"result": "committed"}

    def change(self, account, delta):
        self.decided[self.home(account)][account] = self.held(account) + delta
        self.replicate(self.home(account))

    def replicate(self, cluster):
        for node in self.up(cluster) if self.has_majority(cluster) else ():
            self.stores[node] = dict(self.decided[cluster])

    def balance(self, account):
        if not self.has_majority(self.home(account)):
            raise Refusal("unavailable")
        return {"balance": self.held(account)}

    def fail(self, node):
        self.live.discard(node)
        return {}

    def recover(self, node):
        self.live.add(node)
        self.replicate((node - 1) // self.size)
        return {}

    def print_balance(self, account):
        nodes = self.members(self.home(account))
        return {"nodes": {node: self.stores[node].get(account, self.initial) for node in nodes}}

    def print_db(self):
        return {"nodes": self.stores}

    def print_view(self):
        return {"views": self.views}


def serve(bank):
    """Answer line by line until the end of the input."""
    for line in sys.stdin:
        request = json.loads(line)
        number, op = request.pop("id"), request.pop("op")
        if op == "transfer":
            request["sender"], request["receiver"] = request.pop("from"), request.pop("to")
        try:
            answer = {"id": number, "ok": True, **getattr(bank, op)(**request)}
        except Refusal as refusal:
            answer = {"id": number, "ok": False, "error": str(refusal)}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    serve(Bank())
