"""Defines :class:`Due`, an operation with its scheduled start time."""

from typing import Final, NamedTuple

COLUMNS: Final = ("time", "from", "to", "amount")
"""The columns of a replayed file in the project's own format."""
REPLAY_ROWS_MAX: Final = 10_000_000


class Due(NamedTuple):
    """An operation of a load, and the time at which it should start, in seconds since the load began.

    ``legs`` is the transfer to send. If it is None, the client draws a random operation.
    """

    at_s: float
    legs: tuple[int, int, int, int] | None
