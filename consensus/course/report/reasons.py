"""Explains the outcomes and balances of a test set from the events of its run."""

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
BEFORE_THE_SET = "had failed before the set began and missed"
"""Used in sentences like "n2 had failed before the set began and missed (3, 4, 1)"."""


class Reasons(msgspec.Struct, frozen=True):
    """The explanations, in sentences.

    Attributes:
        commands: for each command, why it failed; empty if it did not fail.
        balances: for each account, why its replicas have their balances.
    """

    commands: list[str]
    balances: dict[AccountId, str]


def explain(
    test_set: TestSet,
    rows: Sequence[CommandResult],
    balances: Mapping[Any, Mapping[Any, int]],
    topology: Topology,
) -> Reasons:
    """Explain the results of a run of ``test_set``, or the results that it is expected to have.

    Args:
        test_set: the parsed set.
        rows: the results of its commands; only ``outcome``, ``resolved`` and ``reason`` are read, plus
            ``node`` for a command that fails the leader.
        balances: account → node → balance afterwards; keys are numbers or text.
        topology: the bank's topology, with the initial placement of the accounts.
    """
    replay = _Replay(test_set, topology)
    commands = [
        replay.apply(index, command, row)
        for index, (command, row) in enumerate(zip(test_set.commands, rows, strict=True))
    ]
    by_account = {
        int(account): {int(node): balance for node, balance in by_node.items()}
        for account, by_node in balances.items()
    }
    return Reasons(
        commands,
        {
            account: replay.explain_balances(account, by_node)
            for account, by_node in sorted(by_account.items())
            if by_node
        },
    )


class _Replay:
    """Replays a set: tracks the balances, which nodes are up, and which transfers each node missed."""

    def __init__(self, test_set: TestSet, topology: Topology) -> None:
        self._topology = topology
        self._up = set(test_set.live)
        self._absences = {
            node: Absence(node, since=-1, cause=BEFORE_THE_SET)
            for node in topology.nodes
            if node not in self._up
        }
        self._changes: dict[AccountId, list[Change]] = {}

    def explain_balances(self, account: AccountId, held: Mapping[NodeId, int]) -> str:
        initial = self._topology.initial_balance
        return why_balance(held, initial, self._changes.get(account, []), self._absences.values())

    def apply(self, index: int, command: Command, row: CommandResult) -> str:
        """Replay one command; returns why it failed, or an empty string."""
        if command.is_fault:
            node = command.node or row.node
            if row.outcome != "ok" or node not in self._topology.nodes:
                return row.reason or "the bank has no such node"
            if command.kind == "fail":
                self._fail(index, node)
            else:
                self._recover(node)
            return ""
        if row.outcome == "ok":
            return ""
        if COMMITTED not in (row.outcome, row.resolved):
            return self._explain_failure(command, row)
        sender, receiver = command.accounts
        for account, amount in ((sender, -command.amount), (receiver, command.amount)):
            self._changes.setdefault(account, []).append(Change(index, amount, command.text))
        return ""

    def _fail(self, index: int, node: NodeId) -> None:
        if node in self._up:
            self._up.remove(node)
            self._absences.setdefault(node, Absence(node, index))

    def _recover(self, node: NodeId) -> None:
        """Bring a node back; it catches up if its cluster then has a majority."""
        self._up.add(node)
        cluster = self._topology.cluster_by_node[node]
        if self._has_majority(cluster):
            for member in cluster.members:
                if member in self._up:
                    self._absences.pop(member, None)
        elif node in self._absences:
            cause = f"recovered when cluster {cluster.id} had no majority and missed"
            self._absences[node] = msgspec.structs.replace(self._absences[node], cause=cause)

    def _has_majority(self, cluster: Cluster) -> bool:
        return sum(node in self._up for node in cluster.members) >= majority(len(cluster.members))

    def _explain_failure(self, command: Command, row: CommandResult) -> str:
        for account in command.accounts:
            cluster = self._topology.home(account)
            if cluster is None:
                return f"there is no account {account}"
            if not self._has_majority(cluster):
                up = [node for node in cluster.members if node in self._up]
                alive = f"only {node_names(up)}" if up else "none"
                members = node_names(cluster.members)
                return f"cluster {cluster.id} had no majority: {alive} of {members} took part"
        if command.kind == "transfer":
            sender, receiver = command.accounts
            if command.amount < 1 or sender == receiver:
                return "it moves no money from one account to another"
            changes = self._changes.get(sender, [])
            balance = self._topology.initial_balance + sum(change.amount for change in changes)
            if balance < command.amount:
                balance_history = history(self._topology.initial_balance, changes)
                return f"account {sender} had {balance}, less than {command.amount}: {balance_history}"
        return in_words(row.reason or row.outcome)
