"""Explains why a cluster does not answer: it has no majority, or the client's secret is wrong.

While a cluster is silent, the client sends ``WhoLeads`` to all its nodes. A node that cannot reach a majority
says so in its answer. Such an answer is called a *report* here.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId, majority

SILENT_S: Final = 0.3
"""A node that does not answer a WhoLeads for this long counts as down."""
REPORT_VALID_S: Final = 0.8
"""How long the client believes a node's report that it cannot reach a majority.

While requests are pending, the nodes are asked more often than this, so a true report is renewed in time.
"""
SECRET_REFUSED: Final = (
    "the bank refuses this secret; the right one is in the file 'secret' of the bank's data folder"
    " (var/secret, unless DATA or --data-dir names another folder)"
)


class Outage:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._unanswered_since: dict[NodeId, float] = {}
        """For each node that has not answered, the time when it was first asked."""
        self._reports: dict[NodeId, tuple[float, tuple[NodeId, ...]]] = {}
        """For each node that cannot reach a majority, the time of its report and the members it reaches."""

    def record_probe(self, now: float) -> None:
        for node in self._cluster.members:
            self._unanswered_since.setdefault(node, now)

    def forget(self) -> None:
        self._unanswered_since.clear()
        self._reports.clear()

    def record_answer(self, node: NodeId, minority: tuple[NodeId, ...], now: float) -> None:
        self._unanswered_since.pop(node, None)
        if minority:
            self._reports[node] = (now, minority)
        else:
            self._reports.pop(node, None)

    def no_majority_message(self, now: float) -> str:
        """A message saying that the cluster has no majority, or "" if the evidence is not sufficient.

        The evidence is sufficient when there is at least one valid report, and every node without a valid
        report counts as down.
        """
        reachable_nodes: set[NodeId] = set()
        for node in self._cluster.members:
            reported_at, minority = self._reports.get(node, (0.0, ()))
            if minority and now - reported_at <= REPORT_VALID_S:
                reachable_nodes.update(minority)
            elif now - self._unanswered_since.get(node, now) < SILENT_S:
                return ""  # this node has answered, or has not been silent long enough to count as down
        if not reachable_nodes:
            return ""
        members = self._cluster.members
        if len(reachable_nodes) >= majority(len(members)):
            # Enough nodes are up, but the network has split them into minorities.
            return (
                f"cluster {self._cluster.id} has no majority "
                f"({format_node_names(members)} do not reach each other)"
            )
        return (
            f"cluster {self._cluster.id} has no majority "
            f"(of its {len(members)} nodes, only {format_node_names(reachable_nodes)} can be reached)"
        )


def format_node_names(nodes: Iterable[NodeId]) -> str:
    """Node names for display: ``n1–n3`` for three or more consecutive ids, else ``n1, n3``."""
    sorted_ids: Sequence[NodeId] = sorted(nodes)
    if len(sorted_ids) > 2 and sorted_ids[-1] - sorted_ids[0] == len(sorted_ids) - 1:
        return f"n{sorted_ids[0]}–n{sorted_ids[-1]}"
    return ", ".join(f"n{node}" for node in sorted_ids)
