"""Limits the size of requests and of buffered responses under Daphne.

Daphne reads the whole body of a request (spooling a long one to a file) before it calls the application. It
buffers everything that the application sends in memory, even if the client reads slowly. With this module

* an oversized body is refused as early as possible: by its Content-Length after the headers, else while it
  arrives;
* a client that has not signed in may send :data:`~bankweb.rest.body_limit.STRANGER_BYTES_MAX`, and nothing to
  a path that takes uploads;
* an application that streams its response waits until the client has read most of it, and a client that reads
  nothing for :data:`STALLED_S` is disconnected.

A refused request goes to the application at once, without its body (:mod:`bankweb.rest.body_limit`). The rest
of the body is read and discarded for a moment, since closing the connection could lose the response.
"""

from __future__ import annotations

import asyncio
import fcntl
import io
import logging
import sys
import termios
from typing import Any, Final
from urllib.parse import unquote

from daphne import http_protocol, server
from django.conf import settings
from django.http import parse_cookie

from bankweb.identity import sign_in, tokens
from bankweb.rest.body_limit import CUT_HEADER, STRANGER_BYTES_MAX, bytes_max, is_upload

_log = logging.getLogger(__name__)

STALLED_S: Final = 60.0
"""The time after which a client that does not read its response is disconnected."""
LINGER_S: Final = 5.0
LINGER_BYTES: Final = 128 << 20
"""Maximum bytes to discard after a refusal: a browser sends its whole form before it reads the response."""
LINGER_STRANGER_BYTES: Final = 1 << 20

_send: Final = server.Server.handle_reply


def install() -> None:
    """Install these limits in Daphne."""
    http_protocol.WebRequest = BoundedRequest
    server.Server.handle_reply = _handle_reply


async def _handle_reply(daphne: Any, protocol: Any, message: dict[str, Any]) -> None:
    """``send`` of an application; returns once there is room for more."""
    await _send(daphne, protocol, message)
    if message.get("more_body") and isinstance(protocol, BoundedRequest):
        await protocol.has_room()


class Room:
    """Whether a client has read enough to get more: a Twisted push producer."""

    def __init__(self, transport: Any) -> None:
        self._transport = transport
        self._free = asyncio.Event()
        self._free.set()

    def pauseProducing(self) -> None:
        self._free.clear()

    def resumeProducing(self) -> None:
        self._free.set()

    stopProducing = resumeProducing

    async def wait(self) -> None:
        """Return once there is room.

        Raises:
            TimeoutError: the client has read nothing for :data:`STALLED_S`.
        """
        while not self._free.is_set():
            unread = self._unread()
            try:
                async with asyncio.timeout(STALLED_S):
                    await self._free.wait()
            except TimeoutError:
                if self._unread() == unread:
                    raise

    def _unread(self) -> int:
        """Bytes that the system has buffered for the client, up to megabytes; 0 if that is unknown."""
        tcp = getattr(self._transport, "transport", self._transport)  # TLS wraps the TCP transport
        try:
            buffered = fcntl.ioctl(tcp.getHandle().fileno(), termios.TIOCOUTQ, bytes(4))
        except OSError:
            return 0
        return int.from_bytes(buffered, sys.byteorder)


