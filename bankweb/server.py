"""The site's web server: Daphne, with limits on the size of requests and of buffered responses.

Daphne reads the whole body of a request (spooling a long one to a file) before it calls the application. It
also keeps in memory everything that the application sends, even if the client reads slowly. The subclasses
here change that:

* An oversized body is refused as early as possible: right after the headers if its Content-Length is too
  large, otherwise while it arrives.
* A client that has not signed in may send at most :data:`~bankweb.rest.body_limit.ANONYMOUS_BYTES_MAX`
  bytes, and no body at all to an upload path.
* An application that streams its response waits until the client has read most of what was sent. A client
  that reads nothing for :data:`STALLED_S` is disconnected.

A refused request is passed to the application immediately, without its body (see
:mod:`bankweb.rest.body_limit`). After the response, the rest of the body is read and discarded for a short
time. Without this *lingering close*, the client could lose the response.
"""

import asyncio
import io
import logging
import signal
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, cast
from urllib.parse import unquote

from autobahn.exception import Disconnected
from daphne import cli, http_protocol, server
from django.conf import settings
from django.core.exceptions import RequestAborted
from django.http import parse_cookie
from twisted.internet import reactor
from twisted.internet.endpoints import serverFromString
from twisted.internet.error import CannotListenError
from twisted.web import http

from bankweb.authorization import has_bank_secret
from bankweb.identity import sign_in, tokens
from bankweb.identity.request_keys import SIMILAR_NAME
from bankweb.internals import write_now
from bankweb.rest.body_limit import ANONYMOUS_BYTES_MAX, CUT_HEADER, bytes_max, is_upload
from bankweb.site_address import Address, first_local, listen_address
from bankweb.sockets import TRANSPORT_KEY, Outflow
from consensus import bank_folder, signals
from consensus.protocol.topology_hosts import ALL_INTERFACES

_log = logging.getLogger(__name__)

ADDRESS_POLL_S: Final = 1.0
STALLED_S: Final = 60.0
"""The time after which a client that does not read its response is disconnected."""
LINGER_S: Final = 5.0
"""The longest time for which the rest of a refused body is read and discarded."""
LINGER_BYTES: Final = 128 << 20
"""The maximum number of bytes to discard after a refusal.

It is large, because browsers send the whole body before they read the response.
"""
LINGER_ANONYMOUS_BYTES: Final = 1 << 20
"""The most bytes of a refused body that are read and discarded, if the client has not signed in."""


