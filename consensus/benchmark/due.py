"""Defines :class:`Due`, an operation with its scheduled start time."""

from typing import Final, NamedTuple

COLUMNS: Final = ("time", "from", "to", "amount")
"""The columns of a replayed file in the project's own format."""
REPLAY_ROWS_MAX: Final = 10_000_000


class Due(NamedTuple):
    """``at_s`` counts from the start of the load. Without ``legs``, the client draws an operation."""

    at_s: float
    legs: tuple[int, int, int, int] | None
