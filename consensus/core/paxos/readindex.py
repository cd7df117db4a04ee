"""Linearizable reads without a log entry (Ongaro, Raft dissertation, 6.4).

When a read arrives, its *index* is the leader's watermark, the slot up to which the log is chosen. The read
then joins a heartbeat round that starts *after* its arrival. It is answered once a majority has acknowledged
that round or a later one, and the index is applied. Then this node has applied everything that any leader had
chosen before the round started.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from consensus.protocol.types import Slot


class ReadIndex:
    """The reads that wait at the leader, in arrival order."""

    def __init__(self) -> None:
        self.waiting: list[tuple[Slot, Any]] = []
        """Reads that have not joined a round yet, each as (index, read)."""
        self._rounds: deque[tuple[int, list[tuple[Slot, Any]]]] = deque()
        """Outstanding rounds, oldest first, each as (round number, its reads)."""

    def add(self, index: Slot, read: Any) -> None:
        self.waiting.append((index, read))

    def __len__(self) -> int:
        return len(self.waiting) + sum(len(reads) for _, reads in self._rounds)

    @property
    def round_open(self) -> bool:
        """Whether a round with reads is outstanding. New reads wait for the next one."""
        return bool(self._rounds)

    def start(self, number: int) -> None:
        """Assign all waiting reads to heartbeat round ``number``, which starts now."""
        if self.waiting:
            self._rounds.append((number, self.waiting))
            self.waiting = []

    def ready(self, confirmed: int, applied: Slot) -> list[Any]:
        """Remove and return reads whose round is confirmed and whose index is applied."""
        done: list[Any] = []
        rounds = self._rounds
        while rounds:
            number, reads = rounds[0]
            highest_index, _ = reads[-1]
            if number > confirmed or highest_index > applied:
                break
            rounds.popleft()
            done.extend(read for _, read in reads)
        return done

    def drain(self) -> list[Any]:
        """Remove and return all reads, when the leadership ends."""
        drained = [read for _, reads in self._rounds for _, read in reads]
        drained.extend(read for _, read in self.waiting)
        self._rounds.clear()
        self.waiting = []
        return drained
