"""Decides whether a finished lab run passed, from the JSON result that its command printed."""

from __future__ import annotations

from typing import Any, Final

from bankweb.lab.models import REPORT, SCENARIO, VERIFY

OK: Final = "ok"
VIOLATION: Final = "violation"


def verdict_of(kind: str, result: dict[str, Any]) -> str:
    """``ok`` or ``violation``."""
    if kind == VERIFY:
        passed = result["verdict"] == "ok" and result["available"]
    elif kind == SCENARIO:
        passed = result["ok"]
    elif kind == REPORT:
        passed = result["passed"] == len(result["cases"])
    else:  # a simulation
        passed = not result["failures"]
    return OK if passed else VIOLATION
