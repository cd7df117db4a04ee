"""The connections for sending to other nodes: Paxos within the cluster, two-phase commit between clusters.

Each node dials every other node and sends only on these connections. It receives on the connections that the
other nodes dialled (server.py). A message to a node that is not connected is dropped; the protocols
retransmit. Each connection is a :class:`Wire`. This node first sends a ``Hello`` on it, and the peer answers
with a ``Welcome``.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final, Protocol

from consensus.net.doorkeeper import Doorkeeper
from consensus.net.reconnect import Reconnecting, Target
from consensus.net.tls import client_context
from consensus.net.wire import OTHER_BANK, OVERLOADED, REPLACED, LamportClock, Wire
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Place, Role, Welcome
from consensus.protocol.topology import Node
from consensus.protocol.types import NodeId

BACK_OFF_S: Final = (0.02, 0.25)
DIALS_PER_S: Final = 100
"""Maximum rate of attempts to connect, summed over all unreachable peers.

With many peers, the maximum back-off is raised to stay within this rate.
"""


class PeersOwner(Protocol):
    incarnation: int
    clock: LamportClock

    @property
    def membership(self) -> Doorkeeper: ...

    def wire_dirty(self, wire: Wire) -> None:
        """Called when ``wire`` has messages to flush at the end of this event-loop iteration."""

    def follow(self, welcome: Welcome) -> None:
        """Called with each Welcome of a peer that is of this bank."""

    def learn_places(self, places: Iterable[Place]) -> None:
        """Called with the new addresses of members that were replaced."""

    def was_replaced(self, reason: str) -> None:
        """Called when another node refuses this process because a replacement has its node id now."""

    def peer_connected(self, node: NodeId, name: str, wire: Wire) -> None:
        """Called when ``wire`` has become the connection to ``node``. ``name`` identifies the connection."""


class Peers:
    """The dialled connections, by node.

    Args:
        counters: used to count ``connections_overloaded``.
        place: the life and address of this node, if it is a replacement.
    """

    def __init__(
        self,
        me: NodeId,
        others: Iterable[Node],
        secret: str,
        owner: PeersOwner,
        counters: Counter[str],
        queue_bytes_max: int,
        lease: bool = False,
        place: Place | None = None,
    ) -> None:
        self._node_id = me
        self._place = place
        self._uses_leases = lease
        self._owner = owner
        self._counters = counters
        self._started_at_ms = time.time_ns() // 1_000_000
        self._connection_count = 0
        self.wires: dict[NodeId, Wire] = {}
        """The open connections. The dict is updated in place, so callers may keep a reference to it."""
        self._connection_names: dict[NodeId, str] = {}
        self._welcomes: dict[NodeId, Welcome] = {}
        self._secret, self._queue_bytes_max = secret, queue_bytes_max
        self._is_started = False
        self._dialers: dict[NodeId, Reconnecting] = {}
        self._stopping: set[asyncio.Task[None]] = set()
        self.follow(others)

    def follow(self, others: Iterable[Node]) -> None:
        """Keep connections to the nodes ``others`` from now on.

        A node that is no longer listed keeps an open connection, but is not dialled again, because another
        process may get its address.
        """
        self._wanted = {node.id: node for node in others}
        min_s, max_s = BACK_OFF_S
        self._back_off_s = min_s, max(max_s, len(self._wanted) / DIALS_PER_S)
        for node in self._wanted.values():
            if node.id not in self._dialers:
                self._dialers[node.id] = self._make_dialer(node, self._secret, self._queue_bytes_max)
        if self._is_started:
            self.start()

    def start(self) -> None:
        self._is_started = True
        for dialer in self._dialers.values():
            dialer.start()

    async def stop(self) -> None:
        self._is_started = False
        for dialer in list(self._dialers.values()):
            await dialer.stop()

    @property
    def connections(self) -> dict[NodeId, tuple[str, Wire]]:
        return {node: (self._connection_names[node], wire) for node, wire in self.wires.items()}

    def send(self, to: NodeId, message: bytes) -> None:
        wire = self.wires.get(to)
        if wire is not None:
            wire.send(message)

    def set_incarnation(self, incarnation: int) -> None:
        """Drop the unsent messages of the old incarnation, and stamp future frames with the new one."""
        for wire in self.wires.values():
            wire.discard()
            wire.incarnation = incarnation

    def discard(self) -> None:
        for wire in self.wires.values():
            wire.discard()

    def move(self, place: Place) -> None:
        if dialer := self._dialers.get(place.node):
            dialer.move(place.host, place.port)

    def check_alive(self) -> None:
        for wire in list(self.wires.values()):
            wire.check_alive()
        for node in self._dialers.keys() - self._wanted.keys() - self.wires.keys():
            self._stopping.add(task := asyncio.create_task(self._dialers.pop(node).stop()))
            task.add_done_callback(self._stopping.discard)

    def close_strangers(self) -> None:
        """Disconnect the peers that are not of this node's bank. Called when the node's label has changed."""
        for node, welcome in list(self._welcomes.items()):
            if objection := self._owner.membership.objection(welcome):
                self.wires[node].turn_away(objection)

    def repeat_welcomes(self) -> None:
        """Pass each peer's latest Welcome to ``owner.follow`` again.

        The node may have ignored a Welcome when it arrived, for example while it simulated a failure.
        """
        for welcome in list(self._welcomes.values()):
            if not self._owner.membership.objection(welcome):
                self._owner.follow(welcome)

    def _on_welcome(self, node: NodeId, welcome: Welcome) -> None:
        wire, membership = self.wires.get(node), self._owner.membership
        if wire is None or node not in self._dialers:
            return
        if welcome.node != node:
            membership.on_silence(node)
            wire.turn_away(f"node {welcome.node} answers at the address of node {node}")
            return
        self._welcomes[node] = welcome
        membership.on_answer(welcome)
        if objection := membership.objection(welcome):
            wire.turn_away(objection)
            return
        self._dialers[node].mark_hello_accepted()
        wire.takes_pongs = True
        self._owner.learn_places(welcome.places)
        self._owner.follow(welcome)

    def _make_dialer(self, node: Node, secret: str, queue_bytes_max: int) -> Reconnecting:
        def on_up(wire: Wire) -> None:
            wire.allowed = frozenset((Welcome,))  # the only message type that the peer may send back
            wire.incarnation = self._owner.incarnation
            self._connection_count += 1
            # The start time keeps the names distinct across restarts of this node.
            name = f"{self._started_at_ms:x}.{self._connection_count}"
            hello = Hello(
                PROTOCOL_VERSION,
                Role.PEER,
                self._node_id,
                wire.incarnation,
                name=name,
                lease=self._uses_leases,
                place=self._place,
                affiliation=self._owner.membership.affiliation,
            )
            wire.send(codec.encode(hello))
            wire.flush()  # a hello must be alone in its frame
            wire.clock = self._owner.clock
            wire.on_dirty = self._owner.wire_dirty
            self.wires[node.id] = wire
            self._connection_names[node.id] = name
            self._owner.peer_connected(node.id, name, wire)

        def on_down(wire: Wire) -> None:
            self.wires.pop(node.id, None)
            has_answered = self._welcomes.pop(node.id, None) is not None
            if not (has_answered and wire.close_code == OTHER_BANK):  # a refusal holds until the next attempt
                self._owner.membership.on_silence(node.id)
            if wire.close_code == OVERLOADED:
                self._counters["connections_overloaded"] += 1
            elif wire.close_code == REPLACED:
                self._owner.was_replaced(wire.close_reason)

        def on_frame(incarnation: int, messages: list[Any]) -> None:
            for welcome in messages:
                self._on_welcome(node.id, welcome)

        tls = client_context(node.tls) if node.tls else None
        return Reconnecting(
            Target(f"node {node.id}", node.host, node.port, tls=tls),
            secret,
            on_up,
            on_frame,
            on_down,
            self._back_off_s,
            queue_bytes_max,
            on_failure=lambda: self._owner.membership.on_silence(node.id),
        )
