"""Holds back outgoing messages until the journal is synced to disk.

Each message waits for a certain position in the journal, since it depends on the records up to there.
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from consensus.protocol.types import NodeId, Position

HeldMessage = tuple[Position, tuple[NodeId, ...], bytes]
"""A waiting message: the journal position that it waits for, its destinations, and its encoded bytes."""
_awaited_position: Final = itemgetter(0)


class Gate:
    """A queue of waiting messages, ordered by journal position and then by arrival."""

    def __init__(self) -> None:
        self._queue: deque[HeldMessage] = deque()

    def __len__(self) -> int:
        return len(self._queue)

    def hold(self, after: Position, to: tuple[NodeId, ...], message: bytes) -> None:
        """Queue a message until the journal is synced up to the position ``after``."""
        queue = self._queue
        if queue and queue[-1][0] > after:  # the last message waits for a later position
            insort(queue, (after, to, message), key=_awaited_position)
        else:
            queue.append((after, to, message))

    def release(self, synced: Position) -> Iterator[HeldMessage]:
        """Remove and yield the messages that wait for a position up to ``synced``, in order."""
        queue = self._queue
        while queue and queue[0][0] <= synced:  # the first message's position is synced
            yield queue.popleft()

    def clear(self) -> None:
        """Drop all messages."""
        self._queue.clear()
