"""Tells which transactions a restore may decide anew, in whichever cluster. Internal."""

from collections.abc import Collection

from consensus.core.bank.origin import Origin


def may_be_reopened(tx: str, incarnation: int, origins: Collection[Origin], clusters: int = 0) -> bool:
    """Whether the backup may have ``tx`` undecided. With fewer ``origins`` than ``clusters``, it may.

    The cluster that logged the outcome cannot tell alone. The attempt in the backup may have been cancelled
    afterwards, and the transaction may have followed its payer to another cluster.
    """
    ancestors = [each for origin in origins for each in origin.ancestors if each.incarnation == incarnation]
    return any(tx in each.undecided or len(origins) < clusters for each in ancestors)
