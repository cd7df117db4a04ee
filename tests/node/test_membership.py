"""The agreement on an identity, with greetings in any order, restarts and a lost disk."""

from collections import deque
from itertools import permutations
from random import Random

import pytest

from consensus.node.membership import Membership
from consensus.protocol import topology_file
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role, Welcome
from consensus.storage.label import Label


class Process:
    def __init__(self, me, topology, label, incarnation):
        self.me, self.label, self.incarnation = me, label, incarnation
        self.membership = Membership(me, topology, self)
        self.membership.review()

    def relabel(self, label):
        assert self.label.bank in ("", label.bank)
        self.label = label

    def greeting(self, kind):
        fields = (Role.PEER, self.me) if kind is Hello else (self.me, 0)
        return kind(PROTOCOL_VERSION, *fields, self.incarnation, affiliation=self.membership.affiliation)

    def hear(self, greeting):
        membership = self.membership
        (membership.on_hello if isinstance(greeting, Hello) else membership.on_answer)(greeting)
        if greeting.incarnation and not membership.objection(greeting) and membership.has_found_bank:
            self.incarnation = 1
            membership.review()


@pytest.mark.long
@pytest.mark.parametrize(("clusters", "size"), [(1, 2), (1, 3), (2, 2)])
def test_nodes_end_with_one_identity(clusters, size):
    topology = topology_file.generate(clusters, size, 30, 10)
    for seed in range(60):
        rng = Random(seed)
        nodes = {me: Process(me, topology, Label(), 1) for me in topology.nodes}
        links = {(*pair, kind): deque() for pair in permutations(nodes, 2) for kind in (Hello, Welcome)}
        loss_at = rng.randrange(30 * len(links))
        for step in range(30 * len(links)):
            (sender, receiver, kind), queue = rng.choice(list(links.items()))
            if step == loss_at:
                lost = rng.choice([1, sender])  # node 1 is the founder
                nodes[lost] = Process(lost, topology, Label(), 0)
            elif rng.random() < 0.01:
                lost = sender
                nodes[lost] = Process(lost, topology, nodes[lost].label, nodes[lost].incarnation)
            else:
                lost = None
                nodes[receiver].hear(queue.popleft()) if queue else queue.append(nodes[sender].greeting(kind))
            for link in links:  # what a dead process has sent may still arrive, but not what it was to get
                if link[1] == lost:
                    links[link].clear()
        for sender, receiver, kind in [*links] * 5:
            nodes[receiver].hear(nodes[sender].greeting(kind))
        assert {node.label.bank for node in nodes.values()} == {nodes[1].label.bank} != {""}, seed
