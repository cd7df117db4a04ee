"""Redistributes a bank's accounts in one call: makes a plan and carries it out.

The shell's ``printreshard`` command and the scenarios use it. Unlike a redistribution started on the site, it
stores no progress and cannot be resumed.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.protocol.types import AccountId, ClusterId, NodeId, majority
from consensus.redistribution.mover import AccountMove, MoveBatch, Mover
from consensus.redistribution.plans import Placement, gather, make_plan, partition_exactly

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Traffic

FOREVER_S = 1e9
HALF_LIFE_S = 600.0
"""The half-life for sampling traffic by age. It is long, so that little of a short run is left out."""


class Reshard(msgspec.Struct, frozen=True):
    """The result of a redistribution.

    Attributes:
        status: ``done``, ``aborted``, or ``refused`` if no plan was made.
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
    max_moves: int | None = None,
    transactions: Iterable[Sequence[AccountId]] | None = None,
    on_progress: Callable[[str], None] = lambda text: None,
) -> Reshard:
    """Redistribute the accounts of the bank that ``fleet`` is connected to.

    Args:
        fleet: the operator connections to the bank's nodes.
        max_moves: maximum number of accounts to move; ignored with ``transactions``.
        transactions: the transactions to plan for, each as a list of accounts. There is no minimum number. If
            it is None, the plan uses the transactions that the nodes have counted, and is refused if these
            are too few.
        on_progress: called with a message for the user at each stage.

    Raises:
        PlanError: no plan could be made.
    """
    on_progress("The bank collects which accounts pay each other.")
    placement = Placement(fleet.topology)
    for node in fleet.topology.nodes:
        await placement.read(node, fleet.ask_one)
    if transactions is not None:
        exact_moves, before, predicted = await partition_exactly(transactions, placement)
        return await _move_accounts(
            fleet, [AccountMove(*move) for move in exact_moves], before, predicted, on_progress
        )
    on_progress("The bank searches for a better place for each account.")
    plan = await _plan(fleet, placement, max_moves)
    before, predicted = plan["before"]["cross_shard_pct"], plan["predicted"]["cross_shard_pct"]
    if plan["status"] == "refused":
        return Reshard("refused", plan["reason"], before, predicted, 0, [])
    moves = [AccountMove(*move[:3]) for move in plan["moves"]]
    return await _move_accounts(fleet, moves, before, predicted, on_progress)


async def logged_transactions(fleet: AdminClient) -> list[tuple[AccountId, ...]]:
    """Return the accounts of each transaction in the nodes' access logs, since the last reset.

    A retried request is listed again, and transactions that did not commit are included.
    """
    sample = (await _traffic(fleet)).since(time.time() * 1_000, FOREVER_S)
    accounts = (sample.accounts + 1).tolist()  # a sample numbers the accounts from 0
    return [tuple(accounts[first:last]) for first, last in pairwise(sample.start.tolist())]


async def _traffic(admin: AdminClient) -> Traffic:
    from consensus.redistribution.partitioner.traffic import Traffic  # imported late, since it imports NumPy

    traffic = Traffic(admin.topology.accounts)
    for node in admin.topology.nodes:
        await gather(traffic, node, admin.ask_one)
    return traffic


async def _plan(admin: AdminClient, placement: Placement, max_moves: int | None) -> dict[str, Any]:
    """Make a plan from the transactions that the nodes have counted."""
    sample = (await _traffic(admin)).window(time.time() * 1_000, HALF_LIFE_S)
    plan, _events = await make_plan(sample, placement, {} if max_moves is None else {"max_moves": max_moves})
    return plan


async def _move_accounts(
    admin: AdminClient,
    planned: list[AccountMove],
    before: float,
    predicted: float,
    on_progress: Callable[[str], None],
) -> Reshard:
    """Carry out the planned moves, except those to or from a cluster that has no live majority."""
    if not planned:
        reason = "no move would leave fewer transactions across clusters"
        return Reshard("done", reason, before, predicted, 0, [])
    available, _live = await with_majority(admin)
    feasible = [move for move in planned if {move.source, move.target} <= available]
    reasons = []
    if len(feasible) < len(planned):
        unavailable = sorted(
            {cluster for move in planned for cluster in (move.source, move.target)} - available
        )
        names = ", ".join(f"c{cluster}" for cluster in unavailable)
        reasons.append(f"{len(planned) - len(feasible)} accounts stay: {names} has no majority")

    async def save(batch: MoveBatch) -> None:
        """Report progress. Nothing is stored, because this redistribution cannot be resumed."""
        if batch.phase:  # the batch is over
            on_progress(f"{len(mover.moved)} of {mover.total} accounts have moved.")

    mover = Mover(admin.topology, secrets.token_hex(16), feasible, admin.ask_one, save)
    state = await mover.run()
    moved = [(move.account, move.source, move.target) for move in feasible if move.account in mover.moved]
    reasons += [f"account {account}: {why}" for account, why in list(mover.given_up.items())[:5]]
    return Reshard(state, "; ".join(reasons), before, predicted, len(planned), moved)


async def with_majority(fleet: AdminClient) -> tuple[set[ClusterId], set[NodeId]]:
    """The clusters in which a majority of the nodes is live, and all live nodes."""
    statuses = await fleet.statuses()
    live = {node for node, status in statuses.items() if status["state"] == "up"}
    clusters = fleet.topology.clusters
    available = {
        cluster.id
        for cluster in clusters
        if len(live & set(cluster.members)) >= majority(len(cluster.members))
    }
    return available, live
