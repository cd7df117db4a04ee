"""Defines :class:`Due`, an operation with its scheduled start time.

For a load with a fixed rate, the start times are generated. For a replay, they are read from a *trace*, which
is a file of recorded transfers.
"""

from __future__ import annotations

from typing import Final, NamedTuple

COLUMNS: Final = ("time", "from", "to", "amount")
"""Columns of a trace in the project's own format."""
REPLAY_ROWS_MAX: Final = 10_000_000
"""Maximum number of rows in a trace."""


class Due(NamedTuple):
    """A scheduled operation.

    Attributes:
        at_s: its start time, in seconds after the start of the load.
        legs: the transfer as (sender, -amount, receiver, amount), or None if the client picks an operation
            at random.
    """

    at_s: float
    legs: tuple[int, int, int, int] | None
