"""Schedules the operations of an open loop: a load that keeps its rate even if the bank falls behind."""

import random
from collections.abc import Iterable, Iterator
from typing import Final

from consensus.benchmark.due import Due

POISSON: Final = "poisson"
CONSTANT: Final = "constant"
ARRIVALS: Final = (POISSON, CONSTANT)
DRAWN_MAX: Final = 1_000
"""About how many overdue operations are generated one by one when a load drops its backlog.

Any older ones are not generated, since that would be slow. Their number is computed from the load's rate.
"""


def arrivals(rate: float, kind: str, seed: str) -> Iterator[Due]:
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


class Pace:
    def __init__(self, source: Iterable[Due]) -> None:
        self._schedule = iter(source)
        self._next_due = next(self._schedule, None)

    @property
    def next(self) -> Due | None:
        return self._next_due

    def take(self) -> Due:
        due = self._next_due
        assert due is not None
        self._next_due = next(self._schedule, None)
        return due


class FixedRate(Pace):
    """An endless schedule of ``rate`` arrivals a second."""

    def __init__(self, rate: float, kind: str, seed: str) -> None:
        self._rate = rate
        self._shift_s = 0.0
        super().__init__(Due(due.at_s + self._shift_s, None) for due in arrivals(rate, kind, seed))

    def drop_before(self, at_s: float) -> int:
        """Drop the arrivals that were due before ``at_s``, and return their number."""
        assert self._next_due is not None
        dropped = max(0, int((at_s - self._next_due.at_s) * self._rate) - DRAWN_MAX)
        self._shift_s += dropped / self._rate
        self._next_due = Due(self._next_due.at_s + dropped / self._rate, None)
        while self._next_due.at_s < at_s:
            self.take()
            dropped += 1
        return dropped
