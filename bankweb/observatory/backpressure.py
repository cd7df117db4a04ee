"""Requests fewer reports from nodes while this process is too busy for them.

A node's trace reports and its answers to requests share one socket. If the site is short of CPU time, answers
queue behind reports and time out. Every second, this module sends a short request to the node that reported
most recently. If several answers in a row are late while reports keep arriving, the site is overloaded. The
nodes then leave out per-slot and per-transaction events for a while. They still send exact counts and events
about nodes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from bankweb.orchestration.node_connections import connections

EVERY_S: Final = 1.0
LATE_S: Final = 1.0
LATE_IN_A_ROW: Final = 2
"""The number of late answers in a row after which fewer reports are requested."""
HOLD_MIN_S: Final = 5.0
HOLD_MAX_S: Final = 60.0
"""Cap on the throttling period, which doubles each time full reports overload the site again."""
NOTICES: Final = {
    True: "The site is short of CPU time: slots and most transactions are only counted, not shown",
    False: "Individual slots and transactions are shown again",
}
"""The notice for pages when throttling is switched on (True) or off (False)."""


class Backpressure:
    """Decides whether nodes send fewer reports. ``on`` is true while they do.

    Args:
        changed: called each time ``on`` changes.
    """

    def __init__(self, changed: Callable[[], None], now: Callable[[], float] = time.monotonic) -> None:
        self.on = False
        self._on_change = changed
        self._now = now
        self._changed_at = now() - HOLD_MAX_S
        self._late_count = 0
        self._hold_s = HOLD_MIN_S
        """The minimum duration of the current throttling period."""

    def look(self, *, late: bool) -> None:
        """Record whether an answer was late."""
        since_change_s = self._now() - self._changed_at
        self._late_count = self._late_count + 1 if late else 0
        if self._late_count >= LATE_IN_A_ROW and not self.on:
            was_throttled_recently = since_change_s < HOLD_MAX_S
            self._hold_s = min(HOLD_MAX_S, 2 * self._hold_s) if was_throttled_recently else HOLD_MIN_S
            self._set_throttling(on=True)
        elif self.on and not late and since_change_s >= self._hold_s:
            self._set_throttling(on=False)

    def _set_throttling(self, *, on: bool) -> None:
        self.on, self._changed_at = on, self._now()
        self._on_change()
        connections().on_event({"k": "mark", "text": NOTICES[on]})

    async def watch(self) -> None:
        """Check every second. After cancellation, nodes send full reports again."""
        try:
            while True:
                self.look(late=await is_late())
                await asyncio.sleep(EVERY_S)
        finally:
            self.on = False


async def is_late() -> bool:
    """Send a probe, and return whether it timed out although the node's reports kept arriving."""
    connected = [view for view in connections().nodes.values() if view.connection is not None]
    if not connected:
        return False
    view = max(connected, key=lambda view: view.reported_at)
    reports_before = view.reports
    answer = await connections().ask(view.node, "clock", deadline_s=LATE_S)
    return answer is None and view.reports > reports_before
