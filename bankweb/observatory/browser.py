"""Queues the frames of the live feed for one browser (:mod:`bankweb.observatory.live` describes them).

If the browser falls too far behind, its queue is dropped. It then gets a ``gap`` message and a keyframe,
which is a snapshot of the whole displayed state.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final, Protocol

import msgspec

QUEUE_FRAMES_MAX: Final = 40
FRAMES_AHEAD_MAX: Final = 40
"""Maximum number of frames that were sent but not yet acknowledged."""


class Live(Protocol):
    """The part of the live feed that a browser uses."""

    frame_number: int

    def key(self) -> bytes:
        """The current keyframe, encoded."""


class Browser:
    """The queue of frames for one browser, from the live feed to its consumer."""

    def __init__(self, live: Live) -> None:
        self.level = 1
        """The trace level that this browser has requested; 2 is more detailed."""
        self._live = live
        self._frames: deque[tuple[int, int, int, bytes]] = deque()
        """Each entry has the frame's number, its first and last event sequence number, and its bytes."""
        self._ready = asyncio.Event()
        self._ready.set()
        self._needs_keyframe = True
        self._gap: tuple[int, int] | None = None
        """The first and last sequence number of the dropped events."""
        self._sent = 0
        """The number of the last frame that was sent."""
        self._acked: int | None = None
        """The number of the last acknowledged frame; None until the first acknowledgement."""

    def offer(self, number: int, first: int, last: int, frame: bytes) -> None:
        """Queue a frame, or drop all waiting ones if this browser does not keep up.

        ``first`` and ``last`` are the sequence numbers of the frame's first and last event.
        """
        if self._needs_keyframe:
            if self._gap is not None:
                self._gap = (self._gap[0], max(self._gap[1], last))
            return
        self._frames.append((number, first, last, frame))
        if len(self._frames) > QUEUE_FRAMES_MAX:
            _, first_dropped, _, _ = self._frames[0]
            self._gap = (first_dropped, last)
            self._frames.clear()
            self._needs_keyframe = True
        self._ready.set()

    def start_over(self) -> None:
        """Drop the queued frames, because the feed has started over. The next message is a keyframe."""
        self._frames.clear()
        self._gap = None
        self._needs_keyframe = True
        self._ready.set()

    def ack(self, number: int) -> None:
        """The browser has processed the frames up to ``number``."""
        self._acked = max(self._acked or 0, min(number, self._sent))
        self._ready.set()

    @property
    def _has_room(self) -> bool:
        return self._acked is None or self._sent - self._acked < FRAMES_AHEAD_MAX

    async def next(self) -> list[bytes]:
        """The next frames to send; waits until there are some and the browser keeps up."""
        while True:
            self._ready.clear()
            if self._has_room:
                if self._needs_keyframe:
                    return self._gap_and_keyframe()
                if self._frames:
                    number, _, _, frame = self._frames.popleft()
                    self._sent = number
                    return [frame]
            await self._ready.wait()

    def _gap_and_keyframe(self) -> list[bytes]:
        gap, self._gap = self._gap, None
        self._needs_keyframe = False
        self._sent = self._live.frame_number
        if self._acked is not None:
            # Dropped frames are never acknowledged; counting continues from the keyframe.
            self._acked = self._sent
        gaps = [] if gap is None else [msgspec.json.encode({"type": "gap", "from": gap[0], "to": gap[1]})]
        return [*gaps, self._live.key()]
