"""Operations with their start times: generated for an open loop, or read from a trace."""

from __future__ import annotations

from typing import Final, NamedTuple

COLUMNS: Final = ("time", "from", "to", "amount")
"""Columns of a trace in the project's own format."""
REPLAY_ROWS_MAX: Final = 10_000_000
"""Maximum number of rows in a trace."""


class Due(NamedTuple):
    """An operation's time in seconds after the start, and its legs (None if the generator picks them)."""

    at_s: float
    legs: tuple[int, int, int, int] | None
