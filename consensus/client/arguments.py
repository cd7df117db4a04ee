"""Checks the integers that callers pass to the client, such as account numbers and amounts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from consensus.protocol.types import LEGS_MAX

INT_MAX: Final = 2**62
"""Largest absolute value of an account or delta in a message."""


def check_integer(value: object, name: str) -> int:
    """Return ``value`` if a message can carry it.

    Raises:
        ValueError: ``value`` is not an integer, or beyond ±2**62.
    """
    if not isinstance(value, int) or isinstance(value, bool):
        raise ValueError(f"{name}: must be an integer, not {value!r:.40}")
    if not -INT_MAX <= value <= INT_MAX:
        raise ValueError(f"{name}: must be within ±2**62, not {value!s:.40}")
    return value


def flatten(rows: Sequence[int] | Sequence[Sequence[int]], width: int, name: str) -> tuple[int, ...]:
    """Flatten rows of ``width`` integers; ``rows`` may be flat already.

    Raises:
        ValueError: a row has another width, a value is not an integer in range, or there are more than 16
            rows (with a ``width`` above 1).
    """
    flat: list[int] = []
    for row in rows:
        if isinstance(row, Sequence) and not isinstance(row, str | bytes):
            if len(row) != width:
                raise ValueError(f"{name}: each has {width} integers, not {len(row)}")
            flat.extend(check_integer(value, name) for value in row)
        else:
            flat.append(check_integer(row, name))
    if len(flat) % width:
        raise ValueError(f"{name}: {len(flat)} integers are not groups of {width}")
    if width > 1 and len(flat) // width > LEGS_MAX:
        raise ValueError(f"{name}: at most {LEGS_MAX}, not {len(flat) // width}")
    return tuple(flat)
