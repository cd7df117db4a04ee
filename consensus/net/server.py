"""The node's websocket server, for peers, clients and operators.

The HTTP handshake must carry the cluster secret and no ``Origin`` header. Browsers always send that header,
so web pages cannot reach a node. The first frame is a ``Hello`` message, which states the sender's
role. The node answers with a ``Welcome``, and from then on accepts only the message types of that role.
"""

import asyncio
import hmac
import http
import logging
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Any, Final, Protocol, cast, get_args

from websockets.http11 import Request, Response
from websockets.server import ServerProtocol

from consensus.net import descriptors, releases
from consensus.net.dial import ROLE_HEADER
from consensus.net.doorkeeper import Doorkeeper
from consensus.net.reconnect import HANDSHAKE_TIMEOUT_S
from consensus.net.tls import CertificateError, ServerCertificate
from consensus.net.wire import (
    GOING_AWAY,
    MALFORMED,
    NORMAL,
    OVERLOADED,
    REPLACED,
    SETTINGS_DIFFER,
    TOO_LARGE,
    UNKNOWN_VERSION,
    LamportClock,
    Wire,
)
from consensus.protocol import codec
from consensus.protocol.cluster_list import merged
from consensus.protocol.messages.births import BirthsMessage
from consensus.protocol.messages.client import ClientRequest
from consensus.protocol.messages.control import PROTOCOL_VERSION, Command, Hello, Place, Role, Welcome
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.paxos import PaxosMessage
from consensus.protocol.messages.txn import TxnMessage
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import NodeId

CONNECTIONS_MAX: Final = 10_000
"""Maximum number of client connections, if there are enough file descriptors. Each connection uses about
10 KB of memory."""
RESERVED_DESCRIPTORS: Final = 192
"""Descriptors reserved for the journal, checkpoints, logs, and connections that are being accepted."""
PEER_DESCRIPTORS: Final = 8
"""Descriptors reserved per peer: a connection in each direction, and parallel attempts to connect."""
OPERATORS_MAX: Final = 16
"""Connections reserved for operators, in addition to those of clients."""
HELLO_TIMEOUT_S: Final = HANDSHAKE_TIMEOUT_S + 1
TLS_TIMEOUT_S: Final = HANDSHAKE_TIMEOUT_S
"""Timeout of a TLS handshake. It is shorter than ``HELLO_TIMEOUT_S``, so that it expires first."""
_MALFORMED_CODES: Final = frozenset((MALFORMED, UNKNOWN_VERSION, TOO_LARGE, 1002, 1007))
"""Close codes that count as malformed frames. In RFC 6455, 1002 is a protocol error, 1007 invalid data."""
# The message types that each kind of sender may send. A member is a node of this node's cluster.
_ALLOWED_FROM_OTHER_CLUSTER: Final = frozenset(get_args(TxnMessage | MigrationMessage | BirthsMessage))
_ALLOWED_FROM_MEMBER: Final = frozenset(get_args(PaxosMessage)) | _ALLOWED_FROM_OTHER_CLUSTER
_ALLOWED_BY_ROLE: Final = {
    Role.CLIENT: frozenset(get_args(ClientRequest)),
    Role.OPERATOR: frozenset((Command,)),
}
_ALLOWED_IN_FIRST_FRAME: Final = frozenset((Hello,))
_PRIORITY_ROLES: Final = frozenset((Role.PEER, Role.OPERATOR))
"""Roles that the node accepts even when it has too many clients."""

_log = logging.getLogger(__name__)


