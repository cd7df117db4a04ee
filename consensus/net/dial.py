"""Opens a websocket connection to a node or to the Django site."""

import asyncio
import logging
import ssl
from typing import Final

from websockets.client import ClientProtocol
from websockets.exceptions import InvalidStatus
from websockets.uri import parse_uri

from consensus.net import sockets
from consensus.net.tls import explain_tls_error
from consensus.net.wire import QUEUE_BYTES_MAX, OnFrame, OnLost, Wire
from consensus.protocol import codec
from consensus.protocol.messages.control import Role

ROLE_HEADER: Final = "Paxos-Bank-Role"
_protocol_log = logging.getLogger("consensus.net.wire.protocol")
_protocol_log.setLevel(logging.WARNING)


class DialError(Exception):
    """The other end refused the handshake, or does not speak this protocol."""


async def dial(
    host: str,
    port: int,
    secret: str,
    on_frame: OnFrame,
    on_lost: OnLost,
    *,
    path: str = "/",
    tls: ssl.SSLContext | None = None,
    queue_bytes_max: int = QUEUE_BYTES_MAX,
    role: Role = Role.CLIENT,
) -> Wire:
    """Connect to a node or the site, and perform the websocket handshake.

    ``role`` must match the role in the ``Hello`` message that the caller sends next. The node needs the role
    as early as the handshake: when it has too many connections, it refuses clients but still accepts peers
    and operators.

    ``on_frame`` is called for each received frame. ``on_lost`` is called when the connection closes, but only
    after this function has returned. There is no timeout; wrap the call in ``asyncio.timeout``.

    Raises:
        OSError: the address refuses connections, or the connection broke.
        DialError: the handshake or the certificate was rejected; the message gives the reason.
    """
    scheme = "ws" if tls is None else "wss"
    url_host = f"[{host}]" if ":" in host else host  # an IPv6 address needs brackets
    protocol = ClientProtocol(
        parse_uri(f"{scheme}://{url_host}:{port}{path}"), max_size=codec.FRAME_BYTES_MAX, logger=_protocol_log
    )
    request = protocol.connect()
    request.headers["Authorization"] = f"Bearer {secret}"
    request.headers[ROLE_HEADER] = role
    protocol.send_request(request)
    loop = asyncio.get_running_loop()
    handshake: asyncio.Future[None] = loop.create_future()

    lost_reason = ""
    has_returned = False  # whether dial() has returned the connection to its caller

    def handle_lost(reason: str) -> None:
        nonlocal lost_reason
        if has_returned:
            on_lost(reason)
        elif not handshake.done():  # lost during the handshake
            handshake_error = protocol.handshake_exc
            if handshake_error is None and tls is None:
                reason += " without an answer; if it uses TLS, this host needs the same topology file"
            error = ConnectionError(reason) if handshake_error is None else _dial_error(handshake_error)
            handshake.set_exception(error)
        else:  # lost after the handshake, but before dial() could return
            lost_reason = reason

    def on_open() -> None:
        if not handshake.done():
            handshake.set_result(None)

    wire = Wire(protocol, on_frame, handle_lost, queue_bytes_max=queue_bytes_max)
    wire.on_open = on_open
    sock = await sockets.connect(host, port)
    try:
        await loop.create_connection(lambda: wire, sock=sock, ssl=tls, server_hostname=host if tls else None)
        await handshake
    except ssl.SSLError as error:
        handshake.cancel()
        raise DialError(explain_tls_error(error, host)) from error
    except BaseException:
        handshake.cancel()
        wire.abort("given up")
        raise
    finally:
        # uvloop closes the descriptor itself, and does not tell ``sock`` if the connection breaks at once.
        # When collected, ``sock`` would close whatever has that number by then: another link, or the journal.
        if not isinstance(loop, asyncio.BaseEventLoop):
            sock.detach()
    if lost_reason:
        raise ConnectionError(lost_reason)
    has_returned = True
    return wire


def _dial_error(handshake_error: Exception) -> Exception:
    if isinstance(handshake_error, InvalidStatus):
        status = handshake_error.response.status_code
        text = bytes(handshake_error.response.body or b"").decode(errors="replace").strip()
        return DialError(f"refused with status {status}: {text[:200]}")
    return DialError(str(handshake_error))
