"""Queues the live feed, the stream of trace events from all nodes, for one browser.

The feed is sent in numbered batches of events, called frames (see :mod:`bankweb.observatory.live`). If the
browser falls too far behind, its queued frames are dropped. The browser then gets a ``gap`` message and a
keyframe.
"""

import asyncio
from collections import deque
from typing import Final, Protocol

import msgspec

from consensus.trace.events import SAMPLED_PER_S

QUEUE_FRAMES_MAX: Final = 40
FRAMES_AHEAD_MAX: Final = 40


class Live(Protocol):
    """The interface that a :class:`Browser` needs from the live feed."""

    frame_number: int

    def key(self) -> bytes:
        """The current keyframe, encoded."""


class Browser:
    """The queue of frames for one browser, which the live feed fills and a websocket consumer empties."""

    def __init__(self, live: Live, sample: int = SAMPLED_PER_S) -> None:
        self.level = 1
        """The level of detail that this browser has requested: 1, or 2 to include protocol messages."""
        self.sample = sample
        """How many transactions a second this browser wants each cluster to trace under load."""
        self._feed = live
        self._frames: deque[tuple[int, int, int, bytes]] = deque()
        """Entries are (frame number, sequence number of the first event, that of the last event, bytes)."""
        self._wakeup = asyncio.Event()
        self._wakeup.set()
        self._needs_keyframe = True
        self._gap: tuple[int, int] | None = None
        """The first and last sequence number of the dropped events."""
        self._last_sent_frame = 0
        self._acked: int | None = None
        """The number of the last acknowledged frame; None until the first acknowledgement."""

    def offer(self, number: int, first: int, last: int, frame: bytes) -> None:
        """Queue a frame, or drop all queued frames if this browser does not keep up.

        ``first`` and ``last`` are the sequence numbers of the frame's first and last event.
        """
        if self._needs_keyframe:
            # The coming keyframe will include the effect of this frame, so the frame is not queued.
            if self._gap is not None:
                first_dropped, last_dropped = self._gap
                self._gap = (first_dropped, max(last_dropped, last))
            return
        self._frames.append((number, first, last, frame))
        if len(self._frames) > QUEUE_FRAMES_MAX:
            _, first_dropped, _, _ = self._frames[0]
            self._gap = (first_dropped, last)
            self._frames.clear()
            self._needs_keyframe = True
        self._wakeup.set()

    def start_over(self) -> None:
        """Drop the queued frames, because the feed has started over. The next message is a keyframe."""
        self._frames.clear()
        self._gap = None
        self._needs_keyframe = True
        self._wakeup.set()

    def ack(self, number: int) -> None:
        self._acked = max(self._acked or 0, min(number, self._last_sent_frame))
        self._wakeup.set()

    @property
    def _can_send(self) -> bool:
        return self._acked is None or self._last_sent_frame - self._acked < FRAMES_AHEAD_MAX

    async def next(self) -> list[bytes]:
        """Wait until there is something to send and the browser has caught up, then return the messages."""
        while True:
            self._wakeup.clear()
            if self._can_send:
                if self._needs_keyframe:
                    return self._gap_and_keyframe()
                if self._frames:
                    number, _, _, frame = self._frames.popleft()
                    self._last_sent_frame = number
                    return [frame]
            await self._wakeup.wait()

    def _gap_and_keyframe(self) -> list[bytes]:
        gap, self._gap = self._gap, None
        self._needs_keyframe = False
        self._last_sent_frame = self._feed.frame_number
        if self._acked is not None:
            # Dropped frames are never acknowledged; counting continues from the keyframe.
            self._acked = self._last_sent_frame
        if gap is None:
            return [self._feed.key()]
        first_dropped, last_dropped = gap
        gap_message = msgspec.json.encode({"type": "gap", "from": first_dropped, "to": last_dropped})
        return [gap_message, self._feed.key()]
