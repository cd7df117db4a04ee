"""Linearizable reads without a log entry (Ongaro, Raft dissertation, 6.4).

When a read arrives, the leader notes the read's *index*: the slot up to which the log is complete and chosen.
The read then joins a *round*, a numbered heartbeat, that is sent after the read's arrival. The leader answers
the read once two conditions hold:

* The round is *confirmed*: a majority has acknowledged it or a later round. This proves that no newer leader
  had chosen anything when the read arrived.
* The leader has applied the log up to the index.

The answer therefore reflects every write that was completed before the read arrived.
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
        """Whether reads still wait in an earlier round. If so, new reads wait for the next round."""
        return bool(self._rounds)

    def start(self, number: int) -> None:
        """Assign all waiting reads to heartbeat round ``number``, which starts now."""
        if self.waiting:
            self._rounds.append((number, self.waiting))
            self.waiting = []

    def ready(self, confirmed: int, applied: Slot) -> list[Any]:
        """Remove and return the reads that can be answered.

        ``confirmed`` is the highest confirmed round, and ``applied`` is the highest applied slot.
        """
        ready_reads: list[Any] = []
        rounds = self._rounds
        while rounds:
            round_number, reads = rounds[0]
            highest_index, _ = reads[-1]
            if round_number > confirmed or highest_index > applied:
                break
            rounds.popleft()
            ready_reads.extend(read for _, read in reads)
        return ready_reads

    def drain(self) -> list[Any]:
        """Remove and return all reads. Called when the leader steps down."""
        all_reads = [read for _, reads in self._rounds for _, read in reads]
        all_reads.extend(read for _, read in self.waiting)
        self._rounds.clear()
        self.waiting = []
        return all_reads
