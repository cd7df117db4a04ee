"""How a backup or a restore tells its user what it is doing."""

import time
from collections.abc import Callable
from typing import Final

EVERY_S: Final = 2.0

type Report = Callable[[str], None]


def throttled(report: Report) -> Report:
    """Return a function that passes a line on to ``report`` every few seconds, and drops the others."""
    due_s = time.monotonic() + EVERY_S

    def report_if_due(line: str) -> None:
        nonlocal due_s
        if time.monotonic() >= due_s:
            due_s = time.monotonic() + EVERY_S
            report(line)

    return report_if_due
