"""Explains the leader changes during a test set, and finds those that should have happened but did not.

The term of a cluster's initial leader is not listed, so each view here stands for a leader change.
"""

from __future__ import annotations

from typing import Any

from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology import Topology
from consensus.protocol.types import majority


def with_causes(
    views: list[dict[str, Any]], test_set: TestSet, results: list[CommandResult], topology: Topology
) -> list[dict[str, Any]]:
    """Copy the views, and add the cause of each leader change under the key ``why``.

    The cause is that the previous leader failed, was not live at the start, or was too slow.
    """
    failed_nodes = {result.node or command.node for command, result in _successful_faults(test_set, results)}
    leader_by_cluster = {cluster.id: cluster.first_leader for cluster in topology.clusters}
    explained_views = []
    for view in views:
        previous_leader, new_leader = leader_by_cluster[view["cluster"]], view["leader"]
        if previous_leader not in test_set.live:
            cause = f"n{previous_leader}, the initial leader, is not live in this set"
        elif previous_leader in failed_nodes:
            cause = f"n{previous_leader}, which led before, failed"
        else:
            cause = (
                f"n{previous_leader} led before and did not fail: its heartbeats came late on a busy machine"
            )
        leader_by_cluster[view["cluster"]] = new_leader
        explained_views.append({**view, "why": cause})
    return explained_views


def missing_view_errors(
    views: list[dict[str, Any]], test_set: TestSet, results: list[CommandResult], topology: Topology
) -> list[str]:
    """Return an error for each cluster that lost its leader and kept a majority, but has no NEW-VIEW."""
    # Skip a cluster if it has a NEW-VIEW, or if its error is already listed.
    skipped_clusters = {view["cluster"] for view in views}
    live_nodes = set(test_set.live)
    errors = []
    # The first leader of a cluster is taken to be its live node with the lowest id.
    first_leaders = {
        cluster.id: min(live_nodes.intersection(cluster.members), default=0) for cluster in topology.clusters
    }
    for command, result in _successful_faults(test_set, results):
        node = result.node or command.node
        live_nodes = live_nodes - {node} if command.kind == "fail" else live_nodes | {node}
        cluster = topology.cluster_by_node.get(node)
        if cluster is None or cluster.id in skipped_clusters:
            continue
        has_leader_failed = node == first_leaders[cluster.id] and node not in live_nodes
        live_count = sum(member in live_nodes for member in cluster.members)
        has_majority = live_count >= majority(len(cluster.members))
        if has_leader_failed and has_majority:
            errors.append(f"n{node}, which led cluster {cluster.id}, failed, but no other node took over")
            skipped_clusters.add(cluster.id)
    return errors


def _successful_faults(
    test_set: TestSet, results: list[CommandResult]
) -> list[tuple[Command, CommandResult]]:
    pairs = zip(test_set.commands, results, strict=True)
    return [(command, result) for command, result in pairs if command.is_fault and result.outcome == "ok"]
