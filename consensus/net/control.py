"""The connection that a node opens to the site, for commands and telemetry.

The site acts as an operator. Other operators connect to the node, but here the node connects to the site. The
node sends a ``Hello`` message, and then executes the site's commands. Nodes do not depend on the site; they
work while it is down.
"""

from typing import Any, Final, Protocol
from urllib.parse import urlsplit

from consensus.net.doorkeeper import Doorkeeper
from consensus.net.reconnect import Reconnecting, Target
from consensus.net.tls import site_context
from consensus.net.wire import Wire
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Command, Hello, Place, Role, Welcome
from consensus.protocol.types import NodeId

BACK_OFF_S: Final = (0.1, 0.5)
WORKER_PATH: Final = "/ws/worker/"
"""The URL path of the site's websocket for these connections, the *control socket*."""
FURTHER_SITE: Final = "further"
"""A node adds this query string to the URL of every site except the first in its topology.

A site cannot tell from its own address whether it is the first.
"""


class ControlOwner(Protocol):
    incarnation: int

    @property
    def membership(self) -> Doorkeeper: ...

    def operator_frame(self, wire: Wire, messages: list[Any]) -> None: ...

    def operator_lost(self, wire: Wire) -> None: ...


def parse_url(url: str, certificates: str = "") -> Target:
    """Parse ``ws://host:port/path`` (or ``wss``). ``certificates`` is the folder of TLS files, if any.

    Raises:
        ValueError: the URL is invalid; the message says why.
        CertificateError: the CA certificate cannot be used.
    """
    try:
        parts = urlsplit(url)
        default_port = {"ws": 80, "wss": 443}[parts.scheme]
        port = parts.port or default_port
    except (KeyError, ValueError) as error:
        raise ValueError(f"--control {url!r}: must look like ws://host:port/ws/worker/") from error
    if not parts.hostname:
        raise ValueError(f"--control {url!r}: the host is missing")
    tls = site_context(certificates) if parts.scheme == "wss" else None
    return Target("the site", parts.hostname, port, parts.path or "/", tls)


def site_target(url: str, certificates: str = "") -> Target:
    """The address of the control socket of the site at ``url`` (``https://host:port``)."""
    base_url = "ws" + url.removeprefix("http").rstrip("/")  # http becomes ws, and https becomes wss
    socket_url = base_url + WORKER_PATH
    return parse_url(socket_url, certificates)._replace(name=f"the site {url}")


class Control:
    """Keeps the connection to the site open.

    Args:
        place: this node's life and address, if it replaces an earlier node with the same id.
    """

    def __init__(
        self, target: Target, secret: str, me: NodeId, owner: ControlOwner, place: Place | None = None
    ) -> None:
        self._node_id = me
        self._place = place
        self._owner = owner
        self._connection = Reconnecting(
            target, secret, self._on_up, self._on_frame, owner.operator_lost, BACK_OFF_S, role=Role.OPERATOR
        )

    def start(self) -> None:
        self._connection.start()

    async def stop(self) -> None:
        await self._connection.stop()

    def set_incarnation(self, incarnation: int) -> None:
        if self._connection.wire is not None:
            self._connection.wire.begin_incarnation(incarnation)

    def check_alive(self) -> None:
        if self._connection.wire is not None:
            self._connection.wire.check_alive()

    def _on_up(self, wire: Wire) -> None:
        wire.allowed = frozenset((Command, Welcome))  # the message types that the site may send
        wire.incarnation = self._owner.incarnation
        hello = Hello(
            PROTOCOL_VERSION,
            Role.OPERATOR,
            self._node_id,
            wire.incarnation,
            name=f"node-{self._node_id}",
            place=self._place,
            affiliation=self._owner.membership.affiliation,
        )
        wire.send(codec.encode(hello))
        wire.flush()  # a hello must be alone in its frame

    def _on_frame(self, incarnation: int, messages: list[Any]) -> None:
        self._connection.mark_hello_accepted()  # any frame shows that the site has accepted the hello
        wire = self._connection.wire
        if wire is not None:
            commands = [message for message in messages if isinstance(message, Command)]
            self._owner.operator_frame(wire, commands)
