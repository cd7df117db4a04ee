"""``Paced`` applies backpressure to websockets.

A client that stops reading ties up only a bounded amount of the site's memory, and it loses no messages.
"""

import os
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from websockets.sync.client import connect

from tests.site.endless import MESSAGES, PIECE

TIMEOUT_S = 60


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    """The port of a Daphne server that runs ``endless.py``, an application that floods its websocket."""
    with socket.create_server(("127.0.0.1", 0)) as probe_socket:
        port = probe_socket.getsockname()[1]
    program = (
        "import django; django.setup(); from bankweb.server import CommandLine; CommandLine.entrypoint()"
    )
    command = [sys.executable, "-c", program, "-b", "127.0.0.1", "-p", str(port)]
    environment = {
        **os.environ,
        "PAXOS_BANK_DATA": str(tmp_path),
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
    }
    with subprocess.Popen([*command, "tests.site.endless:application"], env=environment) as server:
        yield port
        server.kill()


def _fetch_progress(port: int) -> tuple[str, int]:
    """The application's state and the number of messages sent. The state is "starts" until it answers."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=TIMEOUT_S) as answer:
            state, _, sent_count = answer.read().decode().partition(" ")
            return state, int(sent_count)
    except OSError:
        return "starts", 0


def _wait_for_state(port: int, *states: str) -> tuple[str, int]:
    deadline = time.monotonic() + TIMEOUT_S
    while (progress := _fetch_progress(port))[0] not in states:
        assert time.monotonic() < deadline, progress
        time.sleep(0.05)
    return progress


@pytest.mark.long
def test_sending_blocks_until_the_client_reads(port: int) -> None:
    _wait_for_state(port, "idle")
    with connect(f"ws://127.0.0.1:{port}/", max_queue=1, compression=None) as client:
        state, sent_count = _wait_for_state(port, "waits", "done")
        assert (state, sent_count < MESSAGES) == ("waits", True), "sending blocks once the buffers are full"
        received_bytes = sum(len(client.recv(TIMEOUT_S)) for _ in range(MESSAGES))
    assert received_bytes == MESSAGES * len(PIECE)


CLOSING_SOCKET = """
import asyncio, django
from unittest.mock import Mock
from autobahn.exception import Disconnected
django.setup()
from bankweb.server import Server

closing = Mock(**{"handle_reply.side_effect": Disconnected("Attempt to send on a closed protocol")})
server = Server(application=None, endpoints=["unused"])
server.connections = {closing: {}}
asyncio.run(server.handle_reply(closing, {"type": "websocket.send", "bytes": b"status"}))
closing.handle_reply.assert_called_once()
"""
"""It runs in a process of its own, since importing Daphne installs Twisted's reactor."""


@pytest.mark.long
def test_message_to_a_closing_socket_is_dropped(tmp_path: Path) -> None:
    """Daphne's ``send`` raises after the peer's close frame, even before the disconnect message arrives."""
    settings = {"PAXOS_BANK_DATA": str(tmp_path), "DJANGO_SETTINGS_MODULE": "bankweb.settings.local"}
    subprocess.run([sys.executable, "-c", CLOSING_SOCKET], env=os.environ | settings, check=True)
