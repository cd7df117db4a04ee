"""Reads a site's event stream, the websocket ``/ws/live/``, until standard input is closed.

Benchmarks use it in place of a browser. It prints ``reading`` once it is connected. At the end it prints the
number of frames, their total size in bytes, and the 95th percentile of the events' age in ms.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import time
from statistics import median
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

import msgspec
import uvloop
from websockets.asyncio.client import ClientConnection, connect

ACK_EVERY: Final = 10
FRAME_BYTES_MAX: Final = 64 << 20
PATH: Final = "/ws/live/"
OPENING_MAX: Final = 10
"""Maximum number of connections being opened at the same time."""


class _Event(msgspec.Struct):
    ts: int


class _Frame(msgspec.Struct):
    """The fields of a frame that this reader needs. ``f`` is the frame number."""

    f: int
    events: list[_Event]


class Counts:
    """Frames, bytes and event ages, across all connections."""

    def __init__(self) -> None:
        self.frames = 0
        self.bytes = 0
        self._ages_ms: list[float] = []
        self._decoder = msgspec.json.Decoder(_Frame)
        self._frame_timestamps_us: dict[int, float] = {}
        """Median event timestamp by frame number; all connections receive the same frames."""

    def add(self, data: bytes) -> int:
        """Count a frame; returns its number, -1 if it has none."""
        self.frames += 1
        self.bytes += len(data)
        # The number is in the first bytes of a frame: {"type":"frame","f":12,…
        _, _, rest = data[:60].partition(b'"f":')
        if not rest:
            return -1
        number = int(rest.split(b",", 1)[0])
        if number not in self._frame_timestamps_us:
            events = self._decoder.decode(data).events
            self._frame_timestamps_us[number] = median(event.ts for event in events) if events else 0.0
        if self._frame_timestamps_us[number]:
            self._ages_ms.append(time.time_ns() / 1e6 - self._frame_timestamps_us[number] / 1e3)
        return number

    @property
    def age_ms(self) -> float:
        """The 95th percentile of the age of events when they were read; 0 if there were none."""
        ages = sorted(self._ages_ms)
        return ages[int(0.95 * len(ages))] if ages else 0.0


async def read(url: str, level: int, sockets: int = 1) -> Counts:
    """Read from the site at ``url``, which includes the token, over ``sockets`` connections."""
    site = urlsplit(url)
    (token,) = parse_qs(site.query)["token"]
    counts = Counts()
    opening = asyncio.Semaphore(OPENING_MAX)

    async def read_socket(opened: asyncio.Event) -> None:
        async with opening:
            socket = await connect(
                f"ws://{site.netloc}{PATH}",
                additional_headers={"Authorization": f"Token {token}"},
                max_size=FRAME_BYTES_MAX,
                compression=None,
                ping_interval=None,
            )
        async with socket:
            if level > 1:
                await socket.send(json.dumps({"type": "watch", "level": level}))
            opened.set()
            await _receive_frames(socket, counts)

    async with asyncio.TaskGroup() as group:
        opened_signals = [asyncio.Event() for _ in range(sockets)]
        readers = [group.create_task(read_socket(signal)) for signal in opened_signals]
        for signal in opened_signals:
            await signal.wait()
        print("reading", flush=True)  # noqa: T201  (the parent waits for this line)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
        for reader in readers:
            reader.cancel()
    return counts


async def _receive_frames(socket: ClientConnection, counts: Counts) -> None:
    """Receive and count frames forever, and acknowledge every ``ACK_EVERY``-th one."""
    received = 0
    while True:
        data: Any = await socket.recv(decode=False)
        number = counts.add(data)
        received += 1
        if received % ACK_EVERY == 0 and number >= 0:
            await socket.send(json.dumps({"type": "ack", "f": number}))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.cli.live_reader", description=__doc__)
    parser.add_argument(
        "url", nargs="?", help="URL of the site, with its token (default: the first line of stdin)"
    )
    parser.add_argument("--level", type=int, choices=(1, 2), default=1)
    parser.add_argument("--sockets", type=int, default=1, help="connections that read (1)")
    options = parser.parse_args()
    url = options.url or sys.stdin.readline().strip()
    counts = uvloop.run(read(url, options.level, options.sockets))
    print(counts.frames, counts.bytes, round(counts.age_ms))  # noqa: T201
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
