"""One happening in a sandbox, such as the arrival of a message: what the replicas did in it."""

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
    """Facts about ``node`` that are told together. News is told only once between two moves.

    Attributes:
        key: what makes it the same news. The keys decide which beats a link has, so they must not change.
        steps: how far the protocol has come, such as ``prepare chosen``; see ``until`` in ``play.py``.
        is_aside: it is told with other news, but is not worth a beat.
        about: a kind of message that otherwise recedes in the picture.
    """

    facts: list[Fact]
    node: NodeId
    key: tuple[object, ...]
    steps: tuple[str, ...] = ()
    slot: Slot = 0
    is_aside: bool = False
    about: type[Message] | None = None


class Before(NamedTuple):
    """The role of each node that was up, and each cluster's last applied slot and its locks."""

    roles: dict[NodeId, str]
    applied: dict[ClusterId, Slot]
    locks: dict[ClusterId, dict[AccountId, TxId]]
    counted: set[tuple[NodeId, Slot]]
    """The slots that a leader knew to be chosen, and had not applied."""


class Moment:
    """One happening. It begins when this object is created, and collects the bank's notes from then on."""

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
        """The node's cluster and its last applied slot before this happening, as part of a key for news.

        Campaigns can fail for ever, each with a higher ballot. Until this pair changes, a further campaign is
        no news.
        """
        return self.cluster(node), self.before.applied[self.cluster(node)]

    def request(self, tx: str) -> Request:
        return self.bank.client.requests[parse_tx_id(tx).number - 1]

    def was_locked(self, cluster: ClusterId, request: Request) -> tuple[int, ...]:
        """The names of the accounts in ``cluster`` that the request had locked before this happening."""
        locks, tx = self.before.locks[cluster], TxId(SESSION, request.number)
        return tuple(
            self.bank.shape.names[account] for account in request.accounts if locks.get(account) == tx
        )

    def accounts(self, node: NodeId, request: Request) -> tuple[int, ...]:
        """The names of the request's accounts in the cluster of ``node``."""
        state = self.bank.ahead[self.cluster(node)]
        own = [account for account in request.accounts if account in state.accounts] or request.accounts
        return tuple(self.bank.shape.names[account] for account in own)


def _is_routine(note: Note) -> bool:
    if note.kind == "send":
        return bool(note.what.is_idle)
    return note.kind == "input" and (
        type(note.what) is not Receive or all(type(each) in _HEARTBEATS for each in note.what.messages)
    )
