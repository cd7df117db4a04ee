"""Remarks on a program's behaviour that cost no marks; each is listed once, with a count."""

from __future__ import annotations

from typing import Final

RULES_MAX: Final = 20


class Remarks:
    """Collects remarks.

    A remark's ``rule`` says what the program should do; its first ``example`` is kept.
    """

    def __init__(self) -> None:
        self._by_rule: dict[str, tuple[str, int]] = {}

    def add(self, rule: str, example: str = "") -> None:
        """Count a remark; at most ``RULES_MAX`` distinct rules are kept."""
        first_example, count = self._by_rule.get(rule, (example, 0))
        if count or len(self._by_rule) < RULES_MAX:
            self._by_rule[rule] = first_example, count + 1

    def take(self) -> list[str]:
        """Return the remarks so far as sentences, and clear them."""
        sentences = [
            rule + (f" (first: {example})" if example else "") + (f"; {count} times" if count > 1 else "")
            for rule, (example, count) in self._by_rule.items()
        ]
        self._by_rule.clear()
        return sentences
