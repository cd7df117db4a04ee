"""Speed-ups and flow control for websockets with heavy traffic: the nodes' connections and the live feed."""

import asyncio
import fcntl
import sys
import termios
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from channels.exceptions import StopConsumer
from channels.generic.websocket import AsyncWebsocketConsumer

from bankweb.internals import Receive, Scope, SendMessage, write_now
from consensus.net.framing import binary_header

TRANSPORT_KEY: Final = "bank.transport"
"""The key under which :mod:`bankweb.server` puts Twisted's transport into the ASGI scope of a websocket."""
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

    Channels also takes three turns of the event loop to read each message. On a busy loop, messages would
    then arrive faster than they are read. This class reads all waiting messages without those extra turns.
    """

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        self.scope, self.base_send = scope, send
        try:
            with suppress(StopConsumer):
                while True:
                    await self.dispatch(await receive())
        finally:  # Channels skips ``disconnect`` after an exception or a cancellation
            self.release()

    def release(self) -> None:
        """Give up what the connection holds. It is called once, however the connection ends."""

    async def disconnect(self, code: int) -> None:
        raise StopConsumer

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


type Application = Callable[[Scope, Receive, SendMessage], Awaitable[None]]


class Paced:
    """ASGI middleware that adds backpressure: sending to a websocket waits while its buffer is full.

    Daphne accepts every message immediately, so its buffer for a slow reader could grow without limit. Under
    a server other than :mod:`bankweb.server`, this class does nothing.
    """

    def __init__(self, application: Application) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if TRANSPORT_KEY not in scope:
            await self._application(scope, receive, send)
            return
        transport = scope[TRANSPORT_KEY]
        outflow = Outflow(transport)
        # A transport can have only one producer, and the HTTP channel of the handshake is still registered.
        transport.unregisterProducer()
        transport.registerProducer(outflow, streaming=True)

        async def paced_send(message: dict[str, Any]) -> None:
            if message["type"] == "websocket.send":
                await outflow.writable.wait()
            await send(message)

        await self._application({**scope, WRITE_KEY: outflow.write}, receive, paced_send)


class Outflow:
    """Makes writers to a connection wait while Twisted has buffered more than 64 KiB for it.

    It is a Twisted *push producer*, so Twisted calls its methods to pause and resume it.
    """

    def __init__(self, transport: Any) -> None:
        self._transport = transport
        self.writable = asyncio.Event()
        self.writable.set()

    def pauseProducing(self) -> None:
        self.writable.clear()

    def resumeProducing(self) -> None:
        self.writable.set()

    stopProducing = resumeProducing  # senders continue, and what they send is dropped

    async def write(self, data: bytes) -> None:
        await self.writable.wait()
        write_now(self._transport, data)

    async def wait(self, stalled_s: float) -> None:
        """Wait until the send buffer has room.

        Raises:
            TimeoutError: the client has read nothing for ``stalled_s``.
        """
        while not self.writable.is_set():
            unread_before = self._bytes_unread()
            try:
                async with asyncio.timeout(stalled_s):
                    await self.writable.wait()
            except TimeoutError:
                if self._bytes_unread() == unread_before:
                    raise

    def _bytes_unread(self) -> int:
        """The number of bytes in the kernel's send buffer, which can hold megabytes; 0 if it is unknown."""
        tcp = getattr(self._transport, "transport", self._transport)  # TLS wraps the TCP transport
        try:
            buffered = fcntl.ioctl(tcp.getHandle().fileno(), termios.TIOCOUTQ, bytes(4))
        except OSError:
            return 0
        return int.from_bytes(buffered, sys.byteorder)
