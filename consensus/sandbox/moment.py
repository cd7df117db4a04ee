"""Collects what the replicas do during one event in a sandbox, such as the arrival of a message.

Such an event is called a *happening*.
"""

from typing import Any, Final, NamedTuple

from consensus.core.step_io import Receive
from consensus.protocol.messages import paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot, TxId, parse_tx_id
from consensus.sandbox.bank import Bank
from consensus.sandbox.client import Request
from consensus.sandbox.facts import Fact
from consensus.sandbox.network import Trip
from consensus.sandbox.scene import SESSION, role_of
from consensus.simulation.manual_cluster import Flight, Note

type Fields = dict[str, Any]
_HEARTBEATS: Final = (paxos.Heartbeat, paxos.HeartbeatAck)


class News(NamedTuple):
    """Something that has happened at ``node`` and is worth a caption, which is made from ``facts``.

    Between two moves of the visitor, the same news is shown only once.

    Attributes:
        key: equal for repetitions of the same news. Keys must not change, or saved links get other beats.
        steps: the protocol steps that are reached, such as ``prepare chosen``. The move ``until`` waits for
            one.
        is_aside: the news only joins the caption of other news, and gets no beat of its own.
        about: a type of message that the picture normally plays down, but that this news is about.
    """

    facts: list[Fact]
    node: NodeId
    key: tuple[object, ...]
    steps: tuple[str, ...] = ()
    slot: Slot = 0
    is_aside: bool = False
    about: type[Message] | None = None


class Before(NamedTuple):
    """A snapshot of the bank just before an event.

    It has the role of each node that was up, and each cluster's last applied slot and locks.
    """

    roles: dict[NodeId, str]
    applied: dict[ClusterId, Slot]
    locks: dict[ClusterId, dict[AccountId, TxId]]
    counted: set[tuple[NodeId, Slot]]
    """The pairs (leader, slot) for which the leader knew that the slot is chosen, but had not applied it."""


class Moment:
    """Records what the replicas do during one event in the sandbox, such as the arrival of a message.

    Create it just before the event. From then on, the bank reports its messages, writes and trace events
    here.
    """

    def __init__(self, bank: Bank, move: str = "") -> None:
        self.bank = bank
        self.move = move
        self._notes: list[Note] = []
        bank.notes = self._notes
        self.before = Before(
            {node: role_of(each.replica) for node, each in bank.nodes.items() if each.replica},
            {cluster: state.slot for cluster, state in bank.ahead.items()},
            {cluster: dict(state.cross.locks) for cluster, state in bank.ahead.items()},
            {
                (node, slot)
                for node, each in bank.nodes.items()
                if each.replica and each.replica.leader
                for slot in each.replica.leader.in_flight
                if (entry := each.replica.acceptor.log.get(slot)) and entry.chosen
            },
        )

    @property
    def is_routine(self) -> bool:
        """Whether only routine things have happened, such as heartbeats that no read waits for."""
        return all(map(_is_routine, self._notes))

    def noted(self, kind: str) -> list[tuple[NodeId, Any]]:
        return [(note.node, note.what) for note in self._notes if note.kind == kind]

    def events(self, kind: str, at: NodeId = 0) -> list[tuple[NodeId, Fields]]:
        return [
            (node, event.fields)
            for node, event in self.noted("event")
            if event.kind == kind and at in (0, node)
        ]

    def sent(self, kind: type[Message]) -> list[tuple[NodeId, Any]]:
        return [(node, send.message) for node, send in self.noted("send") if type(send.message) is kind]

    def flights(self, kind: type[Message], source: NodeId = 0) -> list[Flight]:
        """The messages of this ``kind`` that ``source`` has sent (0: any node), once for each receiver."""
        return [
            Flight(node, target, send.message)
            for node, send in self.noted("send")
            if type(send.message) is kind and source in (0, node)
            for target in send.to
        ]

    def received(self, kind: type[Message]) -> list[tuple[NodeId, Any]]:
        return [
            (node, message)
            for node, input in self.noted("input")
            if type(input) is Receive
            for message in input.messages
            if type(message) is kind
        ]

    def has_brought(self, trip: Trip) -> bool:
        """Whether the message ``trip`` has arrived in this happening."""
        arrived = (trip.target, trip.message) in self.received(type(trip.message))
        return arrived and self.bank.arrivals.get(trip) == self.bank.now_us

    def cluster(self, node: NodeId) -> int:
        return self.bank.topology.cluster_by_node[node].id

    def size(self, node: NodeId) -> int:
        return len(self.bank.topology.cluster_by_node[node].members)

    def stage(self, node: NodeId) -> tuple[ClusterId, Slot]:
        """The node's cluster, and the last slot that this cluster had applied before the event.

        This pair is the key by which repeated news about elections is recognized and left out. The ballot
        would not serve, because elections can fail again and again, each with a higher ballot.
        """
        return self.cluster(node), self.before.applied[self.cluster(node)]

    def request(self, tx: str) -> Request:
        return self.bank.client.requests[parse_tx_id(tx).number - 1]

    def was_locked(self, cluster: ClusterId, request: Request) -> tuple[int, ...]:
        """The accounts in ``cluster`` that ``request`` had locked before the event.

        They are given by the ids that the page shows, which may differ from those that the replicas use.
        """
        locks, tx = self.before.locks[cluster], TxId(SESSION, request.number)
        return self.bank.shape.names_of(account for account in request.accounts if locks.get(account) == tx)

    def accounts(self, node: NodeId, request: Request) -> tuple[int, ...]:
        """The request's accounts in the cluster of ``node`` (all, if none is there), by their shown ids."""
        state = self.bank.ahead[self.cluster(node)]
        own = [account for account in request.accounts if account in state.accounts] or request.accounts
        return self.bank.shape.names_of(own)


def _is_routine(note: Note) -> bool:
    if note.kind == "send":
        return bool(note.what.is_idle)
    return note.kind == "input" and (
        type(note.what) is not Receive or all(type(each) in _HEARTBEATS for each in note.what.messages)
    )
