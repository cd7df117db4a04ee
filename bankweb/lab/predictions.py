"""Keeps visitors' answers to the questions of scenarios, per browser and in memory only."""

from __future__ import annotations

from collections import OrderedDict
from functools import cache
from typing import Any, Final

from django.http import HttpRequest

RUNS_MAX: Final = 50
GUESSES_MAX: Final = 5_000
"""Maximum number of answers per run, across all visitors."""
CHARS_MAX: Final = 40


class Guesses:
    """Answers by run, visitor and index of the step."""

    def __init__(self) -> None:
        self._runs: OrderedDict[int, dict[tuple[str, int], str]] = OrderedDict()

    def keep(self, run: int, visitor: str, step: int, value: str) -> None:
        """Store an answer. Empty ones are ignored, and the answers of the oldest runs are dropped."""
        given = self._runs.setdefault(run, {})
        value = value.strip()
        if value and visitor and (len(given) < GUESSES_MAX or (visitor, step) in given):
            given[visitor, step] = value[:CHARS_MAX]
        while len(self._runs) > RUNS_MAX:
            self._runs.popitem(last=False)

    def of(self, run: int, visitor: str) -> dict[int, str]:
        """The answers of one visitor by step."""
        given = self._runs.get(run, {})
        return {step: value for (who, step), value in given.items() if who == visitor}


def visitor(request: HttpRequest) -> str:
    """The browser's session, which identifies a visitor; empty for a program."""
    session: Any = getattr(request, "session", None)
    return getattr(session, "session_key", None) or ""


@cache
def guesses() -> Guesses:
    """The answers in this process."""
    return Guesses()
