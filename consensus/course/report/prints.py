"""Collects the outputs that the course calls PrintBalance, PrintDB and PrintView from a running bank.

Balances are returned as tables, with a row for each node and a column for each account.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId

ACCOUNTS_MAX: Final = 1_000
"""The most accounts in one table."""
GAP_MAX: Final = 1
"""Gaps of up to this many accounts are filled in: if a set uses accounts 3 and 5, account 4 is printed too.
"""


class Row(msgspec.Struct, frozen=True):
    """The balances on one node, with None for an account that it lacks.

    ``down`` is true if the node is not live.
    """

    node: NodeId
    down: bool
    balances: list[int | None]


class Table(msgspec.Struct, frozen=True):
    """The output of PrintBalance for several accounts, or of PrintDB."""

    accounts: list[AccountId]
    rows: list[Row]


def accounts_by_cluster(test_set: TestSet, topology: Topology) -> dict[Cluster, list[AccountId]]:
    """The accounts that a set uses, grouped by the cluster that owned them initially."""
    used = sorted({account for command in test_set.commands for account in command.accounts})
    by_cluster: dict[int, list[AccountId]] = {}
    for account in used:
        cluster = topology.home(account)
        if cluster is not None:
            listed = by_cluster.setdefault(cluster.id, [])
            if listed and account - listed[-1] <= GAP_MAX + 1:
                listed.extend(range(listed[-1] + 1, account))
            listed.append(account)
    return {topology.cluster_by_id[cluster]: accounts for cluster, accounts in sorted(by_cluster.items())}


async def print_balances(admin: AdminClient, nodes: Iterable[NodeId], accounts: Sequence[AccountId]) -> Table:
    """PrintBalance of each account: the balance stored on each node, including failed nodes.

    Raises:
        OperatorError: a node refused.
    """
    members, printed = list(nodes), list(accounts[:ACCOUNTS_MAX])
    replies = await admin.ask(members, "accounts", ids=printed)
    statuses = await admin.statuses(members)
    rows = []
    for node in members:
        stored = replies[node]["accounts"] if node in replies else []
        balances = {account: balance for account, balance, *_ in stored}
        down = node not in statuses or statuses[node]["state"] != "up"
        rows.append(Row(node, down, [balances.get(account) for account in printed]))
    return Table(printed, rows)


async def print_database(admin: AdminClient) -> Table:
    """PrintDB: the accounts that changed on any node since the reset, with their balances on every node.

    Raises:
        OperatorError: a node refused.
    """
    nodes = list(admin.topology.nodes)
    replies = await admin.ask(nodes, "accounts", after=0, limit=ACCOUNTS_MAX, changed=True)
    changed = sorted({account for reply in replies.values() for account, *_ in reply["accounts"]})
    return await print_balances(admin, nodes, changed)


async def print_views(admin: AdminClient) -> list[dict[str, Any]]:
    """PrintView: every new leader's NEW-VIEW message since the reset, with all its parameters.

    Raises:
        OperatorError: a node refused.
    """
    replies = await admin.ask(admin.topology.nodes, "views")
    views: list[dict[str, Any]] = []
    for cluster in admin.topology.clusters:
        views_per_node = [replies[node]["views"] for node in cluster.members if node in replies]
        # A node that was down may have missed some views, so take the longest list.
        views += ({"cluster": cluster.id, **view} for view in max(views_per_node, key=len, default=[]))
    return views
