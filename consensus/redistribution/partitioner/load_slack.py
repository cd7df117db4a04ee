"""The limit on load: how far above the mean a plan lets the busiest block be."""

import math
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.request import Limit
from consensus.redistribution.partitioner.traffic import Sample

STANDARD_ERRORS: Final = 4.0
"""The number of standard errors by which a cluster's load in a sample may exceed the default limit.

This allows for sampling noise. It is more than the usual three, because transactions are not independent,
which adds noise: for example, a payment may be followed by its refund.
"""
LOAD_WEIGHT: Final = 0.35
"""The cost of one percentage point of load imbalance, in percentage points of the share across.

A plan trades the two at this rate if the user has set no limit on load, and the traffic has groups of
partners. On uniform traffic, the rate would keep a new cluster empty, since using it raises the share across.
"""


class LoadSlack(NamedTuple):
    """How far the busiest block may exceed the mean load, as a fraction of that mean.

    ``aimed`` is the limit itself. ``tolerated`` adds the imbalance that chance may cause in the window.
    """

    aimed: float
    tolerated: float
    is_set: bool

    @classmethod
    def of(cls, limit: Limit | None, window: Sample, k: int) -> LoadSlack:
        """Compute how far the load of one of ``k`` clusters may exceed the mean, under ``limit``.

        The default limit is widened to allow for chance in ``window``, but a limit that the user has set is
        not. If ``limit`` is None, any load is allowed.
        """
        if limit is None:
            return cls(k, k, is_set=True)  # as a set limit of more than the whole load
        if limit.is_set:
            return cls(limit.fraction, limit.fraction, is_set=True)
        # Under an even load, a transaction falls on a given block with the probability 1 / k, and it brings
        # all its accesses.
        lengths, reads = np.diff(window.start), int(window.reads.sum())
        error = math.sqrt((k - 1) * (int(lengths @ lengths) + reads)) / max(len(window.accounts) + reads, 1)
        return cls(limit.fraction, limit.fraction + STANDARD_ERRORS * error, is_set=False)
