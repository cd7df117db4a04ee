"""The Unix socket through which the Django site and scripts control the supervisor.

Each request and each response is one line of JSON:

* A request is ``{"op": "kill|restart|pause|resume", "node": 3}`` or ``{"op": "status"}``.
  ``{"op": "grow", "key": "…"}`` begins to add a cluster (:mod:`~consensus.supervisor.growth`).
  ``{"op": "start-over", "key": "<the bank's identity>"}`` replaces the bank by a new one
  (:mod:`~consensus.supervisor.start_over`); ``{"op": "answered"}`` then says that the site may be stopped.
* A response is ``{"ok": true, "body": …}`` or ``{"ok": false, "error": "<the reason>"}``.

The socket has mode 0600, so only the owner of the bank's data folder can use it.
"""

import asyncio
import contextlib
import inspect
import json
import os
import socket
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

LINE_BYTES_MAX: Final = 1 << 16
_PATH_BYTES_MAX: Final = 100
"""The longest socket path that is used directly. A longer one is reached through a symlink.

The limit comes from ``sockaddr_un``, which holds only 104 bytes on macOS.
"""

type Handler = Callable[[dict[str, Any]], Any]
"""Executes a request, and returns the response body or an awaitable of it.

LookupError and ValueError become error responses.
"""


class ControlError(RuntimeError):
    """No supervisor responds, or it has refused the request; the text says why."""


class NoResponseError(ControlError):
    """No response came from the supervisor. It may still have executed the request."""


async def serve(path: Path, handler: Handler) -> asyncio.Server:
    path.unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        with _short_path(path) as address:
            previous_umask = os.umask(0o177)  # gives the socket mode 0600 from the start
            try:
                sock.bind(address)
            finally:
                os.umask(previous_umask)
        return await asyncio.start_unix_server(
            lambda reader, writer: _serve_client(reader, writer, handler), sock=sock, limit=LINE_BYTES_MAX
        )
    except OSError:
        sock.close()
        raise


async def ask(
    path: Path, op: str, node: int | None = None, *, timeout_s: float = 15.0, key: str = "", **more: int
) -> Any:
    """Send one request to the supervisor that listens on ``path``; returns the body of its response.

    Raises:
        NoResponseError: no supervisor responds.
        ControlError: the supervisor has refused the request.
    """
    request: dict[str, object] = {"op": op, **more} if node is None else {"op": op, "node": node}
    if key:
        request["key"] = key
    try:
        async with asyncio.timeout(timeout_s):
            with _short_path(path) as address:
                reader, writer = await asyncio.open_unix_connection(address, limit=LINE_BYTES_MAX)
            try:
                writer.write(json.dumps(request).encode() + b"\n")
                await writer.drain()
                response = json.loads(await reader.readline())
            finally:
                writer.close()
    except (OSError, TimeoutError, ValueError) as error:
        reason = str(error) or type(error).__name__
        raise NoResponseError(
            f"no supervisor answers at {path}: {reason}; start the bank with runbank"
        ) from error
    if not response.get("ok"):
        raise ControlError(str(response.get("error", "the supervisor refused without a reason")))
    return response.get("body")


async def _serve_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, handler: Handler) -> None:
    try:
        while line := await reader.readline():
            writer.write(json.dumps(await _execute_request(line, handler)).encode() + b"\n")
            await writer.drain()
    except ValueError:  # the line is too long, so the start of the next request cannot be found
        writer.write(b'{"ok": false, "error": "line too long"}\n')
    except OSError:
        return  # the other end has disconnected
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _execute_request(line: bytes, handler: Handler) -> dict[str, Any]:
    try:
        request = json.loads(line)
        if not isinstance(request, dict):
            raise ValueError("a request is a JSON object")
        body = handler(request)
        return {"ok": True, "body": await body if inspect.isawaitable(body) else body}
    except (LookupError, ValueError, OSError) as error:
        # Prefer the plain message, because str() of a KeyError would put quotes around it.
        text = error.args[0] if error.args and isinstance(error.args[0], str) else str(error)
        return {"ok": False, "error": text}


@contextlib.contextmanager
def _short_path(path: Path) -> Iterator[str]:
    """Yield the socket's path. If it does not fit a socket address, shorten it with a temporary symlink."""
    if len(os.fsencode(path)) <= _PATH_BYTES_MAX:
        yield str(path)
        return
    with tempfile.TemporaryDirectory(prefix="paxos-bank-") as folder:
        symlink = Path(folder) / "d"  # one letter, to keep the path short
        symlink.symlink_to(path.parent.absolute())
        yield str(symlink / path.name)
