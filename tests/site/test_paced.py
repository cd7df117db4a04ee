"""A reader that does not read holds a bounded part of the site's memory, and loses nothing by being slow."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from autobahn.exception import Disconnected
from websockets.sync.client import connect

from bankweb.sockets import Paced
from tests.site.endless import MESSAGES, PIECE

TIMEOUT_S = 60


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    """Of a Daphne that serves ``endless.py``."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [sys.executable, "-m", "daphne", "-b", "127.0.0.1", "-p", str(port)]
    with subprocess.Popen([*command, "tests.site.endless:application"], env=dict(os.environ)) as server:
        yield port
        server.kill()


def _state(port: int) -> tuple[str, int]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=TIMEOUT_S) as answer:
            state, _, sent = answer.read().decode().partition(" ")
            return state, int(sent)
    except OSError:
        return "starts", 0


def _wait(port: int, *states: str) -> tuple[str, int]:
    deadline = time.monotonic() + TIMEOUT_S
    while (told := _state(port))[0] not in states:
        assert time.monotonic() < deadline, told
        time.sleep(0.05)
    return told


@pytest.mark.long
def test_messages_wait_for_a_reader_that_does_not_read(port: int) -> None:
    _wait(port, "idle")
    with connect(f"ws://127.0.0.1:{port}/", max_queue=1, compression=None) as client:
        state, sent = _wait(port, "waits", "done")
        assert (state, sent < MESSAGES) == ("waits", True), "what the system's buffers take, and no more"
        received = sum(len(message) for message in client)
    assert received == MESSAGES * len(PIECE)


async def test_a_message_to_a_closing_socket_is_dropped() -> None:
    """Daphne raises between the peer's close frame and the disconnect message."""
    daphne = AsyncMock(side_effect=Disconnected("Attempt to send on a closed protocol"))

    async def application(scope, receive, send) -> None:
        for _ in range(2):
            await send({"type": "websocket.send", "bytes": b"status"})

    await Paced(application)({}, None, partial(daphne, Mock()))
    assert daphne.await_count == 2
