"""Schedules the operations of an open loop: a load that keeps its rate even if the bank falls behind."""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator
from typing import Final

from consensus.benchmark.due import COLUMNS as COLUMNS  # "X as X" re-exports X
from consensus.benchmark.due import REPLAY_ROWS_MAX as REPLAY_ROWS_MAX
from consensus.benchmark.due import Due

POISSON: Final = "poisson"
CONSTANT: Final = "constant"
ARRIVALS: Final = (POISSON, CONSTANT)


def arrivals(rate: float, kind: str, seed: str) -> Iterator[Due]:
    """Yield start times forever, ``rate`` per second.

    ``kind`` is ``CONSTANT`` for evenly spaced times, or ``POISSON`` for a Poisson process.
    """
    assert rate > 0
    assert kind in ARRIVALS
    rng = random.Random(seed)
    gap_s = 1.0 / rate
    # Each connection has its own schedule. Evenly spaced schedules start at a random offset, so that the
    # connections do not all send at the same moments.
    at_s = 0.0 if kind == POISSON else rng.random() * gap_s
    while True:
        if kind == POISSON:
            at_s += rng.expovariate(rate)
        yield Due(at_s, None)  # None: the client draws a random operation
        if kind == CONSTANT:
            at_s += gap_s


def read_replay(path: str) -> list[Due]:
    """Read the transfers of a file, sorted by time. The times are shifted so that the first one is 0.

    The file has a header ``time,from,to,amount`` with ``time`` in seconds. The columns may be in any order,
    and extra columns are ignored. For the other accepted formats, see :mod:`consensus.benchmark.replay`.

    Raises:
        LoadError: the file cannot be read, or a row is invalid; the message names the line.
    """
    # Imported here, since other loads do not need NumPy.
    from consensus.benchmark.replay.trace import open_transfers

    return list(open_transfers(path).dues())


class Pace:
    """Hands out scheduled operations one at a time, in order."""

    def __init__(self, source: Iterable[Due]) -> None:
        self._schedule = iter(source)
        self._next_due = next(self._schedule, None)

    @property
    def next(self) -> Due | None:
        """The next operation; None after the last one."""
        return self._next_due

    def take(self) -> Due:
        """Remove the next operation from the schedule and return it."""
        due = self._next_due
        assert due is not None
        self._next_due = next(self._schedule, None)
        return due
