"""Explains why a cluster does not answer: it has no majority, or the secret is wrong.

While a cluster is silent, the client sends ``WhoLeads`` to all its nodes. A node that cannot reach a majority
says so in its answer, which is called a *report* here.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId, majority

SILENT_S: Final = 0.3
"""A node that does not answer a WhoLeads for this long counts as down."""
REPORT_S: Final = 0.8
"""How long a report stays valid. While requests are pending, nodes are asked more often than this."""
SECRET_REFUSED: Final = (
    "the bank refuses this secret; the right one is in the file 'secret' of the bank's data folder"
    " (var/secret, unless DATA or --data-dir names another folder)"
)


class Outage:
    """Derives from the answers to WhoLeads whether a cluster has lost its majority."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._asked_s: dict[NodeId, float] = {}
        """For each node that has not answered, the time when it was first asked."""
        self._reports: dict[NodeId, tuple[float, tuple[NodeId, ...]]] = {}
        """For each node that cannot reach a majority, the time of its report and the members it reaches."""

    def asked(self, now: float) -> None:
        """Record that a WhoLeads was sent to every node of the cluster."""
        for node in self._cluster.members:
            self._asked_s.setdefault(node, now)

    def forget(self) -> None:
        """Discard all reports, because they are out of date."""
        self._asked_s.clear()
        self._reports.clear()

    def answered(self, node: NodeId, minority: tuple[NodeId, ...], now: float) -> None:
        """Record an answer.

        ``minority`` lists the members that ``node`` can reach; it is empty if they are a majority.
        """
        self._asked_s.pop(node, None)
        if minority:
            self._reports[node] = (now, minority)
        else:
            self._reports.pop(node, None)

    def sentence(self, now: float) -> str:
        """A message saying that the cluster has no majority, or "" if that is not established.

        It is established when at least one node has a valid report, and every node without one counts as
        down.
        """
        reached: set[NodeId] = set()
        for node in self._cluster.members:
            reported_s, minority = self._reports.get(node, (0.0, ()))
            if minority and now - reported_s <= REPORT_S:
                reached.update(minority)
            elif now - self._asked_s.get(node, now) < SILENT_S:
                return ""  # this node has answered, or has not been silent long enough to count as down
        if not reached:
            return ""
        members = self._cluster.members
        if len(reached) >= majority(len(members)):
            return f"cluster {self._cluster.id} has no majority ({names(members)} do not reach each other)"
        return f"cluster {self._cluster.id} has no majority ({names(reached)} of {names(members)})"


def names(nodes: Iterable[NodeId]) -> str:
    """Node names for display: ``n1–n3`` for three or more consecutive ids, else ``n1, n3``."""
    ordered: Sequence[NodeId] = sorted(nodes)
    if len(ordered) > 2 and ordered[-1] - ordered[0] == len(ordered) - 1:
        return f"n{ordered[0]}–n{ordered[-1]}"
    return ", ".join(f"n{node}" for node in ordered)
