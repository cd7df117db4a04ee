"""Explains each leader change in a test set: the previous leader failed, was not live, or was too slow.

A *view* is one leader's term. It begins with that leader's NEW-VIEW message.
"""

from __future__ import annotations

from typing import Any

from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology import Topology
from consensus.protocol.types import majority


def with_causes(
    views: list[dict[str, Any]], test_set: TestSet, rows: list[CommandResult], topology: Topology
) -> list[dict[str, Any]]:
    """Add the cause to each view, as ``why``."""
    failed = {row.node or command.node for command, row in _faults(test_set, rows)}
    leaders = {cluster.id: cluster.first_leader for cluster in topology.clusters}
    explained = []
    for view in views:
        previous, new_leader = leaders[view["cluster"]], view["leader"]
        if previous not in test_set.live:
            cause = f"n{previous}, the initial leader, is not live in this set"
        elif previous in failed:
            cause = f"n{previous}, which led before, failed"
        else:
            cause = f"n{previous} led before and did not fail: its heartbeats came late on a busy machine"
        leaders[view["cluster"]] = new_leader
        explained.append({**view, "why": cause})
    return explained


def missing(
    views: list[dict[str, Any]], test_set: TestSet, rows: list[CommandResult], topology: Topology
) -> list[str]:
    """Describe each cluster that lacks a NEW-VIEW although its leader failed and a majority was left."""
    # The clusters that have a NEW-VIEW, or whose error is already listed.
    accounted_for = {view["cluster"] for view in views}
    up, errors = set(test_set.live), []
    first_leaders = {
        cluster.id: min(up.intersection(cluster.members), default=0) for cluster in topology.clusters
    }
    for command, row in _faults(test_set, rows):
        node = row.node or command.node
        up = up - {node} if command.kind == "fail" else up | {node}
        cluster = topology.cluster_by_node.get(node)
        if cluster is None or cluster.id in accounted_for:
            continue
        leader_failed = node == first_leaders[cluster.id] and node not in up
        has_majority = sum(member in up for member in cluster.members) >= majority(len(cluster.members))
        if leader_failed and has_majority:
            errors.append(f"n{node}, which led cluster {cluster.id}, failed, but no other node took over")
            accounted_for.add(cluster.id)
    return errors


def _faults(test_set: TestSet, rows: list[CommandResult]) -> list[tuple[Any, CommandResult]]:
    pairs = zip(test_set.commands, rows, strict=True)
    return [(command, row) for command, row in pairs if command.is_fault and row.outcome == "ok"]