class BoundedRequest(http_protocol.WebRequest):
    """A request with size limits. The methods with camel-case names are hooks that Twisted calls."""

    content: Any
    _bytes_max = 0
    _anonymous_bytes_max = 0
    """The largest body that is accepted without a check that the sender has signed in."""
    _has_auth_started = False
    _content_length: int | None = 0
    _bytes_received = 0
    _is_refused = False
    _is_body_complete = False
    _is_lost = False
    _outflow: Outflow | None = None
    __hash__ = object.__hash__  # Daphne's is by identity too, but is written in Python

    def __init__(self, channel: Channel, *args: Any) -> None:
        super().__init__(channel, *args, parsePOSTFormSubmission=False)  # Django parses the body
        self._request_line = channel.last_line  # Twisted sets ``path`` only after the body

    # --- the request body ----------------------------------------------------------

    def gotLength(self, length: int | None) -> None:
        """The headers have arrived; ``length`` is None for a chunked body."""
        if length == 0:
            super().gotLength(0)
            return
        path = unquote(self._request_line.split(b" ")[1].partition(b"?")[0].decode("latin-1"))
        self._content_length = length
        self._bytes_max = bytes_max(path)
        self._anonymous_bytes_max = 0 if is_upload(path) else ANONYMOUS_BYTES_MAX
        if length is not None and length > self._bytes_max:
            self._refuse_body(self._bytes_max, LINGER_BYTES)
        elif self._anonymous_bytes_max == 0 or (length is not None and length > self._anonymous_bytes_max):
            self._authenticate_sender()
        super().gotLength(0 if self._is_refused else length)

    def handleContentChunk(self, data: bytes) -> None:
        self._bytes_received += len(data)
        if self._is_refused:
            return
        if self._bytes_received > self._bytes_max:
            self._refuse_body(self._bytes_max, LINGER_BYTES)
            return
        if self._bytes_received > self._anonymous_bytes_max and not self._has_auth_started:
            self._authenticate_sender()
        super().handleContentChunk(data)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """Called when the body is complete, or when the rest of it has been refused."""
        self._is_body_complete = True
        if self._is_refused:
            self.content.close()
            self.content = io.BytesIO()
        super().requestReceived(command, path, version)

    def _authenticate_sender(self) -> None:
        """Refuse the body unless its sender has signed in. Reading pauses during the database lookup."""
        self._has_auth_started = True
        header = " ".join(self._header_values(b"authorization"))
        token = tokens.from_header(header)
        cookies = parse_cookie("; ".join(self._header_values(b"cookie")))
        if has_bank_secret(header) or (token is not None and tokens.is_bank_token(token)):
            return  # these, unlike a personal token, need no database lookup
        if token is None and settings.SESSION_COOKIE_NAME not in cookies:
            self._refuse_body(self._anonymous_bytes_max, LINGER_ANONYMOUS_BYTES)
            return
        self.transport.pauseProducing()
        self._auth_task = asyncio.ensure_future(self._check_credentials(token, cookies))

    def _header_values(self, header: bytes) -> list[str]:
        return [value.decode("latin-1") for value in self.requestHeaders.getRawHeaders(header, [])]

    async def _check_credentials(self, token: str | None, cookies: dict[str, str]) -> None:
        try:
            if token is not None:
                is_signed_in = await sign_in.holder_of(token) is not None
            else:
                person, _session_key = await sign_in.person_of_cookies(cookies)
                is_signed_in = person is not None
        except Exception:
            # The application will hit the same error and report it to the client.
            _log.exception("the sender of a body cannot be identified")
            is_signed_in = False
        if self._is_body_complete or self._is_refused or self._is_lost:
            return
        if not is_signed_in:
            self._refuse_body(self._anonymous_bytes_max, LINGER_ANONYMOUS_BYTES)
        self.transport.resumeProducing()

    def _refuse_body(self, limit: int, linger_bytes: int) -> None:
        """Stop accepting a request's body, and pass the request to the application without it.

        ``limit`` is the exceeded limit. Up to ``linger_bytes`` more bytes are read and discarded.
        """
        self._is_refused = True
        self.requestHeaders.removeHeader(b"expect")  # there will be no "100 Continue"
        self.requestHeaders.setRawHeaders(CUT_HEADER, [b"%d" % limit])
        self.responseHeaders.setRawHeaders(b"connection", [b"close"])
        if self._content_length is not None:
            linger_bytes = min(linger_bytes, self._content_length - self._bytes_received)
        self.channel.discard_and_close(linger_bytes)
        # Do this later, because Twisted may be in the middle of processing a chunk of the body.
        asyncio.get_running_loop().call_soon(self._end_body)

    def _end_body(self) -> None:
        """Tell Twisted that the body is complete, so that it calls the application."""
        if not self._is_body_complete and not self._is_lost:
            self.channel.allContentReceived()

    # --- the response --------------------------------------------------------------

    def handle_reply(self, message: dict[str, Any]) -> None:
        if self.method == b"HEAD" and message["type"] == "http.response.body":
            # Twisted leaves out only the first piece of a body, so the response must end with that piece.
            message = {"type": message["type"]}
        if message.get("more_body") and self._outflow is None and not (self.finished or self._is_lost):
            self._outflow = Outflow(self.transport)
            self.registerProducer(self._outflow, streaming=True)
        super().handle_reply(message)

    def finish(self) -> None:
        if self.producer is not None:
            self.unregisterProducer()
        super().finish()

    async def wait_until_writable(self) -> None:
        """Wait until the client has read enough of the response to make room in the send buffer.

        Raises:
            RequestAborted: the client has disconnected, or has stalled and is being disconnected, or has
                asked only for the headers. The rest of the response is not needed.
        """
        if self._outflow is not None and not self._is_lost:
            try:
                await self._outflow.wait(STALLED_S)
            except TimeoutError:
                _log.info("a client that does not read is disconnected: %s", self.client_addr)
                self.transport.abortConnection()
                raise RequestAborted from None
        if self._is_lost or self.finished:
            raise RequestAborted

    def connectionLost(self, reason: Any) -> None:
        self._is_lost = True
        super().connectionLost(reason)
        if self._outflow is not None:
            self._outflow.resumeProducing()


