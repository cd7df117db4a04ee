"""Speed-ups and flow control for websockets with heavy traffic: the nodes' connections and the live feed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any, Final

from autobahn.exception import Disconnected
from channels.generic.websocket import AsyncWebsocketConsumer

from consensus.net.framing import binary_header

WRITE_KEY: Final = "bank.write"
"""The key under which :class:`Paced` puts :meth:`Outflow.write` into the ASGI scope of a websocket."""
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


SendMessage = Callable[[dict[str, Any]], Awaitable[None]]
Application = Callable[[dict[str, Any], Any, SendMessage], Awaitable[None]]


class Paced:
    """ASGI middleware that adds backpressure: sending to a websocket waits while its buffer is full.

    Daphne accepts every message immediately, so its buffer for a slow reader can grow without limit. However,
    Daphne's Twisted transport pauses a registered "producer" object when more than 64 KiB are buffered. This
    class registers an :class:`Outflow` as that producer, and holds messages back while it is paused. Under
    other ASGI servers, this class does nothing.
    """

    def __init__(self, application: Application) -> None:
        self._application = application

    async def __call__(self, scope: dict[str, Any], receive: Any, send: SendMessage) -> None:
        transport = _daphne_transport(send)
        if transport is None:
            await self._application(scope, receive, send)
            return
        outflow = Outflow(transport)
        # A transport can have only one producer, and the HTTP channel of the handshake is still registered.
        transport.unregisterProducer()
        transport.registerProducer(outflow, streaming=True)

        async def paced_send(message: dict[str, Any]) -> None:
            if message["type"] == "websocket.send":
                await outflow.writable.wait()
            # Disconnected means that the peer has begun to close. The consumer gets the disconnect next.
            with suppress(Disconnected):
                await send(message)

        await self._application({**scope, WRITE_KEY: outflow.write}, receive, paced_send)


class Outflow:
    """A Twisted push producer (``IPushProducer``), which the transport pauses and resumes."""

    def __init__(self, transport: Any) -> None:
        self.writable = asyncio.Event()
        self.writable.set()
        self._transport = transport
        # Check the class, not the instance: a TLS transport forwards unknown attributes to its TCP transport.
        self._is_plain_tcp = hasattr(type(transport), "writeSomeData")

    async def write(self, frame: bytes) -> None:
        """Send a frame once the buffer has room. The frame is discarded if the connection has closed."""
        await self.writable.wait()
        transport = self._transport
        if (
            self._is_plain_tcp
            and transport.connected
            and not (transport.dataBuffer or transport._tempDataBuffer)
        ):
            # Nothing is buffered, so send directly. Twisted would first poll the socket, which is slower.
            bytes_sent = transport.writeSomeData(frame)  # returns an exception if the connection is lost
            if isinstance(bytes_sent, int):
                frame = frame[bytes_sent:]
        if frame:
            transport.write(frame)

    def pauseProducing(self) -> None:
        self.writable.clear()

    def resumeProducing(self) -> None:
        self.writable.set()

    def stopProducing(self) -> None:
        """The connection has closed. Let senders continue; their messages are dropped."""
        self.writable.set()


def _daphne_transport(send: SendMessage) -> Any:
    """The Twisted transport that ``send`` writes to, or None if the server is not Daphne.

    Daphne's ``send`` is ``partial(Server.handle_reply, protocol)``, and the protocol holds the transport.
    """
    if isinstance(send, partial) and send.args:
        return getattr(send.args[0], "transport", None)
    return None
