"""The interface for observing what the judge (autograder) does with a student's program."""

from __future__ import annotations

import time
from typing import Any

from consensus.course.judge.protocol import Reply


class Witness:
    """An observer that is notified of each answer, and whenever the judge kills, pauses or resumes a process.

    This base class ignores all notifications.
    """

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        """Called when a request is answered or times out.

        ``op`` is the request's operation, ``fields`` are its arguments, and ``sent_us`` is when it was sent.
        """

    def on_process(self, kind: str, node: int) -> None:
        """Called when a node's process is killed, paused or resumed.

        ``kind`` is the matching kind of trace event: ``node.down``, ``node.pause`` or ``node.up``.
        """


def now_us() -> int:
    """The current time in microseconds since the Unix epoch, which is the timestamp format of traces."""
    return time.time_ns() // 1_000
