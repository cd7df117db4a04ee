"""Waits until every answered transaction is applied on all live replicas."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from consensus.client.admin_client import POLL_S, AdminClient, Status
from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId

SETTLE_TIMEOUT_S: Final = 5.0
"""Timeout for the replicas to catch up."""
ASK_TIMEOUT_S: Final = 1.0
"""Timeout of one query to the nodes."""


async def settle(
    fleet: AdminClient, clusters: Iterable[Cluster], live: set[NodeId], answered: set[str], timeout_s: float
) -> None:
    """Wait until each decision in ``answered`` is applied on all ``live`` replicas of ``clusters``.

    Waiting for the log positions in each answer would not be enough. For a participant in two-phase commit,
    the answer gives only the slot of its Prepare entry, not the later slot of the decision. So two conditions
    are checked, in this order.

    First, each cluster has an established leader with nothing in flight, and all its live replicas have
    applied the same slots. Then they have applied the Prepare of every answered transaction: the cluster
    voted after its Prepare was chosen, and an established leader has all chosen slots.

    Second, no replica holds a lock of an answered transaction. Only the decision releases the locks of a
    prepared transaction, so the decision is applied too.

    Args:
        fleet: the operator connections to the nodes.
        clusters: the clusters with a majority among ``live``.
        answered: the TxIds of transactions with a final outcome, as text.

    Raises:
        TimeoutError: a replica did not apply them in time.
        OperatorError: a node refused.
    """
    live_by_cluster = [[node for node in cluster.members if node in live] for cluster in clusters]
    nodes = [node for members in live_by_cluster for node in members]
    async with asyncio.timeout(timeout_s):
        while True:
            statuses = await fleet.statuses(nodes, timeout_s=ASK_TIMEOUT_S)
            caught_up = all(_is_caught_up(statuses, members) for members in live_by_cluster)
            if caught_up and not await _holds_lock(fleet, nodes, answered):
                return
            await asyncio.sleep(POLL_S)


def _is_caught_up(statuses: dict[NodeId, Status], members: list[NodeId]) -> bool:
    """Whether a leader among ``members`` has nothing in flight, and all have applied the same slots."""
    if any(node not in statuses for node in members):
        return False
    member_statuses = [statuses[node] for node in members]
    idle_leaders = [
        status
        for status in member_statuses
        if status["role"] == "leader"
        and status["established"]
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


async def _holds_lock(admin: AdminClient, nodes: list[NodeId], answered: set[str]) -> bool:
    """Whether a node holds a lock of an answered transaction, or does not answer."""
    replies = await admin.ask(nodes, "locks", timeout_s=ASK_TIMEOUT_S)
    if len(replies) < len(nodes):
        return True
    return any(lock["tx"] in answered for reply in replies.values() for lock in reply["locks"])
