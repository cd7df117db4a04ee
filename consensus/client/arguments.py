"""Checks the integers that callers pass to the client, such as account numbers and amounts."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from consensus.protocol.types import LEGS_MAX

INT_MAX: Final = 2**62
"""The largest absolute value that a message can carry as an account id or as the change of a balance."""


def check_integer(value: object, name: str) -> int:
    """Return ``value`` if it is an integer that a message can carry. ``name`` labels it in errors.

    Raises:
        ValueError: ``value`` is not an integer, or is beyond ±2**62.
    """
    if not isinstance(value, int) or isinstance(value, bool):
        raise ValueError(f"{name}: must be an integer, not {value!r:.40}")
    if not -INT_MAX <= value <= INT_MAX:
        raise ValueError(f"{name}: must be within ±2**62, not {value!s:.40}")
    return value


def flatten(rows: Sequence[int] | Sequence[Sequence[int]], width: int, name: str) -> tuple[int, ...]:
    """Flatten rows of ``width`` integers each into one tuple. ``rows`` may be flat already.

    For example, ``[(1001, -5), (1002, 5)]`` with a ``width`` of 2 becomes ``(1001, -5, 1002, 5)``.

    Raises:
        ValueError: a row has the wrong width, a value fails :func:`check_integer`, or there are too many
            rows. The limit is ``LEGS_MAX``, the number of accounts that one transaction may change. It does
            not apply if ``width`` is 1.
    """
    integers: list[int] = []
    for row in rows:
        if isinstance(row, Sequence) and not isinstance(row, str | bytes):
            if len(row) != width:
                raise ValueError(f"{name}: each has {width} integers, not {len(row)}")
            integers.extend(check_integer(value, name) for value in row)
        else:
            integers.append(check_integer(row, name))
    if len(integers) % width:
        raise ValueError(f"{name}: {len(integers)} integers are not groups of {width}")
    if width > 1 and len(integers) // width > LEGS_MAX:
        raise ValueError(f"{name}: at most {LEGS_MAX}, not {len(integers) // width}")
    return tuple(integers)
