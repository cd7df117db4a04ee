"""A simulated bank on which a test plays one exact scenario.

A link that is *cut* drops its messages; a link that is *held* keeps them for later.
"""

from collections.abc import Callable

from consensus.core.step_io import Disconnected
from consensus.protocol.messages.client import Refused
from consensus.protocol.topology import Limits, Topology
from consensus.protocol.types import NodeId
from consensus.simulation.config import topology_of
from consensus.simulation.manual_cluster import Flight, ManualCluster
from consensus.simulation.node import FAR_US


class ScriptedCluster(ManualCluster):
    """Without a ``topology``, it is one cluster of ``nodes`` nodes."""

    def __init__(
        self,
        nodes: int = 3,
        limits: Limits | None = None,
        topology: Topology | None = None,
        segment_bytes: int = 16_384,
    ) -> None:
        self.dropped: list[Flight] = []
        """Messages dropped by cut links, which a test may deliver later."""
        self.intercept: Callable[[Flight], bool] = lambda flight: True
        """Called for each message that is sent. If it returns False, the message is dropped."""
        self._cut_links: set[tuple[NodeId, NodeId]] = set()
        super().__init__(
            topology or topology_of(nodes, accounts=10, balance=100, limits=limits), segment_bytes
        )

    def _send(self, flight: Flight) -> None:
        if (flight.source, flight.target) in self._cut_links or not self.intercept(flight):
            self.dropped.append(flight)
        else:
            super()._send(flight)

    @property
    def leaders(self) -> list[NodeId]:
        """The nodes that believe they are leaders, including deposed leaders that have not noticed yet."""
        return [
            node_id for node_id, node in self.nodes.items() if node.replica is not None and node.replica.leads
        ]

    def refusals(self, connection: int) -> list[Refused]:
        return self.replies(connection, Refused)

    def disconnect(self, node: NodeId, connection: int) -> None:
        self.step(node, Disconnected(connection))

    def deliver(self, source: NodeId, target: NodeId, count: int = 0) -> int:
        """Deliver the messages on one link, even if the link is held. Returns their number.

        A nonzero ``count`` limits the delivery to the first ``count`` messages.
        """
        flights = [flight for flight in self.in_flight if (flight.source, flight.target) == (source, target)]
        flights = flights[:count] if count else flights
        for flight in flights:
            self.in_flight.remove(flight)
            self.arrive(flight)
        return len(flights)

    def drop(self, source: NodeId, target: NodeId) -> int:
        flights = [flight for flight in self.in_flight if (flight.source, flight.target) == (source, target)]
        self.in_flight = [
            flight for flight in self.in_flight if (flight.source, flight.target) != (source, target)
        ]
        self.dropped.extend(flights)
        return len(flights)

    def campaign(self, node: NodeId) -> None:
        """Expire the election timeout of ``node`` now.

        The other nodes will grant its pre-vote even if they have a leader.
        """
        for other in self.nodes.values():
            if other.replica is not None:
                other.replica.paxos.timer.leader_seen_us = -FAR_US  # long ago
        self.replica(node).paxos.timer.deadline_us = self.now_us
        self.replica(node).wake_at_us = self.now_us

    def pass_time(self, ms: float) -> None:
        self.now_us += int(ms * 1000)

    def run_until(self, condition: Callable[[], bool], within_ms: float = 10_000) -> None:
        end_us = self.now_us + int(within_ms * 1000)
        self.run_due_events()
        while not condition():
            assert self.now_us < end_us, f"the condition did not come true within {within_ms} ms"
            self.run(5)

    def cut(self, source: NodeId, target: NodeId, both: bool = True) -> None:
        self._cut_links.add((source, target))
        if both:
            self._cut_links.add((target, source))

    def isolate(self, node: NodeId) -> None:
        for other in self.nodes:
            if other != node:
                self.cut(node, other)

    def hold(self, source: NodeId, target: NodeId) -> None:
        """Keep messages on this link until :meth:`deliver` or :meth:`heal`."""
        self._held_links.add((source, target))

    def heal(self) -> None:
        self._cut_links.clear()
        self._held_links.clear()
        self.stuck.clear()
        self.stuck_checkpoints.clear()
        self.stopped.clear()

    def fail(self, node: NodeId) -> None:
        """Freeze the node: it keeps its state, but sends and receives nothing."""
        self.step(node, self.nodes[node].freeze())

    def recover(self, node: NodeId) -> None:
        self.step(node, self.nodes[node].thaw())