class BoundedRequest(http_protocol.WebRequest):
    """One request. Twisted calls the methods in camel case as the request arrives."""

    content: Any
    _most = 0
    _free = 0
    """Bytes that are accepted before the sender is known."""
    _auth_started = False
    """Whether the lookup of the request's user has started."""
    _length: int | None = 0
    _taken = 0
    _is_cut = False
    _is_whole = False
    _left = 0
    """Bytes that are still discarded before the connection is closed."""
    _room: Room | None = None

    # --- the body ------------------------------------------------------------------

    def gotLength(self, length: int | None) -> None:
        """The headers have arrived; ``length`` is None for a chunked body."""
        if length == 0:
            super().gotLength(0)
            return
        path = unquote(self.channel._path.partition(b"?")[0].decode("latin-1"))
        self._length = length
        self._most = bytes_max(path)
        self._free = 0 if is_upload(path) else STRANGER_BYTES_MAX
        if length is not None and length > self._most:
            self._cut(self._most, LINGER_BYTES)
        elif not self._free or (length or 0) > self._free:
            self._authenticate_sender()
        super().gotLength(0 if self._is_cut else length)

    def handleContentChunk(self, data: bytes) -> None:
        self._taken += len(data)
        if self._is_cut:
            return
        if self._taken > self._most:
            self._cut(self._most, LINGER_BYTES)
            return
        if self._taken > self._free and not self._auth_started:
            self._authenticate_sender()
        super().handleContentChunk(data)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """The body has ended, or its rest is discarded."""
        self._is_whole = True
        if self._is_cut:
            self.content.close()
            self.content = io.BytesIO()
        super().requestReceived(command, path, version)

    def _authenticate_sender(self) -> None:
        """Refuse the body unless its sender has signed in; reading pauses until that is known."""
        self._auth_started = True
        token = tokens.from_header(" ".join(self._texts(b"authorization")))
        cookies = parse_cookie("; ".join(self._texts(b"cookie")))
        if token is not None and tokens.is_token(token):
            return
        if token is None and settings.SESSION_COOKIE_NAME not in cookies:
            self._cut(self._free, LINGER_STRANGER_BYTES)
            return
        self.transport.pauseProducing()
        self._looking = asyncio.ensure_future(self._look_up(token, cookies))

    def _texts(self, header: bytes) -> list[str]:
        return [value.decode("latin-1") for value in self.requestHeaders.getRawHeaders(header, [])]

    async def _look_up(self, token: str | None, cookies: dict[str, str]) -> None:
        try:
            if token is not None:
                is_known = await sign_in.holder_of(token) is not None
            else:
                is_known = (await sign_in.signed_in_with(cookies))[0] is not None
        except Exception:
            # The application will hit the same error and report it to the client.
            _log.exception("the sender of a body cannot be identified")
            is_known = False
        if self._is_whole or self._is_cut or self._disconnected:
            return
        if not is_known:
            self._cut(self._free, LINGER_STRANGER_BYTES)
        self.transport.resumeProducing()

    def _cut(self, most: int, linger: int) -> None:
        """Refuse the rest of the body, and let the application answer without it."""
        self._is_cut = True
        self.requestHeaders.removeHeader(b"expect")  # there will be no "100 Continue"
        self.requestHeaders.setRawHeaders(CUT_HEADER, [b"%d" % most])
        self.responseHeaders.setRawHeaders(b"connection", [b"close"])
        self.channel.persistent = False
        # Twisted closes the connection after the response, as it is the last one.
        close, self.channel.loseConnection = self.channel.loseConnection, self._linger
        self._close, self._left = close, linger
        # Twisted may be processing a part of the body.
        asyncio.get_running_loop().call_soon(self._end_body)

    def _end_body(self) -> None:
        if not self._is_whole and not self._disconnected:
            self.channel.allContentReceived()

    def _linger(self) -> None:
        """After responding, read until the client has sent everything, sends too much, or the time is up."""
        taken = self._taken + sum(map(len, self.channel._dataBuffer))
        if self._length is not None:
            self._left = min(self._left, self._length - taken)
        self.channel.setTimeout(None)
        self.channel.dataReceived = self._throw_away
        if self._left > 0:
            asyncio.get_running_loop().call_later(LINGER_S, self._close)
        else:
            self._close()

    def _throw_away(self, data: bytes) -> None:
        self._left -= len(data)
        if self._left <= 0:
            self._close()

    # --- the answer ----------------------------------------------------------------

    def handle_reply(self, message: dict[str, Any]) -> None:
        if message.get("more_body") and self._room is None and not (self.finished or self._disconnected):
            self._room = Room(self.transport)
            self.registerProducer(self._room, True)
        super().handle_reply(message)

    def finish(self) -> None:
        if self.producer is not None:
            self.unregisterProducer()
        super().finish()

    async def has_room(self) -> None:
        """Return once the client has read enough.

        Raises:
            CancelledError: the client has disconnected, or is disconnected now, so the rest is not needed.
        """
        if self._room is not None and not self._disconnected:
            try:
                await self._room.wait()
            except TimeoutError:
                _log.info("a client that does not read is disconnected: %s", self.client_addr)
                self.transport.abortConnection()
                raise asyncio.CancelledError from None
        if self._disconnected:
            raise asyncio.CancelledError

    def connectionLost(self, reason: Any) -> None:
        super().connectionLost(reason)
        if self._room is not None:
            self._room.resumeProducing()
