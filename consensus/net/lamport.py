"""The logical clock of a node (Lamport, *Time, clocks, and the ordering of events*, 1978)."""

from __future__ import annotations


class LamportClock:
    """Counts the events of a node. It is never behind the timestamp of a received frame."""

    __slots__ = ("now",)

    def __init__(self) -> None:
        self.now = 0

    def tick(self) -> int:
        self.now += 1
        return self.now

    def advance(self, sent: int) -> None:
        if sent > self.now:
            self.now = sent
