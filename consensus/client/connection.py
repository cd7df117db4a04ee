"""A client's or operator's connection to one node, reconnected in the background when it breaks."""

import logging
import time
from collections.abc import Callable
from typing import Any, Final, Protocol

from consensus.net.reconnect import Reconnecting, Target
from consensus.net.tls import client_context
from consensus.net.wire import NORMAL, Wire
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role, Welcome
from consensus.protocol.topology import Node

DIAL_TIMEOUT_S: Final = 3.0
"""Timeout of one attempt to connect. It is long enough even when hundreds of clients connect together."""
REDIAL_MIN_S: Final = 0.06
REDIAL_MAX_S: Final = 0.3
"""Maximum interval between attempts to connect, and so the longest delay in noticing that a node is back."""
UNAUTHORIZED: Final = "status 401"
"""Text that appears in the handshake error when the node refuses the secret."""
CLOSE_TIMEOUT_S: Final = 1.0


class LinkOwner(Protocol):
    """Receives the events of a :class:`NodeLink`."""

    incarnation: int
    """The link stamps this value on outgoing frames. Nodes always accept the value 0."""

    def link_up(self, link: NodeLink, incarnation: int) -> None:
        """Called when the node has accepted the ``Hello`` message."""

    def link_lost(self, link: NodeLink) -> None:
        """Called when the connection has closed. The link reconnects by itself."""

    def link_refused(self, link: NodeLink) -> None:
        """Called when the node refuses the secret. The link keeps trying, as the node's secret may change."""

    def link_frame(self, link: NodeLink, incarnation: int, messages: list[Any]) -> None: ...


class BankIdentity:
    """Tracks which bank a client is talking to. At first, that is the first identity that a node reports.

    The identity changes only when most of the nodes that have answered report another. So a client carries on
    with a bank that was set up again from scratch, but does not follow a single address that now belongs to a
    node of another bank.

    A bank that starts over loses its added clusters and gets a higher incarnation. So once a node of an
    initial cluster reports a higher incarnation, the nodes of added clusters count only while they are
    connected.
    """

    def __init__(self) -> None:
        self.name = ""
        self.first_name = ""
        self._names: dict[NodeLink, str] = {}
        self._incarnation = 0

    def excludes(self, name: str) -> bool:
        """Whether the identity ``name`` is that of another bank. An empty identity never is."""
        return bool(name and self.name) and name != self.name

    def forget(self, link: NodeLink) -> None:
        self._names.pop(link, None)

    def hear(self, link: NodeLink, welcome: Welcome) -> bool:
        """Record which bank the node of ``link`` belongs to, and close all links that lead to other banks.

        Returns whether ``link`` stays open.
        """
        name = self._names[link] = self._name_in(welcome)
        may_have_started_over = not link.is_added and welcome.incarnation > self._incarnation
        votes = [
            vote
            for each, vote in self._names.items()
            if each.up or not (each.is_added and may_have_started_over)
        ]
        if name and (not self.name or 2 * votes.count(name) > len(votes)):
            self.name, self.first_name = name, self.first_name or name
        if name == self.name:
            self._incarnation = welcome.incarnation
        for each, its_name in self._names.items():
            if self.excludes(its_name) and (each.up or each is link):
                each.turn_away(f"this is a node of bank {its_name}, not of {self.name}")
        return not self.excludes(name)

    def _name_in(self, welcome: Welcome) -> str:
        """The identity of the bank that ``welcome`` comes from; empty if it has none.

        A bank that was set up again from scratch serves for a moment before its nodes have agreed on an
        identity. The proposed identity then counts, so that the new bank is not mistaken for the former one.
        """
        is_formed_anew = bool(self.name) and welcome.incarnation == 1
        return welcome.affiliation.bank or (welcome.affiliation.proposal if is_formed_anew else "")


