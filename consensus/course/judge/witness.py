"""The interface for observing what the judge does with a student's program."""

from __future__ import annotations

import time
from typing import Any

from consensus.course.judge.answers import Allowed
from consensus.course.judge.protocol import Reply


class Witness:
    """Is told of each answer and each process fault. This base class ignores them."""

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None: ...

    def on_verdict(self, place: str, allowed: Allowed, is_right: bool) -> None:
        """The latest answer was judged. A wrong one costs no mark if a retry goes right."""

    def on_process(self, kind: str, node: int) -> None:
        """A node's process was killed, paused or resumed: ``node.down``, ``node.pause`` or ``node.up``."""


def now_us() -> int:
    """Microseconds since the Unix epoch, as in traces."""
    return time.time_ns() // 1_000
