"""The Unix socket through which the site and scripts control the supervisor, in JSON lines.

Request: ``{"op": "kill|restart|pause|resume|status", "node": 3}`` (``status`` takes no node). Response:
``{"ok": true, "body": …}`` or ``{"ok": false, "error": "sentence"}``. The socket's mode 0600 restricts access
to the owner of the data folder.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

LINE_BYTES_MAX: Final = 1 << 16
_PATH_BYTES_MAX: Final = 100
"""Longer socket paths are reached through a symlink: sockaddr_un holds only 104 bytes on macOS."""

Handler = Callable[[dict[str, Any]], Any]
"""Executes a request and returns the response body. LookupError and ValueError become error responses."""


class ControlError(RuntimeError):
    """No supervisor responds, or it has refused the request; the text says why."""


class SilentError(ControlError):
    """No supervisor responds. It may have executed the request."""


async def serve(path: Path, handler: Handler) -> asyncio.Server:
    """Listen on ``path``, replacing the socket of an earlier process.

    Raises:
        OSError: the folder cannot be written.
    """
    path.unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        with _short_path(path) as address:
            previous_umask = os.umask(0o177)  # the socket never exists with wider permissions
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


async def ask(path: Path, op: str, node: int | None = None, *, timeout_s: float = 15.0) -> Any:
    """Send one request to the supervisor that listens on ``path``; returns the body of its response.

    Raises:
        SilentError: no supervisor responds.
        ControlError: the supervisor has refused the request.
    """
    request = {"op": op} if node is None else {"op": op, "node": node}
    try:
        async with asyncio.timeout(timeout_s):
            with _short_path(path) as address:
                reader, writer = await asyncio.open_unix_connection(address, limit=LINE_BYTES_MAX)
            try:
                writer.write(json.dumps(request).encode() + b"\n")
                await writer.drain()
                answer = json.loads(await reader.readline())
            finally:
                writer.close()
    except (OSError, TimeoutError, ValueError) as error:
        reason = str(error) or type(error).__name__
        raise SilentError(
            f"no supervisor answers at {path}: {reason}; start the bank with runbank"
        ) from error
    if not answer.get("ok"):
        raise ControlError(str(answer.get("error", "the supervisor refused without a reason")))
    return answer.get("body")


async def _serve_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, handler: Handler) -> None:
    try:
        while line := await reader.readline():
            writer.write(json.dumps(_answer(line, handler)).encode() + b"\n")
            await writer.drain()
    except ValueError:  # the line is too long, so the next request cannot be found
        writer.write(b'{"ok": false, "error": "line too long"}\n')
    except OSError:
        return  # the other end has disconnected
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


def _answer(line: bytes, handler: Handler) -> dict[str, Any]:
    try:
        request = json.loads(line)
        if not isinstance(request, dict):
            raise ValueError("a request is a JSON object")
        return {"ok": True, "body": handler(request)}
    except (LookupError, ValueError, OSError) as error:
        text = error.args[0] if error.args and isinstance(error.args[0], str) else str(error)
        return {"ok": False, "error": text}


@contextlib.contextmanager
def _short_path(path: Path) -> Iterator[str]:
    """Yield a path to the socket that fits into a socket address, through a temporary symlink if needed."""
    if len(os.fsencode(path)) <= _PATH_BYTES_MAX:
        yield str(path)
        return
    with tempfile.TemporaryDirectory(prefix="paxos-bank-") as folder:
        link = Path(folder) / "d"
        link.symlink_to(path.parent.absolute())
        yield str(link / path.name)
