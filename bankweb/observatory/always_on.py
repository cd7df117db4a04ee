"""The automatic recording, which covers one run of the site."""

import contextlib
import logging
import queue
import threading
from typing import Any, Final

from bankweb.observatory.recordings import folder, trim_runs
from consensus.trace.recorder import Recorder

_log = logging.getLogger(__name__)


QUEUE_BATCHES_MAX: Final = 400
"""Maximum number of batches that wait for the disk. The feed offers 20 a second; any excess is dropped."""

type Batch = tuple[bytes, int, dict[str, Any]] | dict[str, Any]
"""Either (encoded events, their count, the state after them), or a ``gap`` event in place of lost events."""


class AlwaysOn:
    """Records the events of the live feed. A separate thread writes them, so :meth:`offer` never waits."""

    def __init__(self, header: dict[str, Any]) -> None:
        self.run = str(header["run"])
        """The id of the recording, which is also the name of its folder."""
        self._header = header
        self._queue: queue.Queue[Batch | None] = queue.Queue(QUEUE_BATCHES_MAX)
        self._lost_range: tuple[int, int] | None = None
        """The first and last sequence number of the events that did not fit in the queue."""
        self._first_keyframe: dict[str, Any] | None = None
        self._thread = threading.Thread(target=self._write_loop, name="recording", daemon=True)

    @property
    def is_writing(self) -> bool:
        """Whether the recording is still being written. It stops after a disk error."""
        return self._thread.is_alive()

    def begin(self, state: dict[str, Any]) -> None:
        self._first_keyframe = state
        self._thread.start()

    def offer(self, events: list[dict[str, Any]], lines: bytes, state: dict[str, Any]) -> None:
        """Queue ``events`` for writing.

        ``lines`` holds the same events as JSON lines, and ``state`` is the displayed state after them.
        Events that do not fit in the queue are recorded as a gap once there is room again.
        """
        if not events:
            return
        try:
            if self._lost_range is not None:
                first, last = self._lost_range
                self._queue.put_nowait({"k": "gap", "ts": state["ts"], "from": first, "to": last, "q": last})
            self._queue.put_nowait((lines, len(events), state))
        except queue.Full:
            first_lost = events[0]["q"] if self._lost_range is None else self._lost_range[0]
            self._lost_range = (first_lost, events[-1]["q"])
        else:
            self._lost_range = None

    def _write_loop(self) -> None:
        try:
            trim_runs()
            recorder = Recorder(folder() / self.run, self._header)
            if self._first_keyframe is not None:
                recorder.resync(self._first_keyframe)  # writes a keyframe
                self._first_keyframe = None
            is_after_gap = False
            with contextlib.closing(recorder):
                while (batch := self._queue.get()) is not None:
                    if isinstance(batch, dict):  # a gap event
                        recorder.write([batch])
                        is_after_gap = True
                        continue
                    lines, event_count, state = batch
                    recorder.write_lines(lines, event_count, state)
                    if is_after_gap:
                        recorder.resync(state)
                        is_after_gap = False
        except OSError as error:
            _log.error("recording stopped, the site keeps running: %s", error)

    def close(self) -> None:
        if self._thread.is_alive():
            self._queue.put(None)
            self._thread.join()
