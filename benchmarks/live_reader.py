"""Reads a site's event stream, the websocket ``/ws/live/``, until standard input is closed.

Benchmarks use this program in place of a browser. It prints ``reading`` once it is connected. The events
arrive in numbered batches, called frames. At the end the program prints the number of frames, their total
size in bytes, and the 95th percentile of the events' age on arrival, in ms.
"""

import argparse
import asyncio
import json
import sys
import time
from collections.abc import Mapping
from http import HTTPStatus
from statistics import median
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qs, urlsplit

import msgspec
import uvloop
from websockets.asyncio.client import ClientConnection, connect

from consensus.client.rest import RestApi
from consensus.percentiles import percentile

ACK_EVERY: Final = 10
FRAME_BYTES_MAX: Final = 64 << 20
PATH: Final = "/ws/live/"
CONCURRENT_CONNECTS_MAX: Final = 10
POLL_TIMEOUT_S: Final = 30.0


class Subscription(NamedTuple):
    """What a page asks of the site while nobody touches it."""

    path: str = PATH
    polls: Mapping[str, float] = {}
    """The paths below ``/api/`` that it reads again and again, with the pause in seconds."""


PAGES: Final = {
    "stage": Subscription(f"{PATH}?sample=2"),
    "map": Subscription(f"{PATH}?sample=0", {"map/now/?shared=true": 1.0, "map/": 15.0}),
}


class _Event(msgspec.Struct):
    ts: int  # microseconds since 1970


class _Frame(msgspec.Struct):
    f: int  # the frame number
    events: list[_Event]


class Counts:
    def __init__(self) -> None:
        self.frames = 0
        self.bytes = 0
        self._ages_ms: list[float] = []
        self._decoder = msgspec.json.Decoder(_Frame)
        self._frame_timestamps_us: dict[int, float] = {}
        """The median event timestamp by frame number, or 0 for a frame without events.

        All connections receive the same frames, so this cache lets each frame be decoded only once.
        """

    def add(self, data: bytes) -> int:
        """Count a frame and return its frame number, or -1 if it has none."""
        self.frames += 1
        self.bytes += len(data)
        # The number is in the first bytes of a frame: {"type":"frame","f":12,…
        _, _, after_key = data[:60].partition(b'"f":')
        if not after_key:
            return -1
        frame_number = int(after_key.split(b",", 1)[0])
        if frame_number not in self._frame_timestamps_us:
            events = self._decoder.decode(data).events
            self._frame_timestamps_us[frame_number] = median(event.ts for event in events) if events else 0.0
        timestamp_us = self._frame_timestamps_us[frame_number]
        if timestamp_us:
            self._ages_ms.append(time.time_ns() / 1e6 - timestamp_us / 1e3)
        return frame_number

    @property
    def age_ms(self) -> float:
        return percentile(sorted(self._ages_ms), 95) if self._ages_ms else 0.0


async def read(url: str, level: int, sockets: int = 1, page: str | None = None) -> Counts:
    subscription = PAGES[page] if page else Subscription()
    url_parts = urlsplit(url)
    (token,) = parse_qs(url_parts.query)["token"]
    counts = Counts()
    connect_slots = asyncio.Semaphore(CONCURRENT_CONNECTS_MAX)

    async def read_socket(connected_signal: asyncio.Event) -> None:
        async with connect_slots:
            socket = await connect(
                f"ws://{url_parts.netloc}{subscription.path}",
                additional_headers={"Authorization": f"Token {token}"},
                max_size=FRAME_BYTES_MAX,
                compression=None,
                ping_interval=None,
            )
        async with socket:
            if level > 1:
                await socket.send(json.dumps({"type": "watch", "level": level}))
            connected_signal.set()
            await _receive_frames(socket, counts)

    async def poll(path: str, pause_s: float) -> None:
        while True:
            await asyncio.sleep(pause_s)
            await _get(url, path)

    for path in subscription.polls:  # as the page does while it loads
        await _get(url, path)
    async with asyncio.TaskGroup() as group:
        connected_signals = [asyncio.Event() for _ in range(sockets)]
        reader_tasks = [group.create_task(read_socket(signal)) for signal in connected_signals]
        reader_tasks += [group.create_task(poll(*entry)) for entry in subscription.polls.items()]
        for signal in connected_signals:
            await signal.wait()
        print("reading", flush=True)  # noqa: T201  (the parent waits for this line)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
        for reader_task in reader_tasks:
            reader_task.cancel()
    return counts


async def _get(url: str, path: str) -> None:
    status = await RestApi(url).status_of(path, POLL_TIMEOUT_S)
    if status != HTTPStatus.OK:
        raise RuntimeError(f"GET /api/{path} answered {status or 'nothing'}")


async def _receive_frames(socket: ClientConnection, counts: Counts) -> None:
    frame_count = 0
    while True:
        data: Any = await socket.recv(decode=False)
        frame_number = counts.add(data)
        frame_count += 1
        if frame_count % ACK_EVERY == 0 and frame_number >= 0:
            await socket.send(json.dumps({"type": "ack", "f": frame_number}))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.live_reader", description=__doc__)
    parser.add_argument(
        "url", nargs="?", help="URL of the site, with its token (default: the first line of stdin)"
    )
    parser.add_argument("--level", type=int, choices=(1, 2), default=1, help="level of detail (1)")
    parser.add_argument("--sockets", type=int, default=1, help="number of connections (1)")
    parser.add_argument("--page", choices=PAGES, help="subscribe and poll as this page does")
    options = parser.parse_args()
    url = options.url or sys.stdin.readline().strip()
    counts = uvloop.run(read(url, options.level, options.sockets, options.page))
    print(counts.frames, counts.bytes, round(counts.age_ms))  # noqa: T201
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
