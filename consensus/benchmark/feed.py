"""Replays recorded transfers by handing each one to the clients shortly before it is due.

Only the next few transfers are in memory, so the file of transfers can be much larger than memory. The
clients are grouped in *streams*, each of which has one connection.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from consensus.benchmark.due import Due
from consensus.benchmark.pace import Pace
from consensus.benchmark.stream import Stream
from consensus.client.routing import Directory
from consensus.protocol.types import ClusterId

AHEAD_S: Final = 0.05
"""How long before its due time a transfer is handed to a stream."""
WAITING_MAX: Final = 5_000
"""Maximum number of transfers waiting for a free client, across all streams. The rest stay on disk."""


class Backlog(Pace):
    """The transfers that one stream has not started yet, in order of time.

    A backlog serves as the stream's ``Pace``, which is the schedule that the stream follows.
    ``on_take`` is called each time the stream takes a transfer from the backlog.
    """

    def __init__(self, on_take: Callable[[], None]) -> None:
        super().__init__(())
        self._transfers: deque[Due] = deque()
        self._on_take = on_take

    @property
    def next(self) -> Due | None:
        return self._transfers[0] if self._transfers else None

    def take(self) -> Due:
        due = self._transfers.popleft()
        self._on_take()
        return due

    def add(self, due: Due) -> None:
        self._transfers.append(due)


class Feed:
    """Distributes the transfers of one load generator process among its streams.

    Args:
        dues: the transfers with their due times, in order of time.
        streams: the streams of the load. Each is connected to one cluster, and gets transfers that this
            cluster coordinates.
        directory: maps accounts to clusters.
    """

    def __init__(self, dues: Iterator[Due], streams: Sequence[Stream], directory: Directory) -> None:
        self._scheduled_transfers = dues
        self._directory = directory
        self._waiting_count = 0
        self._has_room = asyncio.Event()
        self._all_streams = [(stream, Backlog(self._on_transfer_started)) for stream in streams]
        self._streams_by_cluster: dict[ClusterId, list[tuple[Stream, Backlog]]] = {}
        for stream, backlog in self._all_streams:
            stream.pace = backlog
            self._streams_by_cluster.setdefault(stream.cluster, []).append((stream, backlog))

    async def run(self, begin_s: float) -> None:
        """Hand out every transfer; the first is due at ``begin_s`` on the monotonic clock."""
        for number, due in enumerate(self._scheduled_transfers):
            wait_s = begin_s + due.at_s - AHEAD_S - time.monotonic()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            while self._waiting_count >= WAITING_MAX:
                self._has_room.clear()
                await self._has_room.wait()
            assert due.legs is not None
            # Any stream can reach any cluster; prefer one that is already connected to the coordinator.
            coordinator = self._directory.clusters_of(due.legs)[0]
            candidates = self._streams_by_cluster.get(coordinator, self._all_streams)
            stream, backlog = candidates[number % len(candidates)]  # round-robin
            self._waiting_count += 1
            was_empty = backlog.next is None
            backlog.add(due)
            if was_empty:
                stream.resume()

    def _on_transfer_started(self) -> None:
        self._waiting_count -= 1
        if self._waiting_count <= WAITING_MAX // 2:
            self._has_room.set()
