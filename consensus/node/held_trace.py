"""Holds a node's latest events about slots and migrations, for the operator's command ``held``.

Which batch of a redistribution is the slowest shows only when it is over, and reporting the rounds of all
batches would slow them down. So the nodes hold these events, and the site fetches those of a few batches.
"""

from __future__ import annotations

import time
from collections import deque
from typing import Any, Final

import msgspec

EVENTS_MAX: Final = 10_000
PAGE_BYTES: Final = 128 << 10


class HeldTrace:
    def __init__(self) -> None:
        self._events: deque[tuple[float, int, bytes]] = deque(maxlen=EVENTS_MAX)
        """When each was added, its ``ns``, and its encoding, which is a fifth of its size."""

    def add(self, event: dict[str, Any]) -> None:
        self._events.append((time.monotonic(), event["ns"], msgspec.msgpack.encode(event)))

    def clear(self) -> None:
        self._events.clear()

    def page(self, span_ms: float, after: int) -> dict[str, Any]:
        """The events of the last ``span_ms`` with an ``ns`` above ``after``, and the ``next`` such bound."""
        since_s = time.monotonic() - span_ms / 1_000
        events, size = [], 0
        for added_s, number, data in self._events:
            if added_s >= since_s and number > after:
                events.append(msgspec.Raw(data))
                if (size := size + len(data)) >= PAGE_BYTES:
                    return {"events": events, "next": number}
        return {"events": events, "next": None}
