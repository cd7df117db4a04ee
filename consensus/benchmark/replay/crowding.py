"""Warns if most accounts of a replayed file land in one cluster, so that misleadingly few transfers cross."""

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from consensus.protocol.types import ClusterId

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace

EXCESS_MIN: Final = 0.15
"""A crowded cluster has this much more of the load than an even share: 48 % if there are three clusters."""


def remark(trace: Trace, owners: Sequence[ClusterId], cluster_count: int) -> str:
    """A warning that one cluster gets far more than its share of the trace's load; "" if none does.

    ``owners`` has the cluster of each of ``trace.sampled_accounts``.
    """
    if not trace.numbered:
        return ""
    [(cluster, count)] = Counter(owners).most_common(1)
    share = count / len(owners)
    if share < 1 / cluster_count + EXCESS_MIN:
        return ""
    return (
        f"The file's {trace.accounts:,} names are numbered in their order, so cluster {cluster} has "
        f"{100 * share:.0f} % of the load. Fewer transfers cross clusters than if the names were spread, "
        "and a plan that evens out the load may slow the bank. To see what moving accounts gains, use "
        "--epochs, which spreads the names first."
    )