class ServerOwner(Protocol):
    incarnation: int
    clock: LamportClock

    @property
    def membership(self) -> Doorkeeper: ...

    def wire_dirty(self, wire: Wire) -> None: ...

    @property
    def begun_by(self) -> str: ...

    @property
    def withdrawn(self) -> dict[str, int]: ...

    @property
    def lives(self) -> dict[NodeId, int] | None: ...

    def learn_places(self, places: Iterable[Place]) -> None: ...

    def life_of(self, node: NodeId) -> int:
        """The highest known life of ``node``."""

    @property
    def places(self) -> tuple[Place, ...]:
        """The lives and addresses of all members that were replaced."""

    def peer_frame(self, node: NodeId, incarnation: int, messages: list[Any]) -> None: ...

    def client_frame(self, connection: int, incarnation: int, messages: list[Any]) -> None: ...

    def client_lost(self, connection: int) -> None: ...

    def operator_frame(self, wire: Wire, messages: list[Any]) -> None: ...

    def operator_lost(self, wire: Wire) -> None: ...


class Server:
    """Listens, authenticates connections, and dispatches their frames by role.

    Args:
        topology: the bank's nodes and clusters. Only members of this node's cluster may send Paxos messages.
        counters: used to count ``connections_refused``, ``connections_overloaded`` and ``frames_malformed``.

    Attributes:
        clients: client connections by number. The dict is updated in place, so callers may keep a reference.
        peers: connections that other nodes dialled, each as (connection name from its hello, wire).
        silent: whether the node simulates a disconnection. If so, the hellos of peers and clients stay
            unanswered until :meth:`resume` is called.
    """

    def __init__(
        self,
        me: Node,
        topology: Topology,
        secret: str,
        owner: ServerOwner,
        counters: Counter[str],
        queue_bytes_max: int,
    ) -> None:
        assert secret, "a node does not listen without a secret"
        self.clients: dict[int, Wire] = {}
        self.peers: dict[NodeId, tuple[str, Wire]] = {}
        self.silent = False
        self._me = me
        self._cluster = topology.cluster_by_node[me.id]
        self._uses_leases = topology.lease
        self._authorization = f"Bearer {secret}".encode()
        self._owner = owner
        self._counters = counters
        self._queue_bytes_max = queue_bytes_max
        self.follow(topology)
        self._wires: set[Wire] = set()
        self._hello_timers: dict[Wire, asyncio.TimerHandle] = {}
        """The timeout of each connection whose hello has not arrived yet."""
        self._unanswered_hellos: dict[Wire, Hello] = {}
        self._peer_hellos: dict[Wire, Hello] = {}
        self._logged_objections: dict[NodeId, str] = {}
        self._last_client_number = 0
        self._server: asyncio.Server | None = None
        self._certificate = ServerCertificate(me.tls) if me.tls else None

    def follow(self, topology: Topology) -> None:
        self._nodes, self._listed = topology.listed_nodes, merged(topology.listed)
        peer_count = len(topology.nodes) - 1
        spare_descriptors = descriptors.limit() - RESERVED_DESCRIPTORS - PEER_DESCRIPTORS * peer_count
        self._clients_max = max(min(spare_descriptors, CONNECTIONS_MAX), 1)
        self._wires_max = self._clients_max + 2 * peer_count + OPERATORS_MAX

    async def start(self) -> int:
        """Start listening, and return the port.

        Raises:
            OSError: the address does not belong to this machine, or the port is in use.
        """
        loop = asyncio.get_running_loop()
        host = None if self._me.bind == "*" else self._me.bind  # None: a socket for each family
        if self._certificate is None:
            self._server = await loop.create_server(self._new_connection, host, self._me.port)
        else:
            self._server = await loop.create_server(
                self._new_connection,
                host,
                self._me.port,
                ssl=self._certificate.context,
                ssl_handshake_timeout=TLS_TIMEOUT_S,
            )
        return int(self._server.sockets[0].getsockname()[1])

    @property
    def addresses(self) -> list[str]:
        """The numeric addresses that the server listens on."""
        return [] if self._server is None else [sock.getsockname()[0] for sock in self._server.sockets]

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for wire in list(self._wires):
            wire.close(GOING_AWAY, "the node stops")

    def resume(self) -> None:
        self.silent = False
        hellos, self._unanswered_hellos = self._unanswered_hellos, {}
        for wire, hello in hellos.items():
            self._accept_hello(wire, hello)

    def discard(self) -> None:
        for wire in self.clients.values():
            wire.discard()

    def set_incarnation(self, incarnation: int) -> None:
        """Announce the node's new incarnation on every connection, and drop the unsent replies to clients.

        Operators still get their replies, because they do not send a command again.
        """
        self.discard()
        welcome = self._encode_welcome()
        for wire in self._wires:
            if self._hello_was_answered(wire):
                wire.begin_incarnation(incarnation)
                wire.send(welcome)

    def close_strangers(self) -> None:
        """Disconnect the peers that are not of this node's bank. Called when the node's label has changed."""
        for wire, hello in list(self._peer_hellos.items()):
            if objection := self._owner.membership.objection(hello):
                wire.turn_away(objection)

    def announce(self) -> None:
        """Send a new Welcome on every connection, because something that it says has changed."""
        welcome = self._encode_welcome()
        for wire in self._wires:
            if self._hello_was_answered(wire):
                wire.send(welcome)

    def _hello_was_answered(self, wire: Wire) -> bool:
        return wire not in self._hello_timers and wire not in self._unanswered_hellos

    def send_incarnation(self, connection: int) -> None:
        """Send the node's incarnation to a client whose frame is stamped with a different incarnation."""
        wire = self.clients.get(connection)
        if wire is not None:
            wire.send(self._encode_welcome())

    def check_alive(self) -> None:
        """Close connections that have stopped responding, and load the certificate if it was renewed."""
        if self._certificate is not None:
            try:
                if self._certificate.refresh():
                    _log.info("new connections use the renewed certificate")
            except CertificateError as error:
                _log.error("the last certificate stays in use: %s", error.strerror)
        for wire in list(self._wires):
            wire.check_alive()

    # --- handshake ---------------------------------------------------------------

    def _new_connection(self) -> asyncio.Protocol:
        if len(self._wires) >= self._wires_max:
            self._counters["connections_refused"] += 1
            return _RejectedConnection()
        protocol = ServerProtocol(
            max_size=codec.FRAME_BYTES_MAX, logger=logging.getLogger("consensus.net.wire.protocol")
        )
        wire = Wire(
            protocol,
            _ignore,  # on_frame and on_lost are set below, because they need the wire
            _ignore,
            queue_bytes_max=self._queue_bytes_max,
            on_request=lambda wire, request: self._answer_handshake(protocol, wire, request),
        )
        self._wires.add(wire)
        wire.on_frame = partial(self._on_hello, wire)
        wire.on_lost = partial(self._on_lost, wire)
        wire.on_undecodable = partial(self._on_undecodable_hello, wire)
        wire.allowed = _ALLOWED_IN_FIRST_FRAME
        loop = asyncio.get_running_loop()
        self._hello_timers[wire] = loop.call_later(HELLO_TIMEOUT_S, self._on_hello_timeout, wire)
        return wire

    def _answer_handshake(self, protocol: ServerProtocol, wire: Wire, request: Request) -> Response:
        """Refuse the HTTP request, or pass it to the ``websockets`` library for the standard checks."""
        headers = request.headers
        if headers.get_all("Origin"):
            return self._refuse(
                protocol, wire, http.HTTPStatus.FORBIDDEN, "a node accepts no browsers; use the site"
            )
        credentials = headers.get_all("Authorization")
        if len(credentials) != 1 or not hmac.compare_digest(credentials[0].encode(), self._authorization):
            response = self._refuse(protocol, wire, http.HTTPStatus.UNAUTHORIZED, "the secret is wrong")
            response.headers["WWW-Authenticate"] = "Bearer"
            return response
        if request.path != "/":
            return self._refuse(protocol, wire, http.HTTPStatus.NOT_FOUND, "the path of a node is /")
        if len(self._wires) > self._clients_max and headers.get(ROLE_HEADER) not in _PRIORITY_ROLES:
            reason = f"{self._clients_max} connections are open; close some, or raise the limit (ulimit -n)"
            return self._refuse(protocol, wire, http.HTTPStatus.SERVICE_UNAVAILABLE, reason)
        return protocol.accept(request)

    def _refuse(self, protocol: ServerProtocol, wire: Wire, status: http.HTTPStatus, reason: str) -> Response:
        self._counters["connections_refused"] += 1
        _log.warning("refused a connection from %s: %s", wire.peer, reason)
        return protocol.reject(status, reason + "\n")

    def _on_hello_timeout(self, wire: Wire) -> None:
        self._counters["connections_refused"] += 1
        del self._hello_timers[wire]
        if not wire.connected:  # the TLS handshake has failed
            self._wires.discard(wire)
        elif wire.open:  # the websocket handshake is done
            wire.refuse(f"no hello within {HELLO_TIMEOUT_S:g} s")
        else:
            wire.abort("no handshake in time")

    # --- hello -------------------------------------------------------------------

    def _on_undecodable_hello(self, wire: Wire, data: bytes, error: codec.CodecError) -> None:
        """Refuse a first frame that cannot be decoded. It may be a hello of another protocol version."""
        if refusal := releases.refusal_of(data, f"node {self._me.id}"):
            wire.refuse(refusal, UNKNOWN_VERSION)
        else:
            wire.refuse(str(error))

    def _on_hello(self, wire: Wire, incarnation: int, messages: list[Any]) -> None:
        if len(messages) != 1:
            wire.refuse("the first frame has to be one hello")
            return
        hello: Hello = messages[0]
        if hello.version != PROTOCOL_VERSION:
            sender = f"node {hello.node}" if hello.node else "a client"
            wire.refuse(releases.mismatch(sender, hello.version, f"node {self._me.id}"), UNKNOWN_VERSION)
        elif hello.role is Role.PEER and hello.node == self._me.id:
            wire.refuse(f"node {hello.node} is not a peer of node {self._me.id}", UNKNOWN_VERSION)
        elif hello.role is Role.PEER and hello.node not in self._nodes:  # it may be about to be added
            wire.close(NORMAL, f"node {self._me.id} knows of no node {hello.node} in its bank")
        elif hello.role is Role.PEER and (objection := self._objection_to(hello)):
            self._turn_away(wire, hello, objection)
        elif self._lease_differs(hello):
            self._counters["connections_refused"] += 1
            our_state, peer_state = ("on", "off") if self._uses_leases else ("off", "on")
            reason = f"leases are {peer_state} at node {hello.node} and {our_state} at node {self._me.id}"
            wire.refuse(reason, SETTINGS_DIFFER)
        elif hello.role is Role.PEER and self._sender_life(hello) < self._owner.life_of(hello.node):
            self._counters["connections_refused"] += 1
            wire.refuse(f"node {hello.node} was replaced: another process has its id now", REPLACED)
        else:
            self._hello_timers.pop(wire).cancel()
            wire.on_undecodable = None
            if hello.role is Role.PEER:
                self._peer_hellos[wire] = hello
            if self.silent and hello.role is not Role.OPERATOR:
                self._unanswered_hellos[wire] = hello
                wire.on_frame = _ignore
                wire.allowed = None  # permits every message type; the frames are ignored anyway
            else:
                self._accept_hello(wire, hello)

    def _objection_to(self, hello: Hello) -> str:
        self._owner.membership.on_hello(hello)
        return self._owner.membership.objection(hello)

    def _turn_away(self, wire: Wire, hello: Hello, objection: str) -> None:
        self._counters["connections_refused"] += 1
        if self._logged_objections.get(hello.node) != objection:
            self._logged_objections[hello.node] = objection
            _log.warning("refused a connection from %s: %s", wire.peer, objection)
        if not self.silent:  # a node without data learns its bank from this
            wire.send(self._encode_welcome())
        wire.allowed = None
        wire.turn_away(objection)

    def _lease_differs(self, hello: Hello) -> bool:
        is_member = hello.role is Role.PEER and hello.node in self._cluster.members
        return is_member and hello.lease is not None and hello.lease is not self._uses_leases

    @staticmethod
    def _sender_life(hello: Hello) -> int:
        return hello.place.life if hello.place is not None else 0

    def _accept_hello(self, wire: Wire, hello: Hello) -> None:
        if not wire.open:
            return
        role = hello.role
        wire.on_dirty = self._owner.wire_dirty
        if role is Role.PEER:
            is_member = hello.node in self._cluster.members
            wire.allowed = _ALLOWED_FROM_MEMBER if is_member else _ALLOWED_FROM_OTHER_CLUSTER
            if hello.place is not None:
                self._owner.learn_places([hello.place])
            wire.life = self._sender_life(hello)
            previous_connection = self.peers.get(hello.node)
            if previous_connection is not None:
                _, old_wire = previous_connection
                if old_wire.life != wire.life:
                    old_wire.on_frame = _ignore  # ignore further frames from the replaced process
                old_wire.close(NORMAL, "there is a newer connection")
            self.peers[hello.node] = (hello.name, wire)
            wire.clock = self._owner.clock
            wire.on_frame = partial(self._owner.peer_frame, hello.node)
        elif role is Role.CLIENT:
            wire.allowed = _ALLOWED_BY_ROLE[role]
            self._last_client_number += 1
            client_number = self._last_client_number
            self.clients[client_number] = wire
            wire.on_frame = partial(self._owner.client_frame, client_number)
            wire.on_lost = partial(self._on_client_lost, wire, client_number)
        else:
            wire.allowed = _ALLOWED_BY_ROLE[role]
            wire.on_frame = partial(self._on_operator_frame, wire)
            wire.on_lost = partial(self._on_operator_lost, wire)
        wire.incarnation = self._owner.incarnation
        wire.send(self._encode_welcome())

    def _encode_welcome(self) -> bytes:
        return codec.encode(
            Welcome(
                PROTOCOL_VERSION,
                self._me.id,
                self._cluster.id,
                self._owner.incarnation,
                places=self._owner.places,
                clusters=self._listed if self._owner.incarnation else (),
                affiliation=self._owner.membership.affiliation,
                begun_by=self._owner.begun_by,
                lives=self._owner.lives,
                withdrawn=self._owner.withdrawn,
            )
        )

    # --- after the hello ---------------------------------------------------------

    def _on_operator_frame(self, wire: Wire, incarnation: int, messages: list[Any]) -> None:
        self._owner.operator_frame(wire, messages)

    def _on_client_lost(self, wire: Wire, client_number: int, reason: str) -> None:
        del self.clients[client_number]
        self._on_lost(wire, reason)
        self._owner.client_lost(client_number)

    def _on_operator_lost(self, wire: Wire, reason: str) -> None:
        self._on_lost(wire, reason)
        self._owner.operator_lost(wire)

    def _on_lost(self, wire: Wire, reason: str) -> None:
        self._wires.discard(wire)
        self._unanswered_hellos.pop(wire, None)
        self._peer_hellos.pop(wire, None)
        hello_timer = self._hello_timers.pop(wire, None)
        if hello_timer is not None:
            hello_timer.cancel()
        for node, (_, peer_wire) in list(self.peers.items()):
            if peer_wire is wire:
                del self.peers[node]
        if wire.close_code in _MALFORMED_CODES:
            self._counters["frames_malformed"] += 1
        elif wire.close_code == OVERLOADED:
            self._counters["connections_overloaded"] += 1


class _RejectedConnection(asyncio.Protocol):
    """A connection that exceeds the total limit on connections. It is closed before anything is read."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast("asyncio.Transport", transport).abort()


def _ignore(*_: object) -> None: ...
