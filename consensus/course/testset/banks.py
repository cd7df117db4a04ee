"""Chooses the bank size for a test set, since one file may have sets for banks of different sizes."""

from __future__ import annotations

from typing import Final, NamedTuple

from consensus.course.testset.parser import TestSet
from consensus.protocol.types import majority

NODES_MAX: Final = 25
"""Maximum number of nodes in an automatically chosen bank."""
FIRST_PROJECT_NODES: Final = 5
"""Default cluster size for sets from the course's first project, which uses a single cluster."""


class BankSize(NamedTuple):
    """The number of clusters, and of nodes in each."""

    clusters: int
    nodes: int

    def __str__(self) -> str:
        return f"{self.clusters} cluster{'s' * (self.clusters != 1)} of {self.nodes}"


_CANDIDATE_SIZES: Final = [
    BankSize(clusters, nodes) for nodes in (3, 5) for clusters in range(3, NODES_MAX // nodes + 1)
]


def bank_for(test_set: TestSet, chosen: BankSize) -> tuple[BankSize, str]:
    """Choose the bank size for a set.

    Returns the size and a remark for the user. The remark is empty if the size is ``chosen``, the default.

    A set *fits* a bank if the bank has all nodes that the set mentions, and the live nodes give every cluster
    a majority. A set that does not fit ``chosen`` runs on the smallest bank that it fits, among those with
    three or more clusters of three or five nodes. If it fits none of them, for example because it
    deliberately leaves a cluster without a majority, it runs on ``chosen``.

    A set that is written for one cluster runs on a cluster of five nodes, or a larger one if it mentions more
    nodes.
    """
    highest_node = max((*test_set.live, *(command.node for command in test_set.commands)), default=0)
    if test_set.one_cluster:
        if chosen.clusters == 1 and highest_node <= chosen.nodes:
            return chosen, ""
        odd_size = highest_node if highest_node % 2 else highest_node + 1
        best = BankSize(1, max(FIRST_PROJECT_NODES, odd_size))
        if best.nodes > NODES_MAX:
            return chosen, ""
        return best, f"runs on {best}, for which its file is written"
    if _fits(test_set, highest_node, chosen):
        return chosen, ""
    fitting = [size for size in _CANDIDATE_SIZES if _fits(test_set, highest_node, size)]
    if not fitting:
        return chosen, ""
    # Among banks with equally many nodes, prefer the default cluster size.
    best = min(fitting, key=lambda size: (size.clusters * size.nodes, size.nodes != chosen.nodes))
    return best, f"runs on {best}, because its live nodes do not fit {chosen}"


def _fits(test_set: TestSet, highest_node: int, size: BankSize) -> bool:
    live_per_cluster = [0] * size.clusters
    if highest_node > size.clusters * size.nodes:
        return False
    for node in test_set.live:
        live_per_cluster[(node - 1) // size.nodes] += 1
    return min(live_per_cluster) >= majority(size.nodes)
