"""Chooses the size of the bank for a test set, since files have sets for banks of several sizes."""

from __future__ import annotations

from typing import Final, NamedTuple

from consensus.course.testset.parser import TestSet
from consensus.protocol.types import majority

NODES_MAX: Final = 25
"""Maximum number of nodes in an automatically chosen bank."""
FIRST_PROJECT_NODES: Final = 5


class BankSize(NamedTuple):
    """The number of clusters, and of nodes in each."""

    clusters: int
    nodes: int

    def __str__(self) -> str:
        return f"{self.clusters} cluster{'s' * (self.clusters != 1)} of {self.nodes}"


_LARGER: Final = [
    BankSize(clusters, nodes) for nodes in (3, 5) for clusters in range(3, NODES_MAX // nodes + 1)
]


def bank_for(test_set: TestSet, chosen: BankSize) -> tuple[BankSize, str]:
    """Choose the bank to run a set on; adds a remark if it is not of the size ``chosen``.

    A set fits a bank if the bank has all nodes that the set names, and the live nodes give every cluster a
    majority. If a set does not fit ``chosen``, it runs on the smallest bank that it fits, of three or more
    clusters with three or five nodes each. If it fits none of these, for example because it leaves a cluster
    without a majority on purpose, it runs on ``chosen``. A set that is written for one cluster runs on a
    cluster of five nodes, or more if it names them.
    """
    named = max((*test_set.live, *(command.node for command in test_set.commands)), default=0)
    if test_set.one_cluster:
        if chosen.clusters == 1 and named <= chosen.nodes:
            return chosen, ""
        found = BankSize(1, max(FIRST_PROJECT_NODES, named + 1 - named % 2))
        if found.nodes > NODES_MAX:
            return chosen, ""
        return found, f"runs on {found}, for which its file is written"
    if _fits(test_set, named, chosen):
        return chosen, ""
    fitting = [size for size in _LARGER if _fits(test_set, named, size)]
    if not fitting:
        return chosen, ""
    found = min(fitting, key=lambda size: (size.clusters * size.nodes, size.nodes != chosen.nodes))
    return found, f"runs on {found}, because its live nodes do not fit {chosen}"


def _fits(test_set: TestSet, named: int, size: BankSize) -> bool:
    live = [0] * size.clusters
    if named > size.clusters * size.nodes:
        return False
    for node in test_set.live:
        live[(node - 1) // size.nodes] += 1
    return min(live) >= majority(size.nodes)
