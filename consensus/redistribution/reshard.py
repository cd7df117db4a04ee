"""Redistributes a bank's accounts in one call, so that fewer transactions cross clusters.

:func:`reshard` makes a plan and carries it out. The shell's ``printreshard`` command and the scenarios use
it. Unlike a redistribution started on the site, it stores no progress and cannot be resumed.
"""

import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution.mover import AccountMove, MoveBatch, Mover
from consensus.redistribution.plans import Placement, gather, make_plan, partition_exactly

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Traffic

FOREVER_S = 1e9
"""A time span long enough to include every recorded transaction."""
HALF_LIFE_S = 600.0
"""The age at which a transaction has a 50 % chance of being in the sample that a plan is made from.

The value is high, so that the sample includes nearly all transactions of a short run.
"""


class Reshard(msgspec.Struct, frozen=True):
    """The result of a redistribution.

    Attributes:
        status: ``done``, ``aborted``, or ``refused`` if the planner declined to make a plan.
        reason: why the plan was refused, or why some accounts did not move. It may be empty.
        before_pct, predicted_pct: the percentage of cross-cluster transactions before and after the plan.
        planned: the number of moves in the plan.
        moves: the completed moves as (account, from, to), in the plan's order.
    """

    status: str
    reason: str
    before_pct: float
    predicted_pct: float
    planned: int
    moves: list[tuple[AccountId, ClusterId, ClusterId]]


async def reshard(
    fleet: AdminClient,
    transactions: Iterable[Sequence[AccountId]] | None = None,
    on_progress: Callable[[str], None] = lambda text: None,
) -> Reshard:
    """Redistribute the accounts of the bank that ``fleet`` is connected to.

    Args:
        fleet: the client that sends administrative commands to the bank's nodes.
        transactions: the transactions to plan for, each as a list of accounts. Even a very short list is
            accepted. With None, the plan is made from the transactions that the nodes have recorded, and it
            is refused if there are too few.
        on_progress: called with a message for the user at each stage.

    Raises:
        PlanError: no plan could be made.
    """
    on_progress("The bank collects which accounts pay each other.")
    placement = await read_placement(fleet)
    if transactions is not None:
        exact_moves, before_pct, predicted_pct = await partition_exactly(transactions, placement)
        return await _move_accounts(
            fleet, [AccountMove(*move) for move in exact_moves], before_pct, predicted_pct, on_progress
        )
    on_progress("The bank searches for a better place for each account.")
    sample = (await _gather_traffic(fleet)).window(time.time() * 1_000, HALF_LIFE_S)
    plan, _events = await make_plan(sample, placement, {})
    before_pct, predicted_pct = plan["before"]["cross_shard_pct"], plan["predicted"]["cross_shard_pct"]
    if plan["status"] == "refused":
        return Reshard("refused", plan["reason"], before_pct, predicted_pct, 0, [])
    moves = [AccountMove(account, source, target) for account, source, target, *_ in plan["moves"]]
    return await _move_accounts(fleet, moves, before_pct, predicted_pct, on_progress)


async def move_to(admin: AdminClient, accounts: Iterable[AccountId], cluster: ClusterId) -> Reshard:
    """Move ``accounts``, which must exist. No traffic is read, so the result's percentages are 0."""
    placement = await read_placement(admin)
    moves = [AccountMove(account, placement.owner(account), cluster) for account in sorted(accounts)]
    moves = [move for move in moves if move.source != cluster]
    if not moves:
        return Reshard(
            "refused", f"nothing to move: these accounts are in cluster {cluster} already", 0, 0, 0, []
        )
    return await _move_accounts(admin, moves, 0.0, 0.0, lambda text: None)


async def read_placement(admin: AdminClient) -> Placement:
    placement = Placement(admin.topology)
    for node in admin.topology.nodes:
        await placement.read(node, admin.ask_one)
    return placement


async def logged_transactions(fleet: AdminClient) -> list[tuple[AccountId, ...]]:
    """Return the accounts of each transaction that the nodes have recorded since the bank's last reset.

    A transaction is listed again for each retry. Transactions that did not commit are included.
    """
    sample = (await _gather_traffic(fleet)).since(time.time() * 1_000, FOREVER_S)
    return list(map(tuple, sample.transactions()))


async def _gather_traffic(admin: AdminClient) -> Traffic:
    from consensus.redistribution.partitioner.traffic import Traffic  # imported late, since it imports NumPy

    traffic = Traffic((await read_placement(admin)).accounts)
    for node in admin.topology.nodes:
        await gather(traffic, node, admin.ask_one)
    return traffic


async def _move_accounts(
    admin: AdminClient,
    planned_moves: list[AccountMove],
    before_pct: float,
    predicted_pct: float,
    on_progress: Callable[[str], None],
) -> Reshard:
    """Carry out the planned moves, except those to or from a cluster that has no live majority."""
    if not planned_moves:
        reason = "no move would leave fewer transactions across clusters"
        return Reshard("done", reason, before_pct, predicted_pct, 0, [])
    available_clusters, _live_nodes = await available_clusters_and_nodes(admin)
    feasible_moves = [move for move in planned_moves if {move.source, move.target} <= available_clusters]
    reasons = []
    if len(feasible_moves) < len(planned_moves):
        involved_clusters = {cluster for move in planned_moves for cluster in (move.source, move.target)}
        unavailable_clusters = sorted(involved_clusters - available_clusters)
        cluster_names = ", ".join(f"c{cluster}" for cluster in unavailable_clusters)
        skipped_count = len(planned_moves) - len(feasible_moves)
        reasons.append(f"{skipped_count} accounts stay: {cluster_names} has no majority")

    async def report_progress(batch: MoveBatch) -> None:
        """The mover's ``save`` callback. Nothing is stored, because this redistribution cannot be resumed."""
        if batch.phase:  # the batch is over
            on_progress(f"{len(mover.moved)} of {mover.total} accounts have moved.")

    mover = Mover(admin.topology, secrets.token_hex(16), feasible_moves, admin.ask_one, report_progress)
    state = await mover.run()
    completed_moves = [
        (move.account, move.source, move.target) for move in feasible_moves if move.account in mover.moved
    ]
    first_failures = list(mover.given_up.items())[:5]
    reasons += [f"account {account}: {reason}" for account, reason in first_failures]
    return Reshard(state, "; ".join(reasons), before_pct, predicted_pct, len(planned_moves), completed_moves)


async def available_clusters_and_nodes(fleet: AdminClient) -> tuple[set[ClusterId], set[NodeId]]:
    """Return two sets: the clusters in which a majority of the nodes is up, and all nodes that are up."""
    statuses = await fleet.statuses()
    live_nodes = {node for node, status in statuses.items() if status["state"] == "up"}
    available_clusters = {each.id for each in fleet.topology.clusters if each.has_majority(live_nodes)}
    return available_clusters, live_nodes
