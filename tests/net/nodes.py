"""Helpers to test a node's network layer without the rest of the node."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Any

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed

from consensus.net.server import Server
from consensus.net.wire import LamportClock, Wire
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Affiliation, Hello, Place, Role
from consensus.protocol.topology import Cluster, Node, Topology
from tests.waiting import until

SECRET = "open sesame"


class OpenDoor:
    """A doorkeeper that admits every peer."""

    affiliation = Affiliation()

    def objection(self, greeting):
        return ""

    on_hello = on_answer = on_silence = objection


class Owner:
    """Stands in for the node that owns the network layer, and records the callbacks that it receives.

    Each callback is recorded as an event: a tuple of the kind, such as ``"peer frame"``, and some of the
    arguments. The incarnation is a number that increases with each reset of the bank.
    """

    def __init__(self, incarnation: int = 3) -> None:
        self.incarnation = incarnation
        self.begun_by = ""
        self.withdrawn = {}
        self.lives = None
        self.membership = OpenDoor()
        self.clock = LamportClock()
        self.events: list[tuple[Any, ...]] = []
        self.wires: dict[str, Wire] = {}
        self.places: tuple[Place, ...] = ()

    def learn_places(self, places: Iterable[Place]) -> None:
        self.places += tuple(places)

    def life_of(self, node: int) -> int:
        """The node's generation number, which increases each time its machine is replaced."""
        return max((place.life for place in self.places if place.node == node), default=0)

    def _record(self, *event: Any) -> None:
        self.events.append(event)

    async def wait_for_events(self, kind: str, count: int = 1) -> list[tuple[Any, ...]]:
        """Wait until there are at least ``count`` events of this kind, and return all of them."""
        await until(lambda: len(self.events_of(kind)) >= count)
        return self.events_of(kind)

    def events_of(self, kind: str) -> list[tuple[Any, ...]]:
        return [event for event in self.events if event[0] == kind]

    def follow(self, welcome: Any) -> None:
        self._record("incarnation", welcome.incarnation)

    def peer_connected(self, node: int, name: str, wire: Wire) -> None:
        self.wires[f"to {node}"] = wire
        self._record("connected", node)

    def wire_dirty(self, wire: Wire) -> None:
        asyncio.get_running_loop().call_soon(wire.flush)

    def peer_frame(self, node: int, incarnation: int, messages: list[Any]) -> None:
        self._record("peer frame", node, incarnation, messages)

    def client_frame(self, connection: int, incarnation: int, messages: list[Any]) -> None:
        self._record("client frame", connection, incarnation, messages)

    def client_lost(self, connection: int) -> None:
        self._record("client lost", connection)

    def operator_frame(self, wire: Wire, messages: list[Any]) -> None:
        self.wires["operator"] = wire
        self._record("operator frame", messages)

    def operator_lost(self, wire: Wire) -> None:
        self._record("operator lost")


class StubNode:
    """A real :class:`Server` with a recording :class:`Owner`.

    In its topology, cluster 9 has nodes 1 to 3, and cluster 10 has node 4.
    """

    def __init__(self, node: int = 1, queue_bytes_max: int = 8 << 20) -> None:
        nodes = tuple(Node(id, "127.0.0.1", 0) for id in (1, 2, 3, 4))
        self.owner = Owner()
        self.counters: Counter[str] = Counter()
        self.topology = Topology((Cluster(9, nodes[:3], 1, 10), Cluster(10, nodes[3:], 11, 20)), 10)
        self.server = Server(
            nodes[node - 1], self.topology, SECRET, self.owner, self.counters, queue_bytes_max
        )
        self.port = 0


@asynccontextmanager
async def listening_node(node: int = 1, queue_bytes_max: int = 8 << 20) -> AsyncIterator[StubNode]:
    """Run a :class:`StubNode` on a free port."""
    stub = StubNode(node, queue_bytes_max)
    stub.port = await stub.server.start()
    try:
        yield stub
    finally:
        await stub.server.stop()


def raw_connection(port: int, **options: Any) -> connect:
    """A plain websocket connection that presents the secret. Tests can send invalid data on it."""
    headers = {"Authorization": f"Bearer {SECRET}", **options.pop("headers", {})}
    return connect(
        f"ws://127.0.0.1:{port}/", additional_headers=headers, compression=None, proxy=None, **options
    )


def hello_frame(
    role: str = Role.CLIENT,
    node: int = 0,
    version: int = PROTOCOL_VERSION,
    incarnation: int = 0,
    lease: bool | None = None,
) -> bytes:
    message = codec.encode(Hello(version, Role(role), node, incarnation, "test", lease))
    return codec.frame(incarnation, [message], 1)


async def wait_for_close(socket: ClientConnection) -> tuple[int, str]:
    """Read until the other end closes the connection. Returns the close code and the reason."""
    async with asyncio.timeout(10):
        with suppress(ConnectionClosed):
            while True:
                await socket.recv()
    return socket.close_code or 0, socket.close_reason or ""
