"""Explains a test set's failed commands, final balances and leader changes, by replaying its results."""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, NodeId
from consensus.trace.balances import Absence, Change, history, why_balance
from consensus.trace.balances import names as node_names
from consensus.trace.words import in_words

COMMITTED = "committed"
DOWN_AT_START_CAUSE = "had failed before the set began and missed"
"""The words that explain the outdated balance of a node that was down when the test set began.

They appear in sentences like "n2 had failed before the set began and missed (3, 4, 1)".
"""


class Reasons(msgspec.Struct, frozen=True):
    """The explanations for a test set's results.

    ``commands`` says why each command failed, or is "" where it did not. ``balances`` explains each account's
    final balances.
    """

    commands: list[str]
    balances: dict[AccountId, str]


def explain(
    test_set: TestSet,
    rows: Sequence[CommandResult],
    balances: Mapping[Any, Mapping[Any, int]],
    topology: Topology,
) -> Reasons:
    """Explain the results of a run of ``test_set``, or the results that are predicted for it.

    Args:
        rows: the results of its commands. Only ``outcome``, ``resolved`` and ``reason`` are read. If a
            command fails the current leader, ``node`` is read too, to learn which node that was.
        balances: account → node → balance after the run. The keys may be integers or strings.
    """
    replay = _Replay(test_set, topology)
    command_reasons = [
        replay.apply(index, command, result)
        for index, (command, result) in enumerate(zip(test_set.commands, rows, strict=True))
    ]
    final_balances = {
        int(account): {int(node): balance for node, balance in balance_by_node.items()}
        for account, balance_by_node in balances.items()
    }
    balance_reasons = {
        account: replay.explain_balances(account, balance_by_node)
        for account, balance_by_node in sorted(final_balances.items())
        if balance_by_node
    }
    return Reasons(command_reasons, balance_reasons)


class _Replay:
    def __init__(self, test_set: TestSet, topology: Topology) -> None:
        self._topology = topology
        self._live_nodes = set(test_set.live)
        # The nodes that are missing transfers. ``since`` is the index of the command at which a node failed,
        # or -1 if the node was down from the start.
        self._absences = {
            node: Absence(node, since=-1, cause=DOWN_AT_START_CAUSE)
            for node in topology.nodes
            if node not in self._live_nodes
        }
        self._changes: dict[AccountId, list[Change]] = {}

    def explain_balances(self, account: AccountId, balance_by_node: Mapping[NodeId, int]) -> str:
        initial_balance = self._topology.initial_balance
        return why_balance(
            balance_by_node, initial_balance, self._changes.get(account, []), self._absences.values()
        )

    def apply(self, index: int, command: Command, result: CommandResult) -> str:
        """Replay one command. Returns why it failed, or an empty string if it succeeded."""
        if command.is_fault:  # the command fails or recovers a node
            node = command.node or result.node
            if result.outcome != "ok" or node not in self._topology.nodes:
                return result.reason or "the bank has no such node"
            if command.kind == "fail":
                self._fail(index, node)
            else:
                self._recover(node)
            return ""
        if result.outcome == "ok":  # a successful read
            return ""
        if COMMITTED not in (result.outcome, result.resolved):
            return self._explain_failure(command, result)
        sender, receiver = command.accounts
        for account, amount in ((sender, -command.amount), (receiver, command.amount)):
            self._changes.setdefault(account, []).append(Change(index, amount, command.text))
        return ""

    def _fail(self, index: int, node: NodeId) -> None:
        if node in self._live_nodes:
            self._live_nodes.remove(node)
            self._absences.setdefault(node, Absence(node, index))

    def _recover(self, node: NodeId) -> None:
        self._live_nodes.add(node)
        cluster = self._topology.cluster_by_node[node]
        if cluster.has_majority(self._live_nodes):
            for member in cluster.members:
                if member in self._live_nodes:
                    self._absences.pop(member, None)
        elif node in self._absences:
            cause = f"recovered when cluster {cluster.id} had no majority and missed"
            self._absences[node] = msgspec.structs.replace(self._absences[node], cause=cause)

    def _explain_failure(self, command: Command, result: CommandResult) -> str:
        for account in command.accounts:
            cluster = self._topology.initial_owner(account)
            if cluster is None:
                return f"there is no account {account}"
            if not cluster.has_majority(self._live_nodes):
                live_members = [node for node in cluster.members if node in self._live_nodes]
                live_text = f"only {node_names(live_members)}" if live_members else "none"
                members = node_names(cluster.members)
                return f"cluster {cluster.id} had no majority: {live_text} of {members} took part"
        if command.kind == "transfer":
            sender, receiver = command.accounts
            if command.amount < 1 or sender == receiver:
                return "it moves no money from one account to another"
            changes = self._changes.get(sender, [])
            balance = self._topology.initial_balance + sum(change.amount for change in changes)
            if balance < command.amount:
                balance_history = history(self._topology.initial_balance, changes)
                return f"account {sender} had {balance}, less than {command.amount}: {balance_history}"
        return in_words(result.reason or result.outcome)


def with_causes(
    views: list[dict[str, Any]], test_set: TestSet, results: list[CommandResult], topology: Topology
) -> list[dict[str, Any]]:
    """Copy ``views``, the records of leader changes, and add the cause of each under the key ``why``.

    A cluster's first leader was not elected, so it has no such record.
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
        if has_leader_failed and cluster.has_majority(live_nodes):
            errors.append(f"n{node}, which led cluster {cluster.id}, failed, but no other node took over")
            skipped_clusters.add(cluster.id)
    return errors


def _successful_faults(
    test_set: TestSet, results: list[CommandResult]
) -> list[tuple[Command, CommandResult]]:
    pairs = zip(test_set.commands, results, strict=True)
    return [(command, result) for command, result in pairs if command.is_fault and result.outcome == "ok"]
