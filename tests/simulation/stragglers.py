"""A bank of real replicas whose messages a test catches, and lets arrive much later."""

from contextlib import contextmanager
from itertools import count

from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Move, Requests
from consensus.protocol.messages.client import Open, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Topology
from consensus.simulation.config import topology_of
from tests.simulation.scripted_cluster import ScriptedCluster

PAYER, OTHERS = b"the payer's one.", b"everybody else's"
BALANCE = 50


class Stragglers(ScriptedCluster):
    """Three clusters at the default settings. Nodes 1-3 have the accounts 1-10, and so on."""

    policy = Scheduler

    def __init__(self, sessions=(PAYER, OTHERS)):
        super().__init__(topology=Topology(topology_of(3, 10, BALANCE, clusters=3).clusters, BALANCE))
        self._filters, self._numbers = [], count(1)
        self.intercept = lambda flight: not any(catches(flight) for catches in self._filters)
        for node in (1, 4, 7):
            self.request(node, *map(Open, sessions))
        self.run(20)

    @contextmanager
    def catching(self, kind, to=None):
        """Messages of ``kind`` do not arrive during the block. Yields the list that collects them."""
        caught = []

        def catches(flight):
            is_caught = isinstance(flight.message, kind) and (to is None or flight.target in to)
            caught.extend([flight] * is_caught)
            return is_caught

        self._filters.append(catches)
        yield caught
        self._filters.remove(catches)

    def request(self, node, *messages, connection=1):
        self.step(node, Requests(connection, list(messages)))
        self.run_due_events()

    def pay(self, node, legs, number=1):
        self.request(node, Submit(PAYER, number, [Item(number, legs)]))

    def other_traffic(self, node, payer, receiver):
        number = next(self._numbers)
        self.request(node, Submit(OTHERS, 1, [Item(number, (payer, -1, receiver, 1))]))

    def move(self, node, account, destination):
        self.step(node, Move(b"a plan of moves.", next(self._numbers), destination, (account,)))

    def strand(self, node, open_slots=0):
        """Cut a leader of cluster 1 off from its peers, and let it propose slots that are never chosen."""
        for peer in {1, 2, 3} - {node}:
            self.cut(node, peer)
        for _ in range(open_slots):
            self.other_traffic(node, 9, 10)
            self.run(6)

    def elect(self, *nodes):
        """Wait until one of ``nodes`` leads, and return it."""
        self.run_until(lambda: any(self.replica(node).established for node in nodes))
        return next(node for node in nodes if self.replica(node).established)

    def status(self, number=1):
        return self.outcomes(1, PAYER).get(number)

    def gains_at_rest(self, *accounts):
        """Heal everything, wait until nothing is open, and return what each account has gained."""
        self.heal()
        for node in self.nodes.values():
            if not node.up:
                self.restart(node.id)
        self.run(1_500)
        states = [self.replica(node).machine.state for node in self.leaders]
        assert len(states) == 3 and not any(
            state.cross.prepared or state.cross.unfinished for state in states
        )
        balances = {
            account: state.accounts[account].balance for state in states for account in state.accounts
        }
        assert sum(balances.values()) == 30 * BALANCE
        return [balances[account] - BALANCE for account in accounts]
