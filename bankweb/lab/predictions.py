"""Stores the visitors' guesses about what will happen in a scenario.

Before a step, a scenario may ask the visitor to predict the outcome. The guesses are stored per browser
session, and only in memory.
"""

from __future__ import annotations

from collections import OrderedDict
from functools import cache
from typing import Any, Final

from django.http import HttpRequest

RUNS_MAX: Final = 50
GUESSES_MAX: Final = 5_000
"""Maximum number of guesses per run, across all visitors."""
CHARS_MAX: Final = 40
"""A longer guess is cut to this length."""


class Guesses:
    def __init__(self) -> None:
        self._guesses_by_run: OrderedDict[int, dict[tuple[str, int], str]] = OrderedDict()

    def store_guess(self, run: int, visitor: str, step: int, value: str) -> None:
        """Store a guess unless it is empty. Only the guesses of the newest ``RUNS_MAX`` runs are retained."""
        run_guesses = self._guesses_by_run.setdefault(run, {})
        value = value.strip()
        has_room = len(run_guesses) < GUESSES_MAX or (visitor, step) in run_guesses
        if value and visitor and has_room:
            run_guesses[visitor, step] = value[:CHARS_MAX]
        while len(self._guesses_by_run) > RUNS_MAX:
            self._guesses_by_run.popitem(last=False)

    def of_visitor(self, run: int, visitor: str) -> dict[int, str]:
        run_guesses = self._guesses_by_run.get(run, {})
        return {step: guess for (guesser, step), guess in run_guesses.items() if guesser == visitor}


def visitor(request: HttpRequest) -> str:
    """The session key that identifies a visitor, or "" for an API client without a session."""
    session: Any = getattr(request, "session", None)
    return getattr(session, "session_key", None) or ""


@cache
def guesses() -> Guesses:
    return Guesses()
