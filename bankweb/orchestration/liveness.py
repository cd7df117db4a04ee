"""Detects connected nodes that have stopped reporting, such as nodes on a machine without power.

A machine that loses its power or its network does not close its connections, and TCP retries for minutes. But
nodes report at least once a second, so a missing report shows the failure. Two other causes of silence must
not count:

* This process was blocked. :class:`Listening` measures silence excluding the time in which the event loop was
  blocked.
* The node is slow, for example on a busy laptop. A report may be two seconds late. If a node returns soon
  after it was reported as down, it was only slow, and gets twice the timeout for the next minute: a failure
  detector that was wrong waits longer (Chandra and Toueg, 1996), so a slow node does not flap between up
  and down.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

LOOK_S: Final = 0.25
"""The interval at which all nodes are checked."""
SILENT_S: Final = 3.5
"""The silence timeout: 1 s between reports, plus 2 s of delay, plus 0.5 s for transport."""
WATCHED_SILENT_S: Final = 2.5
"""The timeout while a page is open, when reports come at least twice a second."""
PATIENT_S: Final = 2 * SILENT_S
CALM_S: Final = 60.0
"""How long a slow node keeps the longer timeout."""


class Listening:
    """Measures the time in which this process could receive messages. A timer has to call :meth:`look`."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._looked_at = now()
        self._seconds = 0.0

    def seconds(self) -> float:
        """The time so far. A gap between two calls of :meth:`look` counts as two intervals at most."""
        return self._seconds + min(self._now() - self._looked_at, 2 * LOOK_S)

    def look(self) -> None:
        self._seconds = self.seconds()
        self._looked_at = self._now()


class Pulse:
    """Tracks when one node last reported. All times come from the same :class:`Listening`."""

    def __init__(self) -> None:
        self._last_s = 0.0
        self._late_s = -CALM_S
        """When the node was last slow."""

    def beat(self, now_s: float, silent_s: float = SILENT_S) -> None:
        """Record a message from the node. ``silent_s``: the silence timeout."""
        if silent_s < now_s - self._last_s <= PATIENT_S:
            self._late_s = now_s
        self._last_s = now_s

    def rest(self, now_s: float) -> None:
        """Reset the timeout, since the node's process is paused or stopped on purpose."""
        self._last_s = now_s

    def is_silent(self, now_s: float, silent_s: float = SILENT_S) -> bool:
        """Whether the node counts as down. ``silent_s``: the silence timeout."""
        patience_s = PATIENT_S if now_s - self._late_s < CALM_S else silent_s
        return now_s - self._last_s > patience_s
