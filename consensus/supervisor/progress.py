"""Wraps a progress callback, so that a failure to report progress does not stop the work."""

from __future__ import annotations

import logging
from collections.abc import Callable

Report = Callable[[str], None]

_log = logging.getLogger(__name__)


def never_raising(report: Report | None) -> Report:
    """Wrap ``report`` so that it never raises.

    If ``report`` fails, for example because of a full disk or a closed pipe, the line is logged instead. If
    ``report`` is None, all lines are dropped.
    """

    def safe_report(text: str) -> None:
        if report is None:
            return
        try:
            report(text)
        except Exception as error:
            _log.warning("%s (not delivered: %s)", text, error)

    return safe_report
