"""Starts a bank and its site with ``manage.py runbank``, as a user would, and sends REST requests to it."""

import asyncio
import json
import os
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

from websockets.asyncio.client import connect

from consensus.client.rest import RestApi
from consensus.supervisor import served_bank
from consensus.supervisor.folder import DataFolder
from tests.children import children_running

ROOT = Path(__file__).parents[2]
WAIT_S = 60.0


class RunningBank:
    """A running ``runbank`` process, with access to its REST API and its child processes."""

    def __init__(self, pid: int, folder: DataFolder) -> None:
        self.pid = pid
        self.url = folder.url_path.read_text(encoding="utf-8").strip()
        # ``base`` is the scheme, host and port of the site.
        self.base, _, self.token = self.url.partition("/?token=")

    def rest(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        """Send a request to ``/api/<path>``. Returns the HTTP status and the decoded JSON body."""
        response = RestApi(self.base, self.token).send(method, path, body, headers, timeout_s=20)
        return response.status, json.loads(response.data or b"null")

    def page(self, path: str) -> str:
        """The text at ``path``, as a browser gets it after signing in."""
        browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
        browser.open(self.url, timeout=WAIT_S).close()
        with browser.open(self.base + path, timeout=WAIT_S) as response:
            return str(response.read().decode())

    def children(self) -> list[int]:
        """The pids of the workers (the node processes), their fork server and the site."""
        return children_running("", self.pid)

    def workers(self) -> list[int]:
        """The pids of the workers only."""
        return children_running("consensus.node", self.pid)

    def site_pid(self) -> int | None:
        """None while the site is not running."""
        return next(iter(children_running("runsite", self.pid)), None)


def first_live_message(base_url: str, token: str, tls_context: ssl.SSLContext) -> Any:
    """The first message of ``/ws/live/`` at an ``https`` URL.

    The blocking client of websockets reads and writes one TLS socket from two threads, and now and then
    loses its request.
    """

    async def receive() -> Any:
        url = f"{base_url.replace('https', 'wss', 1)}/ws/live/"
        headers = {"Authorization": f"Token {token}"}
        async with (
            asyncio.timeout(WAIT_S),
            connect(
                url, ssl=tls_context, additional_headers=headers, proxy=None, open_timeout=None, max_size=None
            ) as websocket,
        ):
            return json.loads(await websocket.recv())

    return asyncio.run(receive())


def until[Result](condition: Callable[[], Result], what: str) -> Result:
    """Poll ``condition`` until it returns a true value, and return that value.

    ``what`` describes the condition in the message of a timeout.
    """
    deadline = time.monotonic() + WAIT_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out after {WAIT_S:g} s while waiting until: {what}"
        time.sleep(0.05)
    return result


@contextmanager
def runbank(data_dir: Path, *options: str) -> Iterator[RunningBank]:
    """Run ``manage.py runbank`` until the block ends. Then send SIGTERM and check that it exits cleanly."""
    with served_bank.runbank(data_dir, "--no-ambient", *options, environment=os.environ) as (_, child):
        assert child.pid is not None
        yield RunningBank(child.pid, DataFolder(data_dir))
    assert child.exit_status == 0, child.tail(50)
