"""An operator's connection to one node: commands, their replies and telemetry."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Self

from msgspec.structs import replace

from consensus.client.connection import NodeLink
from consensus.client.errors import OperatorError, SecretError
from consensus.client.outage import SECRET_REFUSED
from consensus.client.pending_commands import PendingCommands
from consensus.protocol.messages.control import CommandReply, Role, Telemetry, Welcome
from consensus.protocol.topology import Node

CALL_TIMEOUT_S: Final = 5.0
CALLS_MAX: Final = 1_000
"""Maximum number of calls without a reply on one connection."""
_POLL_S: Final = 0.01


class Operator:
    """An operator connection to one node, opened by the first call.

    docs/protocol/operator-commands.md lists the commands. A node answers them even during a simulated
    failure.

    Args:
        host, port: the node's address.
        secret: the cluster secret.
        on_telemetry: called with each :class:`Telemetry` after a ``watch`` command.
        on_welcome: called with each :class:`Welcome`.
        name: the operator's name, shown in the node's log.
        tls: the folder of the certificates; "" for a plain socket.
    """

    def __init__(
        self,
        host: str,
        port: int,
        secret: str,
        *,
        on_telemetry: Callable[[Telemetry], None] | None = None,
        on_welcome: Callable[[Welcome], None] = lambda _: None,
        name: str = "operator",
        tls: str = "",
    ) -> None:
        self.incarnation = 0
        """The incarnation to put on outgoing frames. It stays 0, which a node accepts in any incarnation."""
        self.answered_in = 0
        """The node's incarnation when it sent its latest reply."""
        self._node = Node(0, host, port, tls=tls)  # 0 is a placeholder: only the address is known
        self._secret = secret
        self._name = name
        self._on_telemetry = on_telemetry
        self._on_welcome = on_welcome
        self._link: NodeLink | None = None
        self._link_changed = asyncio.Event()
        self._commands = PendingCommands()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def call(self, name: str, *, timeout_s: float = CALL_TIMEOUT_S, **args: Any) -> Any:
        """Send a command and return the body of its reply.

        Raises:
            TimeoutError: the node is unreachable or did not answer in time; the message says which.
            SecretError: the node refuses the secret.
            ConnectionError: the connection broke before the reply, so the command may have been carried out.
            OperatorError: the node refuses the command; the message gives the node's reason.
        """
        if len(self._commands) >= CALLS_MAX:
            raise OperatorError(f"{CALLS_MAX} commands to {self._address} have no reply yet")
        link = self._opened_link()

        async def send(message: bytes) -> None:
            link.send(message)

        try:
            async with asyncio.timeout(timeout_s):
                await self._wait_connected(link)
                return await self._commands.call(send, name, args)
        except SecretError:
            raise  # SecretError is a TimeoutError, so the next clause would replace its message
        except TimeoutError:
            problem = "did not answer" if link.up else f"cannot be reached ({link.failure})"
            raise TimeoutError(f"the node at {self._address} {problem} within {timeout_s:g} s") from None

    async def answers(self, timeout_s: float = CALL_TIMEOUT_S) -> bool:
        """Whether the node is connected. Unlike :meth:`call`, it gives up when one attempt has failed."""
        link = self._opened_link()
        until_s = time.monotonic() + timeout_s
        while not link.up and not link.failure and time.monotonic() < until_s:
            self._link_changed.clear()
            with suppress(TimeoutError):  # a failed attempt is no event
                await asyncio.wait_for(self._link_changed.wait(), _POLL_S)
        return link.up

    def _opened_link(self) -> NodeLink:
        if self._link is None:
            self._link = NodeLink(self._node, self._secret, Role.OPERATOR, self, name=self._name)
            self._link.open()
        return self._link

    async def _wait_connected(self, link: NodeLink) -> None:
        while not link.up:
            if link.unauthorized:
                raise SecretError(SECRET_REFUSED)
            self._link_changed.clear()
            await self._link_changed.wait()

    def move(self, host: str, port: int) -> None:
        self._node = replace(self._node, host=host, port=port)
        if self._link is not None:
            self._link.move(host, port)

    async def close(self) -> None:
        """Close the connection; calls that still wait for a reply fail."""
        if self._link is not None:
            await self._link.close()
            self.link_lost(self._link)
            self._link = None

    @property
    def secret_refused(self) -> bool:
        return self._link is not None and self._link.unauthorized

    @property
    def failure(self) -> str:
        """Why the node is not connected, if an attempt has failed."""
        return "" if self._link is None or self._link.up else self._link.failure

    @property
    def bank(self) -> str:
        """The identity of the node's bank; empty if it has none, or has not answered."""
        welcome = self._link and self._link.welcome
        return welcome.affiliation.bank if welcome else ""

    @property
    def _address(self) -> str:
        return f"{self._node.host}:{self._node.port}"

    # --- connection.LinkOwner ---------------------------------------------

    def link_up(self, link: NodeLink, incarnation: int) -> None:
        assert link.welcome is not None
        self._on_welcome(link.welcome)
        self._link_changed.set()

    def link_refused(self, link: NodeLink) -> None:
        self._link_changed.set()

    def link_lost(self, link: NodeLink) -> None:
        self._commands.fail(ConnectionError(f"the connection to {self._address} broke: {link.failure}"))

    def link_frame(self, link: NodeLink, incarnation: int, messages: list[Any]) -> None:
        for message in messages:
            if isinstance(message, CommandReply):
                self.answered_in = incarnation
                self._commands.on_reply(message)
            elif isinstance(message, Welcome):
                self._on_welcome(message)
            elif isinstance(message, Telemetry) and self._on_telemetry is not None:
                self._on_telemetry(message)
