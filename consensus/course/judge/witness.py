"""The interface for observing what the judge (autograder) does with a student's program."""

from __future__ import annotations

import time
from typing import Any

from consensus.course.judge.protocol import Reply


class Witness:
    """Receives each request with its answer, and each process that the judge kills, pauses or resumes.

    This base class ignores them.
    """

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        """Called when a request that was sent at ``sent_us`` is answered or times out."""

    def on_process(self, kind: str, node: int) -> None:
        """Called when a node's process is killed, paused or resumed; ``kind`` is the trace event's kind."""


def now_us() -> int:
    """The time in UTC microseconds, as used in traces."""
    return time.time_ns() // 1_000
