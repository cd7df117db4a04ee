"""The sandbox's simulated network: the messages in transit, and the faults of links.

Whether a message arrives is decided only when it is due. So cutting a link or killing a node also affects the
messages that are already in transit.
"""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from consensus.protocol.messages import paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.simulation.node import FAR_US

INSIDE_US: Final = 1_000
BETWEEN_US: Final = 3_000
"""The delay of a message between two clusters.

It is longer than a Paxos round within a cluster. So the sender's round ends before the receiver's begins, and
the visitor can follow one at a time.
"""
SLOW_US: Final = 40_000
"""The delay of a message on a link that the visitor has made slow.

It is less than half of the shortest election timeout, so a slow link causes no election.
"""
_ANSWERS: Final = (paxos.Accepted, paxos.Promise, paxos.HeartbeatAck, paxos.PreVoteReply, paxos.LearnerReply)

type Link = frozenset[NodeId]


@dataclass(eq=False, slots=True)
class Trip:
    """A message on its way. ``name`` identifies it in moves.

    The first Accept from n1 to n2 is named ``1-2 Accept``, and the second ``1-2 Accept 2``.
    """

    id: int
    name: str
    source: NodeId
    target: NodeId
    message: Message
    due_us: int

    @property
    def is_held(self) -> bool:
        return self.due_us == FAR_US


class Network:
    def __init__(self, topology: Topology) -> None:
        self._cluster_by_node = topology.cluster_by_node
        self.trips: list[Trip] = []
        self.faults: dict[Link, str] = {}
        """The fault of each faulty link: "cut" or "slow"."""
        self.isolated: set[NodeId] = set()
        self.next_id = 1
        self._sent: Counter[tuple[NodeId, NodeId, type]] = Counter()

    def link_of(self, a: NodeId, b: NodeId) -> Link:
        """The link between two nodes. Two clusters have only one link, which all their nodes share."""
        home, other = self._cluster_by_node[a], self._cluster_by_node[b]
        return frozenset((a, b) if home is other else (home.first_leader, other.first_leader))

    def fault_of(self, a: NodeId, b: NodeId) -> str:
        if a in self.isolated or b in self.isolated:
            return "cut"
        return self.faults.get(self.link_of(a, b), "") if self.faults else ""

    def delay_us(self, a: NodeId, b: NodeId) -> int:
        if self.fault_of(a, b) == "slow":
            return SLOW_US
        return INSIDE_US if self._cluster_by_node[a] is self._cluster_by_node[b] else BETWEEN_US

    def send(self, now_us: int, source: NodeId, target: NodeId, message: Message) -> None:
        """Queue a message, unless an equal one is already in transit between the same nodes.

        Otherwise a sender's retry would get past a message that the visitor is holding back.
        """
        for trip in self.trips:
            if trip.target == target and trip.source == source and trip.message == message:
                return
        self.add(now_us + self.delay_us(source, target), source, target, message)

    def add(self, due_us: int, source: NodeId, target: NodeId, message: Message) -> None:
        key = (source, target, type(message))
        self._sent[key] += 1
        number = f" {self._sent[key]}" if self._sent[key] > 1 else ""
        name = f"{source}-{target} {type(message).__name__}{number}"
        self.trips.append(Trip(self.next_id, name, source, target, message, due_us))
        self.next_id += 1

    def due_us(self) -> int:
        return min([trip.due_us for trip in self.trips], default=FAR_US)

    def take_due(self, now_us: int) -> list[Trip]:
        """Remove and return the first message that is due, with the due messages that share its beat.

        For an answer, such as a Promise, these are the other answers of its type to the same node. For any
        other message, they are the sender's other messages to the same cluster. Messages within a cluster go
        before those between clusters, so that a Paxos round is shown without interruption.
        """
        due = [trip for trip in self.trips if trip.due_us <= now_us]
        homes = self._cluster_by_node
        first = min(due, key=lambda trip: homes[trip.source] is not homes[trip.target])
        cluster = self._cluster_by_node[first.target]
        if isinstance(first.message, _ANSWERS):
            kind = type(first.message)
            taken = [trip for trip in due if trip.target == first.target and type(trip.message) is kind]
        else:
            taken = [
                trip
                for trip in due
                if trip.source == first.source
                and self._cluster_by_node[trip.target] is cluster
                and not isinstance(trip.message, _ANSWERS)
            ]
        self.trips = [trip for trip in self.trips if trip not in taken]
        return taken
