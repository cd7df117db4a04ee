"""A random run in which one cluster is drained and retired during the faults, and then cut off for good.

Nodes and clients hear of the retirement one by one, and a node that restarts hears of it anew.
"""

from msgspec.structs import replace

from consensus.core.step_io import Move, Retire
from consensus.protocol.messages.client import ResolveRequest
from consensus.simulation.client import SimClient
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.world import World

EVERY_US = 7_000


class FollowingClient(SimClient):
    def follow(self, cluster, heir):
        routes, self._inherited = self._routes, set()
        self._retired, self._heir, place_of = routes.places[cluster], routes.places[heir], routes.place_of
        routes.place_of = lambda account: self._instead(place_of(account))
        self._home = self._instead(self._home)

    def _instead(self, place):
        return self._heir if place is self._retired else place

    def tick(self, now_us):
        for read in self._reads.pending.values():
            read.place = self._instead(read.place)
        for number, tx in self._open_by_number.items():
            if tx.place is self._retired:
                tx.place, tx.has_strayed = self._heir, tx.bulk is None
                if tx.bulk is not None:
                    tx.resolving = True
                    self._inherited.add((self.session, number))
        frames, wait_us = super().tick(now_us)
        return [(node, list(map(self._marked, messages))) for node, messages in frames], wait_us

    def _marked(self, message):
        if not isinstance(message, ResolveRequest):
            return message
        return replace(message, inherited=tuple(n for n in message.numbers if self._is_inherited(n)))

    def _is_inherited(self, number):
        return (self.session, number) in self._inherited

    def _on_session_lost(self, now_us, place, reason, refused):
        if self._may_be_forgetful() and all(self._is_inherited(tx.item.number) for tx in refused):
            self._is_ending_session = True
            self._give_up(refused)
            return False
        return super()._on_session_lost(now_us, place, reason, refused)


class RetiringWorld(World):
    def __init__(self, config):
        super().__init__(config)
        rng = self._rng = SeededRandom(config.seed, "retiring")
        self.retiring = rng.pick(config.topology.clusters)
        self._others = [each for each in config.topology.clusters if each is not self.retiring]
        self._heir = rng.pick(self._others).id
        self.retired_us = 0
        self.push(rng.between(20_000, 200_000), self._advance, 0)

    def _advance(self, part):
        rng, cluster = self._rng, self.retiring.id
        running = [node for node in self.nodes.values() if node.replica is not None]
        if not self.retired_us and any(node.replica.machine.state.retired for node in running):
            self.retired_us = self.now_us
        for node in running:
            replica, state = node.replica, node.replica.machine.state
            if self.retired_us and not replica.topology.retired and rng.chance(0.2):
                replica.follow(replica.topology.with_retired(cluster, self._heir))
            elif node.id in self.retiring.members and replica.established and not replica.frozen:
                if not state.accounts:
                    self.step(node, Retire(self._heir))
                elif not state.moves.batches and not replica.queue.control_count:
                    self.step(node, Move(b"drain", part, rng.pick(self._others).id, tuple(state.accounts)))
        for client in self.clients.values():
            if self.retired_us and type(client) is SimClient and rng.chance(0.2):
                client.__class__ = FollowingClient
                client.follow(cluster, self._heir)
        self.push(self.now_us + EVERY_US, self._advance, part + 1)

    def _deliver(self, argument):
        """What it has sent may still arrive."""
        source, target, *_ = argument
        if not self.retired_us or source in self.retiring.members or target not in self.retiring.members:
            super()._deliver(argument)
