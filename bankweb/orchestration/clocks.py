"""Measures how far each node's wall clock is from the site's, to bound the error of event timestamps.

The site requests a node's time, and the node reads its clock somewhere between request and answer. The offset
is the node's time minus the midpoint of that interval, with an error of at most half the round trip
(Cristian, Probabilistic clock synchronization, 1989). The measurement with the shortest round trip is the
most accurate.
"""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable
from functools import cache
from typing import Any, Final, NamedTuple

from bankweb.orchestration.node_connections import connections
from consensus.protocol.types import NodeId

_log = logging.getLogger(__name__)

MEASUREMENT_INTERVAL_S: Final = 5.0
READINGS_MAX: Final = 12
"""The number of readings kept per node, one minute's worth. Older ones are stale, because clocks drift."""
ASK_DEADLINE_S: Final = 1.0


class Reading(NamedTuple):
    """One measurement: the node's clock is ``offset_us`` ahead of the site's, give or take ``within_us``."""

    offset_us: int
    within_us: int

    @property
    def error_us(self) -> int:
        """The greatest possible difference between the clocks."""
        return abs(self.offset_us) + self.within_us

    def document(self) -> dict[str, float]:
        return {"offset_ms": self.offset_us / 1e3, "within_ms": self.within_us / 1e3}


class Clocks:
    def __init__(self, wall_us: Callable[[], int] = lambda: time.time_ns() // 1_000) -> None:
        self._wall_us = wall_us
        self._task: asyncio.Task[None] | None = None
        self._readings: dict[NodeId, deque[Reading]] = {}

    def reading(self, node: NodeId) -> Reading | None:
        """The most accurate reading of the last minute, or None."""
        return min(self._readings.get(node, ()), key=lambda reading: reading.within_us, default=None)

    async def read(self, node: NodeId) -> None:
        """Request a node's time once, and store the reading.

        If there is no valid answer, the node's oldest reading is dropped, so that stale readings expire.
        """
        sent_us = self._wall_us()
        body: Any = await connections().ask(node, "clock", deadline_s=ASK_DEADLINE_S)
        answered_us = self._wall_us()
        readings = self._readings.setdefault(node, deque(maxlen=READINGS_MAX))
        has_node_time = isinstance(body, dict) and type(body.get("wall_us")) is int
        site_clock_went_back = answered_us < sent_us
        if not has_node_time or site_clock_went_back:
            if readings:
                readings.popleft()
            return
        half_round_trip_us = (answered_us - sent_us + 1) // 2
        midpoint_us = sent_us + half_round_trip_us
        readings.append(Reading(offset_us=body["wall_us"] - midpoint_us, within_us=half_round_trip_us))

    async def begin(self) -> None:
        if self._task is None:
            self._task = asyncio.create_task(self._measure_forever(), name="clocks")

    async def _measure_forever(self) -> None:
        while True:
            try:
                for node in connections().nodes:
                    await self.read(node)
            except Exception:
                _log.exception("the clocks of the nodes could not be measured")
            await asyncio.sleep(MEASUREMENT_INTERVAL_S)

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)


@cache
def clocks() -> Clocks:
    return Clocks()
