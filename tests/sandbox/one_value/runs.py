"""Random moves of One value, and a witness who sees only what the nodes' acceptors and proposers do."""

from collections import defaultdict

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.paxos import Paxos
from consensus.sandbox.one_value.moves import name_of


def random_move(rng, world, crashes=True):
    up = [node for node in world.members if node not in world.down]
    node = rng.choice(list(world.members))
    some = ".".join(map(str, rng.sample(list(world.members), rng.randint(1, len(world.members) - 1))))
    fate = rng.choice(["", "", "", " late", " lost"])
    roll = rng.random()
    if roll < 0.12 and crashes:
        return f"{'kill' if node in up and roll < 0.04 else 'restart'} {node}"
    if (roll < 0.4 or not world.flights) and (able := [each for each in up if each in world.proposers]):
        return f"prepare {rng.choice(able)} {rng.choice('XYZ')} {some}{fate}"
    if not world.flights:
        return f"restart {node}"
    flight = rng.choice(world.flights)
    if roll < 0.6:
        return f"accept {flight.ballot.node} {some}{fate}"
    name = name_of(world, flight)
    return f"drop {name}" if roll < 0.65 else "1" if roll < 0.7 else f"deliver {name}{fate}"


class Witness:
    def __init__(self, monkeypatch):
        self.reset()
        accept, count = Acceptor.accept, Paxos._count_promises

        def on_accept(acceptor, ballot, slot, value, traced=False):
            if acceptor.ctx.me <= self.acceptors:
                self.acceptances[ballot, value.decode()].add(acceptor.ctx.me)
                self.first_accepted.setdefault(acceptor.ctx.me, value.decode())
            return accept(acceptor, ballot, slot, value, traced)

        def on_count(paxos):
            self.promises[paxos.election.ballot] = {
                node: [(entry.ballot, entry.value.decode()) for part in parts for entry in part.entries]
                for node, parts in paxos.election.promises.items()
                if node <= self.acceptors
            }
            count(paxos)

        monkeypatch.setattr(Acceptor, "accept", on_accept)
        monkeypatch.setattr(Paxos, "_count_promises", on_count)

    def reset(self, acceptors=5):
        self.acceptors = acceptors
        self.first_accepted = {}
        self.acceptances = defaultdict(set)
        self.promises = {}

    def chosen(self, quorum):
        """Lamport's definition."""
        return {value for (_, value), nodes in self.acceptances.items() if len(nodes) >= quorum}
