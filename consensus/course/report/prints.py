"""Arranges PrintBalance, PrintDB and PrintView for the report form."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.course.testset.parser import TestSet
from consensus.course.testset.prints import ACCOUNTS_MAX, databases, new_views, stored_accounts
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId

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
    node_ids, account_ids = list(nodes), list(accounts[:ACCOUNTS_MAX])
    stored = await stored_accounts(admin, node_ids, account_ids)
    statuses = await admin.statuses(node_ids)
    rows = []
    for node in node_ids:
        balances = {account: each.balance for account, each in stored.get(node, {}).items()}
        is_down = node not in statuses or statuses[node]["state"] != "up"
        rows.append(Row(node, is_down, [balances.get(account) for account in account_ids]))
    return Table(account_ids, rows)


async def print_database(admin: AdminClient) -> Table:
    """Each node's balances of the accounts that changed on any node."""
    changed = {account for database in (await databases(admin)).values() for account in database.accounts}
    return await print_balances(admin, admin.topology.nodes, sorted(changed))


async def print_views(admin: AdminClient) -> list[dict[str, Any]]:
    return [
        {"cluster": cluster, **view} for cluster, views in (await new_views(admin)).items() for view in views
    ]
