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
        clusters: the clusters with a majority among ``live``.
        answered: the TxIds of transactions with a final outcome, as text.

    Raises:
        TimeoutError: a replica did not apply them in time.
        OperatorError: a node refused.
    """
    members = [[node for node in cluster.members if node in live] for cluster in clusters]
    nodes = [node for group in members for node in group]
    async with asyncio.timeout(timeout_s):
        while True:
            statuses = await fleet.statuses(nodes, timeout_s=ASK_TIMEOUT_S)
            if all(_is_caught_up(statuses, group) for group in members) and not await _holds_lock(
                fleet, nodes, answered
            ):
                return
            await asyncio.sleep(POLL_S)


def _is_caught_up(statuses: dict[NodeId, Status], members: list[NodeId]) -> bool:
    """Whether a leader among ``members`` has nothing in flight, and all have applied the same slots."""
    if not statuses.keys() >= set(members):
        return False
    member_statuses = [statuses[node] for node in members]
    leaders = [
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
        for leader in leaders
    )


async def _holds_lock(admin: AdminClient, nodes: list[NodeId], answered: set[str]) -> bool:
    """Whether a node holds a lock of an answered transaction, or does not answer."""
    bodies = await admin.ask(nodes, "locks", timeout_s=ASK_TIMEOUT_S)
    if len(bodies) < len(nodes):
        return True
    return any(lock["tx"] in answered for body in bodies.values() for lock in body["locks"])
