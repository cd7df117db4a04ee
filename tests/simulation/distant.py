"""Three clusters of ten accounts, led by nodes 1, 4 and 7. A message between clusters takes one *hop*."""

from itertools import permutations

from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Receive
from consensus.protocol.messages.client import Read, ReadItem, ReadReplies
from consensus.simulation.config import topology_of
from tests.simulation.bank import ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

READER = 9


class DistantBank(ScriptedCluster):
    def __init__(self, limits=None, policy=Scheduler, clusters=3):
        self.policy = policy
        super().__init__(topology=topology_of(3, 10, 100, limits, clusters=clusters))
        self.run(10)
        self.client = ManualClient(self)
        for leader in range(1, 3 * clusters, 3):
            self.client.open(leader)
        self._links = [(a, b) for a, b in permutations(self.nodes, 2) if (a - 1) // 3 != (b - 1) // 3]
        for link in self._links:
            self.hold(*link)

    def pay(self, sender, receiver, amount=1):
        return self.client.send(3 * ((sender - 1) // 10) + 1, sender, receiver, amount)

    def read(self, node, *accounts):
        self.request(node, Read([ReadItem(1, accounts)]), connection=READER)

    @property
    def read_results(self):
        return [result.values for reply in self.replies(READER, ReadReplies) for result in reply.results]

    def hop(self, count=1):
        """What was sent on a link arrives in one frame, 5 ms later."""
        for _ in range(count):
            self.run(5)
            self.deliver_on(self._links)

    def deliver_on(self, links):
        flights = self.in_flight
        self.in_flight = [each for each in flights if each[:2] in self._links and each[:2] not in links]
        for source, target in links:
            messages = [flight.message for flight in flights if flight[:2] == (source, target)]
            if messages and self.nodes[target].up:
                self.step(target, Receive(source, messages))
        self.run_due_events()