class Channel(http.HTTPChannel):
    """An HTTP connection that sends a response at once, and can end with a lingering close.

    Twisted would first ask whether the socket has room. That takes two system calls and a turn of the loop.
    """

    requestFactory: Any = BoundedRequest
    last_line = b""
    _bytes_to_discard: int | None = None
    _is_lingering = False
    _unsent_head = b""
    _may_time_out = False

    def getHost(self) -> Any:
        return self._host

    @cached_property
    def _host(self) -> Any:
        return super().getHost()  # a system call

    def setTimeout(self, period: int | None) -> int | None:
        """Set the idle timeout. None only suspends its effect, and leaves the timer running.

        Twisted would cancel the timer and create a new one for each request, which costs time.
        """
        self._may_time_out = period is not None
        return super().setTimeout(period) if self._may_time_out else self.timeOut

    def timeoutConnection(self) -> None:
        if self._may_time_out:
            super().timeoutConnection()

    def connectionLost(self, reason: Any = None) -> None:
        super().setTimeout(None)
        super().connectionLost(reason)

    def writeHeaders(self, version: bytes, code: bytes, reason: bytes, headers: Any) -> None:
        """Hold the headers back, so that they are sent together with the first piece of the body."""
        lines = [b"%b: %b" % (name, value) for name, values in headers.getAllRawHeaders() for value in values]
        self._unsent_head = b"\r\n".join([b"%b %b %b" % (version, code, reason), *lines, b"\r\n"])

    def write(self, data: bytes) -> None:
        head, self._unsent_head = self._unsent_head, b""
        write_now(self.transport, head + data)

    def writeSequence(self, iovec: Iterable[bytes]) -> None:
        """Write a piece of a streamed response through Twisted's buffer.

        The sending task waits, and so lets other tasks run, only when that buffer is full. So streams must
        not bypass it.
        """
        head, self._unsent_head = self._unsent_head, b""
        super().writeSequence([head, *iovec])

    def requestDone(self, request: Any) -> None:
        if self._unsent_head:  # the response has no body
            self.write(b"")
        super().requestDone(request)

    def discard_and_close(self, bytes_max: int) -> None:
        """Discard the rest of the request's body as it arrives, and close the connection after the response.

        It is closed once ``bytes_max`` bytes are discarded, or after :data:`LINGER_S` seconds.
        """
        self.persistent = False
        self._bytes_to_discard = bytes_max

    def lineReceived(self, line: bytes) -> None:
        self.last_line = line
        super().lineReceived(line)

    def rawDataReceived(self, data: bytes) -> None:
        if self._bytes_to_discard is None:
            super().rawDataReceived(data)
            return
        self._bytes_to_discard -= len(data)
        if self._bytes_to_discard <= 0:
            if self._is_lingering:
                self.loseConnection()
            else:
                cast("Any", self.transport).pauseProducing()  # until the response is sent

    def loseConnection(self) -> None:
        if self._is_lingering or (self._bytes_to_discard or 0) <= 0:
            super().loseConnection()
        else:
            self._is_lingering = True
            asyncio.get_running_loop().call_later(LINGER_S, self.loseConnection)


class Factory(http_protocol.HTTPFactory):
    protocol: Any = Channel

    def buildProtocol(self, addr: Any) -> Any:
        """Build a connection's protocol as Twisted does. Daphne's method would replace our request class."""
        return http.HTTPFactory.buildProtocol(self, addr)

    def acceptableProtocols(self) -> list[bytes]:
        """Offer only HTTP/1.1 in the TLS handshake, because this module's limits do not cover HTTP/2.

        The list must not be empty, or a browser's handshake would fail.
        """
        return [b"http/1.1"]

    def log(self, request: Any) -> None:
        """Do nothing. Twisted would format a line for an access log that Daphne discards."""