class NodeLink:
    """A connection to ``node`` that is kept open until :meth:`close`.

    Whenever a process answers at the node's address, the callback ``is_wanted`` says whether it is the right
    one. If it is not, the link connects again.

    Attributes:
        is_added: whether the node's cluster began without accounts.
        up: whether messages can be sent now.
        last_frame_at: when the last frame arrived, on the monotonic clock.
        unauthorized: whether the node refused the secret at the last attempt.
        welcome: the node's answer to the last ``Hello`` message.
    """

    def __init__(
        self,
        node: Node,
        secret: str,
        role: Role,
        owner: LinkOwner,
        *,
        name: str,
        is_wanted: Callable[[NodeLink], bool] = lambda _: True,
        identity: BankIdentity | None = None,
        is_added: bool = False,
    ) -> None:
        self.is_added = is_added
        self._identity = identity or BankIdentity()
        self._is_wanted = is_wanted
        self.node = node
        self.address = node.host, node.port
        self.up = False
        self.last_frame_at = 0.0
        self.unauthorized = False
        self.welcome: Welcome | None = None
        self._role = role
        self._owner = owner
        self._name = name
        tls_context = client_context(node.tls) if node.tls else None
        self._connection = Reconnecting(
            Target(f"node {node.id}" if node.id else "a node", node.host, node.port, tls=tls_context),
            secret,
            self._send_hello,
            self._on_frame,
            self._on_down,
            (REDIAL_MIN_S, REDIAL_MAX_S),
            role=role,
            dial_timeout_s=DIAL_TIMEOUT_S,
            on_failure=self._on_failure,
            log_level=logging.DEBUG,
        )

    @property
    def failure(self) -> str:
        """Why the last attempt failed or the last connection ended; empty until the first failure."""
        return self._connection.failure

    def move(self, host: str, port: int) -> None:
        """Connect to another address from now on, because the node was replaced."""
        self.address = host, port
        self._connection.move(host, port)

    def open(self) -> None:
        """Start connecting, in the background. A second call does nothing."""
        self._connection.start()

    def send(self, message: bytes) -> bool:
        """Send one encoded message. Messages sent in the same event-loop iteration share a frame.

        Returns False when the link is down.
        """
        wire = self._connection.wire
        if not self.up or wire is None:
            return False
        if wire.incarnation != self._owner.incarnation:
            wire.begin_incarnation(self._owner.incarnation)
        wire.send(message)
        return True

    async def close(self) -> None:
        """Close the connection and stop reconnecting. The owner gets no further calls."""
        self.up = False
        await self._connection.stop(CLOSE_TIMEOUT_S)
        self._identity.forget(self)

    def turn_away(self, reason: str) -> None:
        """Close the present connection, which leads to another bank. The link dials again."""
        if (wire := self._connection.wire) is not None:
            wire.discard()
            wire.turn_away(reason)

    def _send_hello(self, wire: Wire) -> None:
        if not self._is_wanted(self):
            wire.close(NORMAL, "this is a node of another bank")
            return
        wire.incarnation = self._owner.incarnation
        # The sender is not a node, so its node id is 0.
        hello = Hello(PROTOCOL_VERSION, self._role, node=0, incarnation=wire.incarnation, name=self._name)
        wire.send(codec.encode(hello))

    def _on_frame(self, incarnation: int, messages: list[Any]) -> None:
        self.last_frame_at = time.monotonic()
        for message in messages:
            if type(message) is Welcome and not self._identity.hear(self, message):
                return
        if not self.up:
            # The link is up only once the node has answered the Hello with a Welcome.
            if not messages or not isinstance(messages[0], Welcome):
                return
            self.welcome = messages[0]
            messages = messages[1:]
            self.up = True
            self.unauthorized = False
            self._connection.mark_hello_accepted()
            self._owner.link_up(self, incarnation)
        if self.up and messages:
            self._owner.link_frame(self, incarnation, messages)

    def _on_down(self, wire: Wire) -> None:
        if self.up:
            self.up = False
            self._owner.link_lost(self)

    def _on_failure(self) -> None:
        self.unauthorized = UNAUTHORIZED in self.failure
        if self.unauthorized:
            self._owner.link_refused(self)
