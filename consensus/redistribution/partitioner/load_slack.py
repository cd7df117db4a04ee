"""The limit on load: how far above the mean a plan lets the busiest block be."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.request import DEFAULT_LIMIT
from consensus.redistribution.partitioner.traffic import Sample

STANDARD_ERRORS: Final = 4.0
"""More than the usual three, since transactions are not independent: a payment may bring its refund."""


class LoadSlack(NamedTuple):
    """Two fractions of the mean load. A plan exceeds the ``aimed`` one only to keep groups whole."""

    aimed: float
    tolerated: float

    @classmethod
    def of(cls, load_epsilon: float | None, window: Sample, k: int) -> LoadSlack:
        """A limit that is set binds. The default one also tolerates what may be chance in ``window``."""
        if load_epsilon is None:
            return cls(k, k)  # more than the whole load
        if load_epsilon is not DEFAULT_LIMIT:
            return cls(load_epsilon, load_epsilon)
        # Under an even load, a transaction falls on a given block with the probability 1 / k, and it brings
        # all its accesses.
        lengths, reads = np.diff(window.start), int(window.reads.sum())
        error = math.sqrt((k - 1) * (int(lengths @ lengths) + reads)) / max(len(window.accounts) + reads, 1)
        return cls(load_epsilon, load_epsilon + STANDARD_ERRORS * error)
