"""Holds messages until the journal is synced up to the position that they depend on."""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from consensus.protocol.types import NodeId, Position

Held = tuple[Position, tuple[NodeId, ...], bytes]
"""A waiting message: the journal position that it waits for, its destinations, and its encoded bytes."""
_position_of: Final = itemgetter(0)


class Gate:
    """A queue of messages, ordered by position and then by arrival."""

    def __init__(self) -> None:
        self._held: deque[Held] = deque()

    def __len__(self) -> int:
        return len(self._held)

    def hold(self, after: Position, to: tuple[NodeId, ...], message: bytes) -> None:
        """Queue a message until :meth:`release` reaches the position ``after``."""
        held = self._held
        if held and held[-1][0] > after:  # the last message waits for a later position
            insort(held, (after, to, message), key=_position_of)
        else:
            held.append((after, to, message))

    def release(self, synced: Position) -> Iterator[Held]:
        """Remove and yield the messages with a position up to ``synced``, in order."""
        held = self._held
        while held and held[0][0] <= synced:
            yield held.popleft()

    def clear(self) -> None:
        """Drop all messages."""
        self._held.clear()
