"""A proxy in front of the site that replays captured trace events to its pages, for ``make bench-ui``.

HTTP requests pass through unchanged. Only the websocket that streams live events is served by the proxy.

The proxy uses a real websocket, so that a page does the same work as it would for a user. Intercepting the
websocket with Playwright would take more time than the page's own work.
"""

import asyncio
import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

from websockets.asyncio.client import connect
from websockets.asyncio.server import ServerConnection, serve
from websockets.exceptions import ConnectionClosed
from websockets.typing import Origin

HOST = "127.0.0.1"
LIVE_SOCKET_REQUEST = b"GET /ws/live/"
CHUNK_BYTES = 1 << 16


class ReplayProxy:
    """A proxy for the site at ``url``. It sends ``events`` to each connected page in an endless loop.

    The events are sent in frames (websocket messages) of ``per_frame`` events each. While the proxy is
    running, the attribute :attr:`url` holds the address of the proxy, not that of the site.
    """

    def __init__(self, url: str, events: list[dict[str, Any]], per_frame: int, frames_per_s: int) -> None:
        self._site_host_port = urlsplit(url).netloc
        # Encoding every event anew would take a third of a core from the browser that is being measured.
        self._encoded_events = [_without_order(event) for event in events]
        self._events_per_frame = per_frame
        self._frames_per_s = frames_per_s
        self._loop: asyncio.AbstractEventLoop | None = None
        self.url = ""

    @contextlib.contextmanager
    def running(self) -> Iterator[ReplayProxy]:
        listening_event, stop_event = threading.Event(), asyncio.Event()
        thread = threading.Thread(target=lambda: asyncio.run(self._serve(listening_event, stop_event)))
        thread.start()
        listening_event.wait()
        try:
            yield self
        finally:
            assert self._loop is not None
            self._loop.call_soon_threadsafe(stop_event.set)
            thread.join()

    async def _serve(self, listening_event: threading.Event, stop_event: asyncio.Event) -> None:
        async with serve(self._serve_page, HOST, 0, compression=None) as replay_server:
            replay_port = replay_server.sockets[0].getsockname()[1]
            proxy = await asyncio.start_server(lambda *streams: self._forward(replay_port, *streams), HOST, 0)
            self.url = f"http://{HOST}:{proxy.sockets[0].getsockname()[1]}"
            self._loop = asyncio.get_running_loop()
            listening_event.set()
            await stop_event.wait()
            proxy.close()

    async def _forward(
        self, replay_port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Forward one connection to the replay server if it requests the live websocket, else to the site."""
        first_chunk = await reader.read(CHUNK_BYTES)
        host, port = self._site_host_port.split(":")
        if first_chunk.startswith(LIVE_SOCKET_REQUEST):
            port = str(replay_port)
        upstream_reader, upstream_writer = await asyncio.open_connection(host, int(port))
        upstream_writer.write(first_chunk)
        # Connections that the browser still has open are cancelled when the thread's event loop shuts down.
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(_copy(reader, upstream_writer), _copy(upstream_reader, writer))

    async def _serve_page(self, page: ServerConnection) -> None:
        """Send a page the real site's keyframe (a snapshot of the state), and then replay the events."""
        assert page.request is not None
        address = f"ws://{self._site_host_port}/ws/live/"
        origin = Origin(f"http://{self._site_host_port}")
        headers = {"Cookie": page.request.headers["Cookie"]}
        async with connect(address, origin=origin, additional_headers=headers, max_size=None) as site:
            keyframe = json.loads(await site.recv())
        assert keyframe["type"] == "key", keyframe["type"]
        drain_task = asyncio.ensure_future(_drain(page))
        with contextlib.suppress(ConnectionClosed):
            await page.send(json.dumps(keyframe))
            await self._replay(page, sequence_number=keyframe["q"])
        await drain_task

    async def _replay(self, page: ServerConnection, sequence_number: int) -> None:
        """Send the events in an endless loop, timestamped anew and numbered from ``sequence_number + 1``."""
        events = itertools.cycle(self._encoded_events)
        started_at = time.monotonic()
        for frame_number in itertools.count():
            await asyncio.sleep(started_at + frame_number / self._frames_per_s - time.monotonic())
            now_us = time.time_ns() // 1_000
            batch = []
            for event in itertools.islice(events, self._events_per_frame):
                sequence_number += 1
                batch.append(f'{{{event},"q":{sequence_number},"ts":{now_us}}}')
            await page.send(f'{{"type":"frame","f":{frame_number},"events":[{",".join(batch)}],"dropped":0}}')


def _without_order(event: dict[str, Any]) -> str:
    """The event's fields other than its number and time, as JSON without the braces."""
    fields = {name: value for name, value in event.items() if name not in ("q", "ts")}
    return json.dumps(fields, separators=(",", ":"))[1:-1]


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):
        while chunk := await reader.read(CHUNK_BYTES):
            writer.write(chunk)
            await writer.drain()
    writer.close()


async def _drain(page: ServerConnection) -> None:
    with contextlib.suppress(ConnectionClosed):
        async for _ in page:
            pass
