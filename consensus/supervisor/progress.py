"""Wraps a progress callback, so that a failure to report progress does not stop the work."""

from __future__ import annotations

import logging
from collections.abc import Callable

Report = Callable[[str], None]
"""Delivers a line of text."""

_log = logging.getLogger(__name__)


def unfailing(report: Report | None) -> Report:
    """Wrap ``report`` so that it never raises, for example because of a full disk or a closed pipe.

    A line that cannot be delivered is logged instead.
    """

    def safe_report(text: str) -> None:
        if report is None:
            return
        try:
            report(text)
        except Exception as error:
            _log.warning("%s (not delivered: %s)", text, error)

    return safe_report
