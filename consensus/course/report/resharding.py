"""Runs PrintReshard for the course's report form.

PrintReshard moves accounts between clusters so that fewer transactions cross clusters. The form shows the
moves, their reasons, and the balances of some moved accounts afterwards.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.course.report.prints import Row, print_balances
from consensus.course.testset.settling import SETTLE_TIMEOUT_S, settle
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId
from consensus.redistribution.reshard import available_clusters_and_nodes, reshard
from consensus.trace.balances import names as node_names

MOVES_SHOWN_MAX: Final = 50
BALANCES_SHOWN_MAX: Final = 5


async def print_reshard(
    admin: AdminClient, transactions: Sequence[Sequence[AccountId]]
) -> tuple[dict[str, Any], list[str]]:
    """Move accounts so that fewer of ``transactions`` cross clusters.

    Each transaction is given as the list of its accounts. Returns the JSON entry for the form, and a list of
    error messages.

    Raises:
        PlanError: the moves could not be planned.
        OperatorError: a node refused.
    """
    result = await reshard(admin, transactions=transactions)
    entry: dict[str, Any] = msgspec.to_builtins(result)
    entry |= {"moved": len(result.moves), "moves": entry["moves"][:MOVES_SHOWN_MAX], "balances": []}
    if not result.moves:
        return entry, [f"PrintReshard moved nothing: {result.reason or result.status}"]
    errors = await _wait_for_moves(admin)
    new_cluster_by_account = {
        account: target_cluster for account, _source_cluster, target_cluster in result.moves
    }
    for account, _source_cluster, target_cluster in result.moves[:BALANCES_SHOWN_MAX]:
        table = await print_balances(admin, admin.topology.cluster_by_id[target_cluster].members, [account])
        # The table has a single column, for this account.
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
    """Wait for the live nodes to apply the moves, in each cluster that has a majority.

    Returns a list with an error message on timeout, and an empty list otherwise.
    """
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
    """Say how many of an account's transactions crossed clusters before the moves, and how many would now."""
    # For each transaction of the account, map all of its accounts to their clusters before the moves.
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
    """Name the nodes of the new cluster that lack the account because they are down."""
    down_nodes = [row.node for row in rows if row.balances[0] is None and row.down]
    return f"; {node_names(down_nodes)} missed the move while down" if down_nodes else ""
