"""Throttles the nodes' trace reports while the site is too busy to process them.

A node sends its trace reports and its answers to requests over the same socket. If the site is short of CPU
time, answers queue behind reports and time out.

To detect this, the site sends a short request, the *probe*, every second to the node that reported most
recently. If several probes in a row time out while reports keep arriving, the site is overloaded. It then
asks the nodes to leave out the events of individual slots and transactions for a while. The nodes still send
exact counts, and events about the nodes themselves.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from bankweb.orchestration.node_connections import connections

EVERY_S: Final = 1.0
LATE_S: Final = 1.0
LATE_IN_A_ROW: Final = 2
HOLD_MIN_S: Final = 5.0
"""The shortest throttling period."""
HOLD_MAX_S: Final = 60.0
NOTICES: Final = {
    True: "The site is short of CPU time: slots and most transactions are only counted, not shown",
    False: "Individual slots and transactions are shown again",
}
"""The notice for pages when throttling is switched on (True) or off (False)."""


class Backpressure:
    """Decides when to throttle the reports. ``on`` is true while they are throttled.

    Args:
        changed: called each time ``on`` changes.
        now: the clock, in seconds.
    """

    def __init__(self, changed: Callable[[], None], now: Callable[[], float] = time.monotonic) -> None:
        self.on = False
        self._on_change = changed
        self._now = now
        self._changed_at = now() - HOLD_MAX_S
        self._late_count = 0
        self._throttle_period_s = HOLD_MIN_S
        """The minimum duration of the current throttling period."""

    def record_probe(self, *, late: bool) -> None:
        since_change_s = self._now() - self._changed_at
        self._late_count = self._late_count + 1 if late else 0
        if self._late_count >= LATE_IN_A_ROW and not self.on:
            was_throttled_recently = since_change_s < HOLD_MAX_S
            self._throttle_period_s = (
                min(HOLD_MAX_S, 2 * self._throttle_period_s) if was_throttled_recently else HOLD_MIN_S
            )
            self._set_throttling(on=True)
        elif self.on and not late and since_change_s >= self._throttle_period_s:
            self._set_throttling(on=False)

    def _set_throttling(self, *, on: bool) -> None:
        self.on, self._changed_at = on, self._now()
        self._on_change()
        connections().on_event({"k": "mark", "text": NOTICES[on]})

    async def watch(self) -> None:
        """Send a probe every second until cancelled. Cancellation ends the throttling."""
        try:
            while True:
                self.record_probe(late=await is_late())
                await asyncio.sleep(EVERY_S)
        finally:
            self.on = False


async def is_late() -> bool:
    """Send a probe, and return whether it timed out although the node's reports kept arriving."""
    connected_nodes = [
        node_view for node_view in connections().nodes.values() if node_view.connection is not None
    ]
    if not connected_nodes:
        return False
    probed_node = max(connected_nodes, key=lambda node_view: node_view.reported_at)
    report_count_before = probed_node.reports
    answer = await connections().ask(probed_node.node, "clock", deadline_s=LATE_S)
    return answer is None and probed_node.reports > report_count_before
