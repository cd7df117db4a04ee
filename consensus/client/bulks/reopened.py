"""Finds transactions whose outcome may have changed in a restore by release 0.10 or older. Internal.

Such a restore did not abort the transactions that were undecided in the backup, but let them be decided
again.
"""

from collections.abc import Collection, Mapping

from consensus.core.bank.origin import Origin
from consensus.protocol.types import ClusterId


def may_be_reopened(
    tx: str, incarnation: int, origins: Mapping[ClusterId, Origin], clusters: Collection[ClusterId] = ()
) -> bool:
    """Whether ``tx`` may have been undecided in a backup of ``incarnation`` that was restored.

    ``origins`` has the origin of each of ``clusters`` that has answered.

    All clusters must be asked, not only the one that logged the outcome. The attempt in the backup may have
    been cancelled later, and the transaction may then have run in another cluster to which its payer had
    moved.
    """
    ancestors = [a for origin in origins.values() for a in origin.ancestors if a.incarnation == incarnation]
    silent = set(clusters) - set(origins)
    # Only the first cluster is in every backup, so only it can say that nothing is inherited.
    if silent and (ancestors or min(clusters) in silent):
        return True
    return any(tx in ancestor.undecided for ancestor in ancestors)
