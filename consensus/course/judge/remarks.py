"""The autograder's remarks on a student's program: flaws that are worth reporting but cost no points."""

from typing import Final

RULES_MAX: Final = 20


class Remarks:
    """Collects remarks, and lists each one once with a count.

    A remark consists of a ``rule``, which says what the program should do, and an optional ``example`` of how
    the program broke it. Only the first example of each rule is kept.
    """

    def __init__(self) -> None:
        self._example_and_count_by_rule: dict[str, tuple[str, int]] = {}

    def add(self, rule: str, example: str = "") -> None:
        first_example, count = self._example_and_count_by_rule.get(rule, (example, 0))
        if count or len(self._example_and_count_by_rule) < RULES_MAX:
            self._example_and_count_by_rule[rule] = first_example, count + 1

    def take(self) -> list[str]:
        sentences = [
            rule + (f" (first: {example})" if example else "") + (f"; {count} times" if count > 1 else "")
            for rule, (example, count) in self._example_and_count_by_rule.items()
        ]
        self._example_and_count_by_rule.clear()
        return sentences
