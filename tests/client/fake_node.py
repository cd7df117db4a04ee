"""Fake nodes: real WebSocket servers with the real codec, whose replies a test can script."""

from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from msgspec.structs import replace
from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.http11 import Request, Response

from consensus.protocol import codec
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import (
    Leads,
    Open,
    Opened,
    Outcome,
    Read,
    ReadRefused,
    ReadReplies,
    ReadResult,
    Refusal,
    Refused,
    Replies,
    Settled,
    Status,
    Submit,
    WhoLeads,
)
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Welcome
from consensus.protocol.topology import Cluster, Node, Timings, Topology
from consensus.protocol.types import ACCOUNTS_MAX, Ballot

FIRST_BALLOT = Ballot(1, 1)
SECRET = "test-secret"
ACCOUNTS_PER_CLUSTER = 100
type Script = Callable[["FakeNode", Any], list[Any] | None]
"""Maps a node and a received message to the replies. If it returns None, the node answers normally."""


def with_serial_of(request: Any, reply: Any) -> Any:
    """A node's refusal names the request that it answers."""
    is_unnumbered = isinstance(reply, Refused) and not reply.serial
    return replace(reply, serial=getattr(request, "serial", 0)) if is_unnumbered else reply


@dataclass
class FakeNode:
    """A node that answers as :meth:`answer` describes, unless ``script`` overrides the replies."""

    id: int
    cluster: int
    leader: int
    clusters: int = 1
    """The number of clusters in the bank."""
    incarnation: int = 1
    """Increases with each reset of the bank."""
    ballot: Ballot = FIRST_BALLOT
    silent: bool = False
    """If true, the node completes handshakes but answers nothing else."""
    script: Script | None = None
    heard: list[Any] = field(default_factory=list)
    """The messages that the node has received, except for Hello."""
    hellos: list[Hello] = field(default_factory=list)
    sockets: list[ServerConnection] = field(default_factory=list)
    port: int = 0
    slot: int = 0
    server: Server | None = None

    async def start(self) -> None:
        self.server = await serve(
            self._serve, "127.0.0.1", self.port, compression=None, process_request=_authorize
        )
        self.port = next(iter(self.server.sockets)).getsockname()[1]

    async def stop(self) -> None:
        if self.server is not None:
            self.server.close(close_connections=True)
            await self.server.wait_closed()
            self.server = None

    async def send_to_clients(self, *messages: Any) -> None:
        """Send unsolicited messages to every connected client."""
        for socket in list(self.sockets):
            await self._send(socket, list(messages))

    def submits(self) -> list[Submit]:
        return [message for message in self.heard if isinstance(message, Submit)]

    def submitted_numbers(self) -> list[int]:
        return [item.number for submit in self.submits() for item in submit.items]

    async def _serve(self, socket: ServerConnection) -> None:
        self.sockets.append(socket)
        try:
            async for data in socket:
                assert isinstance(data, bytes)
                messages = codec.decode_frame(data)[1]
                for message in messages:
                    await self._handle_message(socket, message)
        finally:
            self.sockets.remove(socket)

    async def _handle_message(self, socket: ServerConnection, message: Any) -> None:
        if isinstance(message, Hello):
            self.hellos.append(message)
            await self._send(socket, [Welcome(PROTOCOL_VERSION, self.id, self.cluster, self.incarnation)])
            return
        self.heard.append(message)
        if self.silent:
            return
        scripted_replies = self.script(self, message) if self.script is not None else None
        replies = self.answer(message) if scripted_replies is None else scripted_replies
        await self._send(socket, [with_serial_of(message, reply) for reply in replies])

    def answer(self, message: Any) -> list[Any]:
        """Return a healthy node's replies: a follower redirects, and a leader serves every request."""
        if isinstance(message, WhoLeads):
            return [Leads(self.cluster, self.ballot, self.leader)]
        if self.leader != self.id and isinstance(message, Read):
            return [ReadRefused([item.request for item in message.items], Refusal.NOT_LEADER, self.leader)]
        if self.leader != self.id:
            numbers = [item.number for item in message.items] if isinstance(message, Submit) else []
            return [Refused(message.session, numbers, Refusal.NOT_LEADER, self.leader)]
        if isinstance(message, Open):
            return [Opened(message.session, self.cluster, 1)]
        if isinstance(message, Submit):
            return [self.commit(message, [item.number for item in message.items])]
        if isinstance(message, SubmitBulk) and not message.size:
            return [Settled(message.session, self.cluster, message.settled_below)]
        if isinstance(message, Read) and message.items[0].accounts == (ACCOUNTS_MAX + 1,):
            return [ReadRefused([item.request for item in message.items], -Status.UNKNOWN_ACCOUNT)]
        if isinstance(message, Read):
            return [self.values(message)]
        raise AssertionError(f"no answer scripted for {message}")

    def commit(self, message: Any, numbers: list[int], status: int = 0) -> Replies:
        """Build a reply that decides these transaction numbers in the next slot.

        A ``status`` other than 0 makes them aborts with that reason.
        """
        self.slot += 1
        positions_by_number = dict.fromkeys(numbers, ())
        if isinstance(message, Submit) and not status:
            positions_by_number |= {
                item.number: self._participant_positions(item.legs) for item in message.items
            }
        versions_and_balances = (1, 9, 1, 11)  # of the sender, then of the receiver
        outcomes = [
            Outcome(status, self.slot, index, self.ballot, versions_and_balances, positions_by_number[number])
            for index, number in enumerate(numbers)
        ]
        return Replies(message.session, numbers, outcomes)

    def _participant_positions(self, legs: tuple[int, ...]) -> tuple[int, ...]:
        """Make up ``Outcome.parts``: a log position in each other cluster that the transaction touches.

        ``legs`` alternates accounts and amounts. A position is cluster, slot, index, ballot round and ballot
        node.
        """
        owners = dict.fromkeys(1 + (account - 1) // ACCOUNTS_PER_CLUSTER for account in legs[::2])
        participants = (c for c in owners if c != self.cluster and 1 <= c <= self.clusters)
        return tuple(number for c in participants for number in (c, 5, 0, 1, _first_node_id(c)))

    def values(self, message: Read, balance: int = 10) -> ReadReplies:
        """Build a reply in which every requested account has version 0 and this balance."""
        results = [
            ReadResult(item.request, self.slot, (0, balance) * len(item.accounts)) for item in message.items
        ]
        return ReadReplies(results)

    async def _send(self, socket: ServerConnection, messages: list[Any]) -> None:
        if messages:
            encoded = [codec.encode(message) for message in messages]
            await socket.send(codec.frame(self.incarnation, encoded, len(encoded)))


def _first_node_id(cluster: int) -> int:
    return 3 * cluster - 2


def _authorize(connection: ServerConnection, request: Request) -> Response | None:
    """Refuse a wrong secret as ``consensus.net.server`` does."""
    if request.headers.get("Authorization") == f"Bearer {SECRET}":
        return None
    return connection.respond(HTTPStatus.UNAUTHORIZED, "the secret is wrong\n")


@dataclass
class FakeBank:
    """Clusters of three fake nodes each. Every cluster owns a range of consecutive accounts."""

    nodes: dict[int, FakeNode]
    topology: Topology

    async def stop(self) -> None:
        for node in self.nodes.values():
            await node.stop()

    def elect(self, leader: int, in_round: int = 2, *, among: tuple[int, ...] = ()) -> None:
        """Make the nodes of ``leader``'s cluster follow it. If ``among`` is given, only those nodes do."""
        cluster = self.nodes[leader].cluster
        for node in self.nodes.values():
            if node.cluster == cluster and (not among or node.id in among):
                node.leader, node.ballot = leader, Ballot(in_round, leader)

    def reset(self) -> None:
        """Imitate a reset of the bank: every node starts a new incarnation and forgets its messages."""
        for node in self.nodes.values():
            node.incarnation += 1
            node.heard.clear()


async def start_fake_bank(clusters: int = 1, *, client_deadline_ms: float = 3000) -> FakeBank:
    nodes: dict[int, FakeNode] = {}
    cluster_configs = []
    for cluster_id in range(1, clusters + 1):
        first_id = _first_node_id(cluster_id)
        members = []
        for node_id in range(first_id, first_id + 3):
            node = FakeNode(
                node_id, cluster_id, leader=first_id, clusters=clusters, ballot=Ballot(1, first_id)
            )
            await node.start()
            nodes[node_id] = node
            members.append(Node(node_id, "127.0.0.1", node.port))
        first_account = ACCOUNTS_PER_CLUSTER * (cluster_id - 1) + 1
        last_account = ACCOUNTS_PER_CLUSTER * cluster_id
        cluster_configs.append(Cluster(cluster_id, tuple(members), first_account, last_account))
    timings = Timings(client_deadline_ms=client_deadline_ms)
    initial_balance = 10
    return FakeBank(nodes, Topology(tuple(cluster_configs), initial_balance, timings))
