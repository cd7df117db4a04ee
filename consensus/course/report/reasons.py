"""Explains why commands of a test set failed, and why each node ends up with its balances.

The explanations come from replaying the commands together with their results.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId, majority
from consensus.trace.balances import Absence, Change, history, why_balance
from consensus.trace.balances import names as node_names
from consensus.trace.words import in_words

COMMITTED = "committed"
DOWN_AT_START_CAUSE = "had failed before the set began and missed"
"""Used in sentences like "n2 had failed before the set began and missed (3, 4, 1)"."""


class Reasons(msgspec.Struct, frozen=True):
    """The explanations, in sentences.

    Attributes:
        commands: for each command, why it failed; empty if it did not fail.
        balances: for each account, how its balance on each replica came about.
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
        test_set: the parsed set.
        rows: the results of its commands. Only ``outcome``, ``resolved`` and ``reason`` are read. If a
            command fails the current leader, ``node`` is read too, to learn which node that was.
        balances: account → node → balance after the run. The keys may be integers or strings.
        topology: the bank's topology, with the initial placement of the accounts.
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
    """Replays a set: tracks the balances, which nodes are up, and which transfers each node missed."""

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
        # The effects of the committed transfers on each account.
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
        # ``resolved`` is the final outcome of a transfer whose outcome was unknown at the deadline.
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
        """Mark a node as live. If its cluster then has a majority, all live members catch up."""
        self._live_nodes.add(node)
        cluster = self._topology.cluster_by_node[node]
        if self._has_majority(cluster):
            for member in cluster.members:
                if member in self._live_nodes:
                    self._absences.pop(member, None)
        elif node in self._absences:
            cause = f"recovered when cluster {cluster.id} had no majority and missed"
            self._absences[node] = msgspec.structs.replace(self._absences[node], cause=cause)

    def _has_majority(self, cluster: Cluster) -> bool:
        return sum(node in self._live_nodes for node in cluster.members) >= majority(len(cluster.members))

    def _explain_failure(self, command: Command, result: CommandResult) -> str:
        for account in command.accounts:
            cluster = self._topology.initial_owner(account)
            if cluster is None:
                return f"there is no account {account}"
            if not self._has_majority(cluster):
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
