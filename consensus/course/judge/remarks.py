"""Remarks on a program's behaviour that cost no marks; each is listed once, with a count."""

from __future__ import annotations

from typing import Final

KINDS_MAX: Final = 20


class Remarks:
    """Collects remarks. ``rule`` says what the program should do; ``example`` is the first case."""

    def __init__(self) -> None:
        self._found: dict[str, tuple[str, int]] = {}

    def add(self, rule: str, example: str = "") -> None:
        """Count a remark; at most ``KINDS_MAX`` distinct rules are kept."""
        first, count = self._found.get(rule, (example, 0))
        if count or len(self._found) < KINDS_MAX:
            self._found[rule] = first, count + 1

    def take(self) -> list[str]:
        """Return the remarks so far as sentences, and clear them."""
        found = [
            rule + (f" (first: {example})" if example else "") + (f"; {count} times" if count > 1 else "")
            for rule, (example, count) in self._found.items()
        ]
        self._found.clear()
        return found
