"""PrintBalance, PrintDB, PrintView and PrintReshard for the report form."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.course.testset.parser import TestSet
from consensus.course.testset.prints import ACCOUNTS_MAX, databases, new_views, stored_accounts
from consensus.course.testset.settling import SETTLE_TIMEOUT_S, settle
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution.reshard import available_clusters_and_nodes, reshard
from consensus.trace.balances import names as node_names

GAP_MAX: Final = 1
"""A printed list of accounts also includes up to this many unused accounts between two used ones."""

MOVES_SHOWN_MAX: Final = 50
BALANCES_SHOWN_MAX: Final = 5


class Row(msgspec.Struct, frozen=True):
    """The balances on one node, with None for an account that the node does not hold."""

    node: NodeId
    down: bool
    balances: list[int | None]


class Table(msgspec.Struct, frozen=True):
    accounts: list[AccountId]
    rows: list[Row]


def accounts_by_cluster(test_set: TestSet, topology: Topology) -> dict[Cluster, list[AccountId]]:
    by_cluster: dict[Cluster, list[AccountId]] = {cluster: [] for cluster in topology.clusters}
    for account in test_set.accounts:
        if cluster := topology.initial_owner(account):
            listed = by_cluster[cluster]
            if listed and account - listed[-1] <= GAP_MAX + 1:
                listed.extend(range(listed[-1] + 1, account))
            listed.append(account)
    return {cluster: listed for cluster, listed in by_cluster.items() if listed}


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


async def print_reshard(
    admin: AdminClient, transactions: Sequence[Sequence[AccountId]]
) -> tuple[dict[str, Any], list[str]]:
    """Redistribute the accounts to suit ``transactions``, as the course's PrintReshard does.

    Each transaction is a list of accounts. Returns the entry for the report form, and any error messages.
    """
    result = await reshard(admin, transactions=transactions)
    entry: dict[str, Any] = msgspec.to_builtins(result)
    entry |= {"moved": len(result.moves), "moves": entry["moves"][:MOVES_SHOWN_MAX], "balances": []}
    if not result.moves:
        return entry, [f"PrintReshard moved nothing: {result.reason or result.status}"]
    errors = await _wait_for_moves(admin)
    new_cluster_by_account = {account: target for account, _source, target in result.moves}
    for account, _source_cluster, target_cluster in result.moves[:BALANCES_SHOWN_MAX]:
        table = await print_balances(admin, admin.topology.cluster_by_id[target_cluster].members, [account])
        balances = [row.balances[0] for row in table.rows if row.balances[0] is not None]
        if not balances:
            errors.append(f"account {account} moved to cluster {target_cluster}, but no node there holds it")
            continue
        entry.setdefault("balance_of_moved", {"account": account, "balance": balances[0]})
        explanation = why_moved(transactions, account, new_cluster_by_account, admin.topology)
        explanation += _missed_move_note(table.rows)
        entry["balances"].append(
            {"account": account, "table": msgspec.to_builtins(table), "why": explanation}
        )
    return entry, errors


async def _wait_for_moves(admin: AdminClient) -> list[str]:
    """Wait for the live nodes of each cluster with a majority to apply the moves. Returns errors."""
    majority_cluster_ids, live_nodes = await available_clusters_and_nodes(admin)
    clusters = [cluster for cluster in admin.topology.clusters if cluster.id in majority_cluster_ids]
    try:
        await settle(admin, clusters, live_nodes, answered=set(), timeout_s=SETTLE_TIMEOUT_S)
    except TimeoutError:
        return [f"after {SETTLE_TIMEOUT_S:g} s not every live replica had applied the moves"]
    return []


def why_moved(
    transactions: Iterable[Sequence[AccountId]],
    account: AccountId,
    new_cluster_by_account: Mapping[AccountId, ClusterId],
    topology: Topology,
) -> str:
    old_placements = [
        {party: cluster.id for party in accounts if (cluster := topology.initial_owner(party)) is not None}
        for accounts in transactions
        if account in accounts
    ]
    crossing_before = sum(len(set(placement.values())) > 1 for placement in old_placements)
    crossing_after = sum(
        len({new_cluster_by_account.get(party, old_cluster) for party, old_cluster in placement.items()}) > 1
        for placement in old_placements
    )
    return (
        f"of its {len(old_placements)} transfers {crossing_before} went across clusters, "
        f"and {crossing_after} would now"
    )


def _missed_move_note(rows: Iterable[Row]) -> str:
    down_nodes = [row.node for row in rows if row.balances[0] is None and row.down]
    return f"; {node_names(down_nodes)} missed the move while down" if down_nodes else ""
