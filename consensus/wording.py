"""How messages for people list things, and show text that came from outside."""

from collections.abc import Iterable


def listed(items: Iterable[object]) -> str:
    """Join ``items`` as in "a, b and c", without repetitions. There must be at least one item."""
    *others, last = dict.fromkeys(map(str, items))
    return f"{', '.join(others)} and {last}" if others else last


def numbered(noun: str, ids: Iterable[int]) -> str:
    """Put ``noun`` before the sorted ``ids``, as in "cluster 4" or "nodes 1, 2 and 7"."""
    ordered = sorted(set(ids))
    return f"{noun}{'s' if len(ordered) > 1 else ''} {listed(ordered)}"


def counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'s' * (count != 1)}"


def printable(text: str) -> str:
    """The text as one line, without the control characters that a terminal would obey."""
    return " ".join("".join(char if char.isprintable() else " " for char in text).split())
