"""Tells which transactions a restore by a release up to 0.10 has decided anew, in any cluster. Internal."""

from collections.abc import Collection, Mapping

from consensus.core.bank.origin import Origin
from consensus.protocol.types import ClusterId


def may_be_reopened(
    tx: str, incarnation: int, origins: Mapping[ClusterId, Origin], clusters: Collection[ClusterId] = ()
) -> bool:
    """Whether ``tx`` may have been undecided in a backup of ``incarnation`` that was restored.

    ``origins`` has the origin of each of ``clusters`` that has answered.

    The cluster that logged the outcome cannot tell alone. The attempt in the backup may have been cancelled
    afterwards, and the transaction may have followed its payer to another cluster.
    """
    ancestors = [a for origin in origins.values() for a in origin.ancestors if a.incarnation == incarnation]
    silent = set(clusters) - set(origins)
    # Only the first cluster is in every backup, so only it can say that nothing is inherited.
    if silent and (ancestors or min(clusters) in silent):
        return True
    return any(tx in ancestor.undecided for ancestor in ancestors)
