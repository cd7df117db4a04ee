"""Speed-ups and flow control for websockets with heavy traffic: the nodes' connections and the live feed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from autobahn.exception import Disconnected
from channels.generic.websocket import AsyncWebsocketConsumer

from bankweb.internals import Receive, Scope, SendMessage
from consensus.net.framing import binary_header

OUTFLOW_KEY: Final = "bank.outflow"
"""The key under which :mod:`bankweb.server` offers flow control in the ASGI scope of a websocket."""
WRITE_KEY: Final = "bank.write"
"""The key under which :class:`Paced` puts ``Outflow.write`` into the ASGI scope of a websocket."""
_TEXT_FRAME_BYTE: Final = b"\x81"
"""The first byte of an unfragmented text frame (RFC 6455, 5.2)."""


@lru_cache(maxsize=4)
def text_frame(text: bytes) -> bytes:
    """The websocket frame of ``text``. It is cached, so that a broadcast builds it only once."""
    # The header of a text frame differs from that of a binary frame only in its first byte.
    return _TEXT_FRAME_BYTE + binary_header(len(text))[1:] + text


class BusySocket(AsyncWebsocketConsumer):
    """A websocket consumer for heavy traffic. Its message handlers must not use the database.

    Channels normally closes old database connections before each message, in another thread. This class skips
    that step. While a page is open and nine nodes report, the step would take a fifth of the site's CPU time.
    """

    async def dispatch(self, message: dict[str, Any]) -> None:
        if message["type"] == "websocket.receive":
            await self.websocket_receive(message)
        else:
            await super().dispatch(message)

    async def send_encoded(self, text: bytes) -> None:
        """Send UTF-8 text. If several consumers send the same text, its frame is built only once."""
        write = self.scope.get(WRITE_KEY)
        if write is None:
            await self.send(text_data=text.decode())
        else:
            await write(text_frame(text))


Application = Callable[[Scope, Receive, SendMessage], Awaitable[None]]


class Paced:
    """ASGI middleware that adds backpressure: sending to a websocket waits while its buffer is full.

    Daphne accepts every message immediately, so its buffer for a slow reader could grow without limit. Under
    a server other than :mod:`bankweb.server`, this class does nothing.
    """

    def __init__(self, application: Application) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if OUTFLOW_KEY not in scope:
            await self._application(scope, receive, send)
            return
        outflow = scope[OUTFLOW_KEY]()

        async def paced_send(message: dict[str, Any]) -> None:
            if message["type"] == "websocket.send":
                await outflow.writable.wait()
            # Disconnected means that the peer has begun to close. The consumer gets the disconnect next.
            with suppress(Disconnected):
                await send(message)

        await self._application({**scope, WRITE_KEY: outflow.write}, receive, paced_send)
