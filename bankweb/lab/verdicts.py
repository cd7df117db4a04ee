"""Decides whether a finished lab run passed, from the JSON result that its command printed."""

from __future__ import annotations

from typing import Any, Final

from bankweb.lab.models import REPORT, SCENARIO, VERIFY

OK: Final = "ok"
VIOLATION: Final = "violation"


def verdict_of(kind: str, result: dict[str, Any]) -> str:
    if kind == VERIFY:
        # "available" is false if the bank was unavailable for longer than the allowed time.
        has_passed = result["verdict"] == "ok" and result["available"]
    elif kind == SCENARIO:
        has_passed = result["ok"]
    elif kind == REPORT:
        has_passed = result["passed"] == len(result["cases"])
    else:  # a simulation
        has_passed = not result["failures"]
    return OK if has_passed else VIOLATION
