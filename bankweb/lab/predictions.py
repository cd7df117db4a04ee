"""Stores visitors' answers to the questions that a scenario asks before a step.

The answers are stored per browser session and only in memory.
"""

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
    """The visitors' answers, by run, visitor and step index."""

    def __init__(self) -> None:
        self._runs: OrderedDict[int, dict[tuple[str, int], str]] = OrderedDict()

    def keep(self, run: int, visitor: str, step: int, value: str) -> None:
        """Store an answer unless it is empty. Only the newest ``RUNS_MAX`` runs keep their answers."""
        answers = self._runs.setdefault(run, {})
        value = value.strip()
        if value and visitor and (len(answers) < GUESSES_MAX or (visitor, step) in answers):
            answers[visitor, step] = value[:CHARS_MAX]
        while len(self._runs) > RUNS_MAX:
            self._runs.popitem(last=False)

    def of(self, run: int, visitor: str) -> dict[int, str]:
        """The answers of one visitor by step."""
        answers = self._runs.get(run, {})
        return {step: value for (session, step), value in answers.items() if session == visitor}


def visitor(request: HttpRequest) -> str:
    """The session key that identifies a visitor, or "" for an API client without a session."""
    session: Any = getattr(request, "session", None)
    return getattr(session, "session_key", None) or ""


@cache
def guesses() -> Guesses:
    """The process-wide store of answers."""
    return Guesses()
