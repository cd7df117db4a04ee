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
from consensus.redistribution.reshard import reshard, with_majority
from consensus.trace.balances import names

MOVES_SHOWN: Final = 50
BALANCES_SHOWN: Final = 5


async def print_reshard(
    admin: AdminClient, transactions: Sequence[Sequence[AccountId]]
) -> tuple[dict[str, Any], list[str]]:
    """Move accounts so that fewer of ``transactions`` cross clusters. Each is a list of accounts.

    Returns the entry for the form, and a list of errors.

    Raises:
        PlanError: no plan could be made.
        OperatorError: a node refused.
    """
    result = await reshard(admin, transactions=transactions)
    document: dict[str, Any] = msgspec.to_builtins(result)
    document |= {"moved": len(result.moves), "moves": document["moves"][:MOVES_SHOWN], "balances": []}
    if not result.moves:
        return document, [f"PrintReshard moved nothing: {result.reason or result.status}"]
    errors = await _wait_for_moves(admin)
    new_homes = {account: target for account, _, target in result.moves}
    for account, _, target in result.moves[:BALANCES_SHOWN]:
        table = await print_balances(admin, admin.topology.cluster_by_id[target].members, [account])
        balances = [row.balances[0] for row in table.rows if row.balances[0] is not None]
        if not balances:
            errors.append(f"account {account} moved to cluster {target}, but no node there holds it")
            continue
        document.setdefault("balance_of_moved", {"account": account, "balance": balances[0]})
        why = f"{why_moved(transactions, account, new_homes, admin.topology)}{_missed_move_note(table.rows)}"
        document["balances"].append({"account": account, "table": msgspec.to_builtins(table), "why": why})
    return document, errors


async def _wait_for_moves(admin: AdminClient) -> list[str]:
    """Wait for the live nodes to apply the moves, in each cluster that has a majority.

    Returns a list with an error message on timeout, and an empty list otherwise.
    """
    majority_clusters, live = await with_majority(admin)
    clusters = [cluster for cluster in admin.topology.clusters if cluster.id in majority_clusters]
    try:
        await settle(admin, clusters, live, answered=set(), timeout_s=SETTLE_TIMEOUT_S)
    except TimeoutError:
        return [f"after {SETTLE_TIMEOUT_S:g} s not every live replica had applied the moves"]
    return []


def why_moved(
    transactions: Iterable[Sequence[AccountId]],
    account: AccountId,
    moved: Mapping[AccountId, ClusterId],
    topology: Topology,
) -> str:
    """Say how many of an account's transactions crossed clusters before the moves, and how many would now."""
    homes_per_transaction = [
        {member: cluster.id for member in accounts if (cluster := topology.home(member)) is not None}
        for accounts in transactions
        if account in accounts
    ]
    before = sum(len(set(homes.values())) > 1 for homes in homes_per_transaction)
    after = sum(
        len({moved.get(member, home) for member, home in homes.items()}) > 1
        for homes in homes_per_transaction
    )
    return (
        f"of its {len(homes_per_transaction)} transfers {before} went across clusters, and {after} would now"
    )


def _missed_move_note(rows: Iterable[Row]) -> str:
    """Name the nodes of the new cluster that lack the account because they are down."""
    down_nodes = [row.node for row in rows if row.balances[0] is None and row.down]
    return f"; {names(down_nodes)} missed the move while down" if down_nodes else ""
