"""Queries a running bank for the outputs that the course calls PrintBalance, PrintDB and PrintView.

The functions are named after these outputs. They return data and print nothing.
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
"""The maximum number of accounts in one table."""
GAP_MAX: Final = 1
"""Gaps of up to this many accounts are filled in.

For example, if a test set uses accounts 3 and 5, the table includes account 4 too.
"""


class Row(msgspec.Struct, frozen=True):
    """The balances on one node, with None for an account that the node does not hold.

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
    """The accounts that a test set uses, grouped by the cluster that owned them initially."""
    used_accounts = sorted({account for command in test_set.commands for account in command.accounts})
    accounts_by_cluster_id: dict[int, list[AccountId]] = {}
    for account in used_accounts:
        cluster = topology.initial_owner(account)
        if cluster is not None:
            cluster_accounts = accounts_by_cluster_id.setdefault(cluster.id, [])
            if cluster_accounts and account - cluster_accounts[-1] <= GAP_MAX + 1:
                cluster_accounts.extend(range(cluster_accounts[-1] + 1, account))
            cluster_accounts.append(account)
    return {
        topology.cluster_by_id[cluster_id]: accounts
        for cluster_id, accounts in sorted(accounts_by_cluster_id.items())
    }


async def print_balances(admin: AdminClient, nodes: Iterable[NodeId], accounts: Sequence[AccountId]) -> Table:
    """PrintBalance of each account: the balance stored on each node, including failed nodes.

    Raises:
        OperatorError: a node refused.
    """
    node_ids, account_ids = list(nodes), list(accounts[:ACCOUNTS_MAX])
    replies = await admin.ask(node_ids, "accounts", ids=account_ids)
    statuses = await admin.statuses(node_ids)
    rows = []
    for node in node_ids:
        stored_accounts = replies[node]["accounts"] if node in replies else []
        balances = {account: balance for account, balance, *_ in stored_accounts}
        is_down = node not in statuses or statuses[node]["state"] != "up"
        rows.append(Row(node, is_down, [balances.get(account) for account in account_ids]))
    return Table(account_ids, rows)


async def print_database(admin: AdminClient) -> Table:
    """PrintDB: the accounts that changed on any node since the bank's reset, with each node's balances.

    Raises:
        OperatorError: a node refused.
    """
    nodes = list(admin.topology.nodes)
    replies = await admin.ask(nodes, "accounts", after=0, limit=ACCOUNTS_MAX, changed=True)
    changed_accounts = sorted({account for reply in replies.values() for account, *_ in reply["accounts"]})
    return await print_balances(admin, nodes, changed_accounts)


async def print_views(admin: AdminClient) -> list[dict[str, Any]]:
    """PrintView: every new leader's NEW-VIEW message since the bank's reset, with all its parameters.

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
