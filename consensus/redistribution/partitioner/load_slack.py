"""The limit on load: how far above the mean a plan lets the busiest block be."""

import math
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.request import Limit
from consensus.redistribution.partitioner.traffic import Sample

STANDARD_ERRORS: Final = 4.0
"""The default load limit is widened by this many standard errors, to allow for sampling noise.

It is more than the usual three, since transactions are not independent: a payment may bring its refund.
"""
LOAD_WEIGHT: Final = 0.35
"""If no load limit is set, one percentage point of imbalance costs this many points of cross-cluster share.

This applies only if the traffic has groups. On uniform traffic, it would leave a new cluster empty.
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
        """The slack for ``limit``; with None, the load is ignored.

        If the user has set the limit, nothing beyond it is tolerated.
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
