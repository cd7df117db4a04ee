"""``/ws/worker/``: the websockets over which nodes (workers) report to the site and get its commands.

Frames are binary, encoded by :mod:`consensus.protocol.codec`. The protocol is the one that operator tools use
to send commands to a node, except that here the node opens the connection. The node sends ``Hello`` and gets
``Welcome``. After that it answers ``Command`` messages and sends ``Telemetry``.
"""

import asyncio
import logging
from typing import Any, Final

from bankweb.authorization import has_bank_secret
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import Connection, connections
from bankweb.sockets import BusySocket
from consensus.net import releases
from consensus.net.control import FURTHER_SITE
from consensus.net.reconnect import HANDSHAKE_TIMEOUT_S
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role, Telemetry, Welcome

_log = logging.getLogger(__name__)

CLOSE_MALFORMED: Final = 4400
CLOSE_BAD_HELLO: Final = 4401
CLOSE_TOO_LARGE: Final = 4413
"""The websocket close code for a frame that is too large.

The standard code is 1009, but Daphne can send only 1000 and the codes from 3000 to 4999.
"""
HELLO_WITHIN_S: Final = HANDSHAKE_TIMEOUT_S


class WorkerConsumer(BusySocket):
    """The site's end of one node's websocket, which is called the node's control connection."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._connection: Connection | None = None
        self._hello_timer: asyncio.TimerHandle | None = None
        self._is_open = False

    async def connect(self) -> None:
        headers = dict(self.scope["headers"])
        refusal_reason = _handshake_refusal(headers)
        if refusal_reason:
            _log.warning(
                "a worker's connection from %s is refused: %s", self.scope.get("client"), refusal_reason
            )
            await self.close()
            return
        await self.accept()
        self._is_open = True
        loop = asyncio.get_running_loop()
        self._hello_timer = loop.call_later(
            HELLO_WITHIN_S, lambda: loop.create_task(self._on_hello_timeout())
        )

    async def _on_hello_timeout(self) -> None:
        if self._connection is None and self._is_open:
            await self._refuse(CLOSE_BAD_HELLO, "no hello came")

    def release(self) -> None:
        self._is_open = False
        if self._hello_timer is not None:
            self._hello_timer.cancel()
        if self._connection is not None:
            connections().detach(self._connection)
            self._connection = None

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        if not self._is_open:
            return
        if bytes_data is None:
            await self._refuse(CLOSE_MALFORMED, "text instead of a binary frame")
            return
        if len(bytes_data) > codec.FRAME_BYTES_MAX:
            await self._refuse(CLOSE_TOO_LARGE, f"a frame of {len(bytes_data)} bytes")
            return
        if self._connection is None and (refusal := releases.refusal_of(bytes_data, "the site")):
            await self._refuse(CLOSE_BAD_HELLO, refusal)
            return
        try:
            incarnation, messages = codec.decode_frame(bytes_data)
        except codec.CodecError as error:
            await self._refuse(CLOSE_MALFORMED, str(error))
            return
        for message in messages:
            if connections().identity.excludes(bank := _bank_in(message)):
                await self._refuse(CLOSE_BAD_HELLO, f"the node is of another bank, {bank:.40}")
                return
            if self._connection is None:
                if not await self._accept_hello(message):
                    return
                continue
            self._connection.incarnation = incarnation
            if not connections().handle_message(self._connection, message):
                await self._refuse(CLOSE_MALFORMED, f"{type(message).__name__} is not a worker's message")
                return

    async def _accept_hello(self, message: Any) -> bool:
        """Check the first message, and register the connection. Return False if it was closed instead."""
        if not isinstance(message, Hello):
            await self._refuse(CLOSE_BAD_HELLO, f"{type(message).__name__} came before a hello")
            return False
        if message.role == Role.OPERATOR and message.node not in connections().nodes:
            # Its cluster is retired, or about to be added. The node dials again.
            if message.incarnation and message.node not in topology().listed_nodes:
                connections().follow_topology_soon()
            await self._close_if_open(CLOSE_BAD_HELLO)
            return False
        if message.role != Role.OPERATOR:
            hello_summary = f"role {message.role!r}, node {message.node}"
            await self._refuse(CLOSE_BAD_HELLO, f"the hello is not acceptable ({hello_summary})")
            return False
        # ``life`` is the node's generation number, which increases when a lost machine is replaced. The node
        # sends it in ``place``, together with its address.
        life = message.place.life if message.place is not None else 0
        node_view = connections().nodes[message.node]
        if life < node_view.life:
            await self._refuse(CLOSE_BAD_HELLO, f"node {message.node} was replaced, and this is the old one")
            return False
        node_view.life = life
        # The site is not a node, so it has no node id and no cluster id.
        welcome = Welcome(PROTOCOL_VERSION, node=0, cluster=0, incarnation=message.incarnation)
        await self._send(codec.frame(message.incarnation, [codec.encode(welcome)], count=1))
        self._connection = Connection(message.node, message.incarnation, self._send, self._close_if_open)
        connections().is_first_site = self.scope.get("query_string") != FURTHER_SITE.encode()
        connections().attach(self._connection)
        return True

    async def _send(self, frame: bytes) -> None:
        if self._is_open:
            await self.send(bytes_data=frame)

    async def _close_if_open(self, code: int) -> None:
        if self._is_open:
            self._is_open = False
            await self.close(code)

    async def _refuse(self, code: int, reason: str) -> None:
        connections().bad_frames += 1
        peer = f"node {self._connection.node}" if self._connection else self.scope.get("client")
        _log.warning("control connection of %s closed with %d: %s", peer, code, reason)
        await self._close_if_open(code)


def _handshake_refusal(headers: dict[bytes, bytes]) -> str:
    if b"origin" in headers:
        return "it carries an Origin header, as only browsers do"
    if not has_bank_secret(headers.get(b"authorization", b"").decode(errors="replace")):
        return "the secret is missing or wrong"
    return ""


def _bank_in(message: object) -> str:
    """The identity of the bank that a node's hello or report names; otherwise "".

    Reports count too, because the node or the site may learn the identity after the hello.
    """
    if isinstance(message, Hello):
        return message.affiliation.bank
    return str(message.status.get("bank", "")) if isinstance(message, Telemetry) else ""
