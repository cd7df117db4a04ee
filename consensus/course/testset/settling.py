"""Waits until all live replicas have applied each transaction whose client has a final answer."""

import asyncio
from collections.abc import Iterable
from typing import Final

from consensus.client.admin_client import POLL_S, AdminClient, Status
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId

SETTLE_TIMEOUT_S: Final = 5.0
ASK_TIMEOUT_S: Final = 1.0


async def settle(
    fleet: AdminClient, clusters: Iterable[Cluster], live: set[NodeId], answered: set[str], timeout_s: float
) -> None:
    """Wait until all ``live`` replicas of ``clusters`` have applied the ``answered`` transactions.

    The client's answer names log slots, but waiting for those slots would not be enough. For a participant in
    two-phase commit, the answer gives only the slot of its Prepare entry, not the later slot of the decision.
    So two conditions are checked, in this order.

    First, each cluster has an *established* leader, one that has finished taking over. That leader has no
    proposal in flight, and all live replicas have applied the same slots. A cluster votes only after its
    Prepare entry is chosen, and an established leader has all chosen slots. So the replicas have applied the
    Prepare entry of every answered transaction.

    Second, no replica holds a lock of an answered transaction. Only the decision releases the locks of a
    prepared transaction, so the decision is applied too.

    Args:
        clusters: the clusters with a majority among ``live``.
        answered: the ids of the transactions with a final outcome, as text.
    """
    live_by_cluster = [[node for node in cluster.members if node in live] for cluster in clusters]
    nodes = [node for members in live_by_cluster for node in members]
    async with asyncio.timeout(timeout_s):
        while True:
            statuses = await fleet.statuses(nodes, timeout_s=ASK_TIMEOUT_S)
            are_all_caught_up = all(_is_caught_up(statuses, members) for members in live_by_cluster)
            if are_all_caught_up and not await _may_hold_lock(fleet, nodes, answered):
                return
            await asyncio.sleep(POLL_S)


def _is_caught_up(statuses: dict[NodeId, Status], members: list[NodeId]) -> bool:
    if any(node not in statuses for node in members):
        return False
    member_statuses = [statuses[node] for node in members]
    idle_leaders = [
        status
        for status in member_statuses
        if status["role"] == "leader"
        and status["established"]
        # Every proposed slot is chosen (the watermark) and applied.
        and status["proposed"] == status["watermark"] == status["applied"]
        and not status["queue"]
    ]
    return any(
        all(
            status["applied"] == leader["applied"] and status["ballot"] == leader["ballot"]
            for status in member_statuses
        )
        for leader in idle_leaders
    )


async def _may_hold_lock(admin: AdminClient, nodes: list[NodeId], answered_tx_ids: set[str]) -> bool:
    replies = await admin.ask(nodes, "locks", timeout_s=ASK_TIMEOUT_S)
    if len(replies) < len(nodes):
        return True
    return any(lock["tx"] in answered_tx_ids for reply in replies.values() for lock in reply["locks"])
