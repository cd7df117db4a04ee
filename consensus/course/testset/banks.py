"""Chooses the bank size for a test set, since one file may have sets for banks of different sizes."""

from collections import Counter
from typing import Final, NamedTuple

from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, majority

NODES_MAX: Final = 25
FIRST_PROJECT_NODES: Final = 5
"""Default cluster size for sets from the course's first project, which uses a single cluster."""
CLUSTER_ACCOUNTS_MIN: Final = 100
"""The fewest accounts per cluster that a remark may suggest for a test set.

If all accounts of a set lie in one cluster, a remark asks whether a smaller bank was meant. A set with very
low account numbers is probably just a small example, and gets no such remark.
"""


class BankSize(NamedTuple):
    clusters: int
    nodes: int

    @classmethod
    def of(cls, topology: Topology) -> BankSize:
        return cls(len(topology.clusters), len(topology.clusters[0].members))

    def __str__(self) -> str:
        return f"{self.clusters} cluster{'s' * (self.clusters != 1)} of {self.nodes}"


_CANDIDATE_SIZES: Final = [
    BankSize(clusters, nodes) for nodes in (3, 5) for clusters in range(3, NODES_MAX // nodes + 1)
]


def bank_for(test_set: TestSet, default_size: BankSize) -> tuple[BankSize, str]:
    """Choose the bank size for a set.

    Returns the size and a remark for the user. The remark is empty if the size is ``default_size``.

    A set *fits* a bank if the bank has all nodes that the set mentions, and the set's live nodes give every
    cluster a majority. The first rule that applies decides:

    1. If the set fits ``default_size``, it runs on that size.
    2. If it fits some candidate sizes, it runs on the smallest of them. The candidates have three or more
       clusters of three or five nodes.
    3. If it fits no candidate, it runs on ``default_size`` after all. The set may deliberately leave a
       cluster without a majority.

    A set that is written for one cluster is an exception. It runs on ``default_size`` if that is a single
    cluster with enough nodes. Otherwise it runs on a cluster of five nodes, or on a larger one if it mentions
    more nodes.
    """
    highest_node = max((*test_set.live, *(command.node for command in test_set.commands)), default=0)
    if test_set.one_cluster:
        if default_size.clusters == 1 and highest_node <= default_size.nodes:
            return default_size, ""
        odd_node_count = highest_node if highest_node % 2 else highest_node + 1
        best_size = BankSize(1, max(FIRST_PROJECT_NODES, odd_node_count))
        if best_size.nodes > NODES_MAX:
            return default_size, ""
        return best_size, f"runs on {best_size}, for which its file is written"
    if _fits(test_set, highest_node, default_size):
        return default_size, ""
    fitting_sizes = [size for size in _CANDIDATE_SIZES if _fits(test_set, highest_node, size)]
    if not fitting_sizes:
        return default_size, ""
    # Among banks with equally many nodes, prefer the default cluster size.
    best_size = min(
        fitting_sizes, key=lambda size: (size.clusters * size.nodes, size.nodes != default_size.nodes)
    )
    return best_size, f"runs on {best_size}, because its live nodes do not fit {default_size}"


def on_their_banks(sets: list[TestSet], default_size: BankSize) -> list[TestSet]:
    """Where a file lists no live nodes, fill in all nodes of the bank that its set runs on."""
    sizes = (bank_for(test_set, default_size)[0] for test_set in sets)
    return [each.on(range(1, size.clusters * size.nodes + 1)) for each, size in zip(sets, sizes, strict=True)]


def live_at_start(test_set: TestSet, topology: Topology) -> tuple[NodeId, ...]:
    """The nodes that are up when the test set starts.

    These are the set's live nodes. A cluster that was added to the bank later is up too, unless the set
    mentions one of its nodes.
    """
    live = test_set.on(topology.nodes).live
    named = {*live, *(command.node for command in test_set.commands)}
    unnamed = [each for each in topology.clusters if each.begins_empty and named.isdisjoint(each.members)]
    return (*live, *(node for cluster in unnamed for node in cluster.members))


def remarks_on(test_set: TestSet, size: BankSize, accounts: int) -> list[str]:
    """Remarks for the user on a test set.

    They name the file's lines that were skipped, and signs that the set was written for a different bank.
    """
    remarks = list(test_set.remarks)
    # The course's banks have a power of ten of accounts in each cluster.
    highest = test_set.highest_account
    per_cluster = 10 ** len(str(max(highest - 1, 0) // size.clusters))
    if per_cluster >= CLUSTER_ACCOUNTS_MIN and per_cluster < highest <= accounts // size.clusters:
        remarks.append(
            f"all accounts lie in one cluster; was --accounts {per_cluster * size.clusters} meant?"
        )
    first_live = {(node - 1) // size.nodes: node for node in sorted(test_set.live, reverse=True)}
    if others := [node for node in test_set.leaders if node not in first_live.values()]:
        names = ", ".join(f"n{node}" for node in others)
        remarks.append(f"the extra column's {names} has no effect: the first live node of a cluster leads it")
    return remarks


def _fits(test_set: TestSet, highest_node: int, size: BankSize) -> bool:
    if highest_node > size.clusters * size.nodes:
        return False
    live_counts = Counter((node - 1) // size.nodes for node in test_set.live)
    return test_set.all_live or all(
        live_counts[each] >= majority(size.nodes) for each in range(size.clusters)
    )
