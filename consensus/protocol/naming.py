"""How messages for people name several nodes or clusters. Internal."""

from __future__ import annotations

from collections.abc import Iterable


def numbered(noun: str, ids: Iterable[int]) -> str:
    """Such as "cluster 4" or "nodes 1, 2 and 7". There must be at least one id."""
    *others, last = map(str, sorted(ids))
    return f"{noun}s {', '.join(others)} and {last}" if others else f"{noun} {last}"