class Server(server.Server):
    endpoints: list[str]

    def run(self) -> None:
        # Daphne would listen with a factory of its own.
        descriptions, self.endpoints = self.endpoints, []
        for description in descriptions:
            listening = serverFromString(reactor, description).listen(Factory(self))
            listening.addCallbacks(self.listen_success, self.listen_error)
        if signals.is_ignored(signal.SIGTERM):  # Twisted handles it in any case
            cast("Any", reactor).callWhenRunning(signal.signal, signal.SIGTERM, signal.SIG_IGN)
        super().run()

    def listen_success(self, port: Any) -> None:
        self._listener = port
        super().listen_success(port)

    async def listen_once_local(
        self, addresses: Sequence[Address], endpoint: Callable[[str, int], str]
    ) -> None:
        """Wait until this machine has one of ``addresses``, and then listen there too."""
        reported = ""
        while True:
            try:
                if address := await asyncio.to_thread(first_local, addresses):
                    host, port = await asyncio.to_thread(listen_address, address[0]), address[1]
                    await self._add_listener(host, port, endpoint(host, port))
                    _log.warning("the site now listens on %s:%d", host, port)
                    return
            except (CannotListenError, OSError) as error:
                if str(error) != reported:
                    _log.error("the site cannot listen on the address of its URL yet: %s", error)
                reported = str(error)
            await asyncio.sleep(ADDRESS_POLL_S)

    async def _add_listener(self, host: str, port: int, description: str) -> None:
        loop = asyncio.get_running_loop()
        overlaps = (host, port) == (ALL_INTERFACES, self._listener.getHost().port)
        if overlaps:
            await self._listener.stopListening().asFuture(loop)
        try:
            await serverFromString(reactor, description).listen(Factory(self)).asFuture(loop)
        except CannotListenError:
            if overlaps:
                self._listener.startListening()
            raise

    def create_application(self, protocol: Any, scope: dict[str, Any]) -> Any:
        if scope["type"] == "websocket":
            scope[TRANSPORT_KEY] = protocol.transport
        else:  # Daphne drops a header with an underscore. A caller must learn that it protects nothing.
            names = [name.lower() for name, _ in protocol.requestHeaders.getAllRawHeaders() if b"_" in name]
            scope["headers"] += [(name, b"") for name in names if SIMILAR_NAME in name]
        queue = super().create_application(protocol, scope)
        self.connections[protocol]["application_instance"].add_done_callback(partial(self._forget, protocol))
        return queue

    def _forget(self, protocol: Any, task: asyncio.Task[None]) -> None:
        """Remove an answered request from Daphne's table of connections at once.

        Daphne would keep it for up to a second, and that many live objects set off garbage collections.
        """
        is_answered = isinstance(protocol, BoundedRequest) and protocol.finished
        if is_answered and not task.cancelled() and task.exception() is None:  # Daphne logs an exception
            self.connections.pop(protocol, None)

    async def handle_reply(self, protocol: Any, message: dict[str, Any]) -> None:
        """The ASGI ``send``. For a streamed response, it waits until the client can take more."""
        try:
            await super().handle_reply(protocol, message)
        except Disconnected:  # a websocket's peer has begun to close, which its consumer learns next
            return
        if message.get("more_body") and isinstance(protocol, BoundedRequest):
            await protocol.wait_until_writable()


class CommandLine(cli.CommandLineInterface):
    """Daphne's command line. Django must be set up before this module is imported."""

    server_class = Server
    failure = ""
    """Why the server has stopped without being asked to, such as a deleted data folder; otherwise ""."""

    def stop_once_deleted(self, folder: Path) -> None:
        """Make the server stop when ``folder`` is deleted. Call this before ``run``."""
        held = bank_folder.HeldFolder(folder)

        async def watch() -> None:
            self.failure = await held.until_deleted()
            cast("Server", self.server).stop()

        def begin() -> None:
            self._watching = asyncio.create_task(watch())

        cast("Any", reactor).callLater(0, begin)

    def listen_later(self, addresses: Sequence[Address], endpoint: Callable[[str, int], str]) -> None:
        """Also listen on one of ``addresses``, as soon as this machine has it. Call this before ``run``.

        ``endpoint`` describes a host and a port in Twisted's notation.
        """

        def begin() -> None:
            server = cast("Server", self.server)
            self._waiting = asyncio.create_task(server.listen_once_local(addresses, endpoint))

        cast("Any", reactor).callLater(0, begin)
