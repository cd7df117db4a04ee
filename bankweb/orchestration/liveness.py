"""Detects connected nodes that have stopped reporting, such as nodes on a machine without power.

A machine that loses its power or its network does not close its connections, and TCP retries for minutes. But
nodes report at least once a second, so a missing report reveals the failure. Two other causes of silence must
not count as a failure:

* The site's event loop was blocked, so it could not read the reports. Timeouts are therefore measured with
  :class:`UnblockedClock`, which excludes that time.
* The node is slow, for example on a busy laptop. The timeout therefore allows a report to be two seconds
  late. If a node reports again soon after it was declared down, it was only slow, and it gets a longer
  timeout for the next minute. This keeps a slow node from flapping between up and down. (A failure detector
  that was wrong should wait longer: Chandra and Toueg, 1996.)
"""

import time
from collections.abc import Callable
from typing import Final

CHECK_INTERVAL_S: Final = 0.25
SILENT_S: Final = 3.5
"""A node that has not reported for this long counts as down.

That allows 1 s between reports, 2 s for a report that is late, and 0.5 s for the network.
"""
WATCHED_SILENT_S: Final = 2.5
"""Replaces :data:`SILENT_S` as the timeout for a silent node while a user watches a live page.

It can be shorter, because nodes then report at least twice a second.
"""
SLOW_NODE_TIMEOUT_S: Final = 2 * SILENT_S
SLOW_NODE_PERIOD_S: Final = 60.0
"""After a node has reported late, :data:`SLOW_NODE_TIMEOUT_S` is its timeout for this long."""


class UnblockedClock:
    """A clock that stops while the event loop is blocked.

    A timer must call :meth:`advance` every CHECK_INTERVAL_S.
    """

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._advanced_at_s = now()
        self._elapsed_s = 0.0

    def seconds(self) -> float:
        """The elapsed time.

        A gap between two calls of :meth:`advance` counts as at most ``2 * CHECK_INTERVAL_S``.
        """
        return self._elapsed_s + min(self._now() - self._advanced_at_s, 2 * CHECK_INTERVAL_S)

    def advance(self) -> None:
        self._elapsed_s = self.seconds()
        self._advanced_at_s = self._now()


class Pulse:
    """Tracks when one node last reported. All times come from the same :class:`UnblockedClock`."""

    def __init__(self) -> None:
        self._last_report_s = 0.0
        self._slow_at_s = -SLOW_NODE_PERIOD_S
        """When the node last reported late. The initial value is so far in the past that it has no effect."""

    def beat(self, now_s: float, silent_s: float = SILENT_S) -> None:
        """Record a message from the node.

        The node counts as slow if the time since its previous message exceeds the timeout ``silent_s``, but
        not :data:`SLOW_NODE_TIMEOUT_S`.
        """
        if silent_s < now_s - self._last_report_s <= SLOW_NODE_TIMEOUT_S:
            self._slow_at_s = now_s
        self._last_report_s = now_s

    def restart_timeout(self, now_s: float) -> None:
        """Restart the node's timeout as if it had just reported.

        This keeps a node that is paused or stopped on purpose from being taken for a lost one.
        """
        self._last_report_s = now_s

    def is_silent(self, now_s: float, silent_s: float = SILENT_S) -> bool:
        """Whether the node counts as down.

        ``silent_s`` is the timeout for a node that was not slow recently.
        """
        was_slow_recently = now_s - self._slow_at_s < SLOW_NODE_PERIOD_S
        timeout_s = SLOW_NODE_TIMEOUT_S if was_slow_recently else silent_s
        return now_s - self._last_report_s > timeout_s
