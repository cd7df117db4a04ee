"""Checks a bank after a load: the total money, and whether the replicas hold the same state."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from consensus.client.admin_client import AdminClient, Status
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId
from consensus.supervisor.consistent_cut import CutError, take_cut

SETTLE_TIMEOUT_S: Final = 10.0
POLL_S: Final = 0.05


async def audit(fleet: AdminClient, timeout_s: float = SETTLE_TIMEOUT_S) -> dict[str, Any]:
    """Add up the money of the whole bank, then compare the state of its nodes once they are idle.

    ``conserved`` is true if a consistent snapshot (a *cut*) of all clusters holds the initial total.
    ``replicas_agree`` is true if the nodes of each cluster report the same state hash and the same total
    balance at the same slot.

    Returns:
        ``conserved``, ``replicas_agree``, and ``audit``: the cut's total, the expected one, and the
        findings for each cluster.

    Raises:
        OperatorError: a node refused a request.
    """
    topology = fleet.topology
    expected = topology.accounts * topology.initial_balance
    money = await _count_money(fleet, timeout_s)
    clusters = await _compare(fleet, timeout_s)
    return {
        "conserved": money.get("total") == expected,
        "replicas_agree": bool(clusters) and all(entry["agree"] for entry in clusters),
        "audit": {**money, "expected_total": expected, "clusters": clusters},
    }


async def _compare(fleet: AdminClient, timeout_s: float) -> list[dict[str, Any]]:
    """Compare the nodes of each cluster at a common slot. Returns an empty list on timeout.

    After a load, leaders still append entries for finished transactions for a while, so a slot may be applied
    between two queries. The nodes are queried again until all answers refer to the same slots.
    """
    topology = fleet.topology
    nodes = list(topology.nodes)
    clusters: list[dict[str, Any]] = []
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                await fleet.wait(nodes, lambda statuses: at_rest(topology, statuses), timeout_s)
                # Slot 0 asks for the hash at the slot that each node has applied last.
                before = await fleet.ask(nodes, "hash", slot=0)
                clusters = [await _cluster_state(fleet, cluster, before) for cluster in topology.clusters]
                after = await fleet.ask(nodes, "hash", slot=0)
                if before == after and all(entry["slot"] is not None for entry in clusters):
                    return clusters
                clusters = []
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        return clusters


async def _cluster_state(fleet: AdminClient, cluster: Cluster, hashes: dict[NodeId, Any]) -> dict[str, Any]:
    """The state of one cluster; ``slot`` is None while its members are at different slots."""
    members = cluster.members
    summaries = await fleet.ask(members, "summary", **{"from": 1, "to": fleet.topology.accounts})
    totals = [summaries[node]["total"] if node in summaries else None for node in members]
    states = [hashes.get(node) for node in members]
    slots = {state["slot"] if state is not None else None for state in states}
    same_state = all(state == states[0] for state in states)
    return {
        "cluster": cluster.id,
        "totals": totals,
        "agree": same_state and all(total == totals[0] for total in totals),
        "slot": slots.pop() if len(slots) == 1 else None,
    }


async def _count_money(fleet: AdminClient, timeout_s: float) -> dict[str, Any]:
    try:
        cut = await take_cut(
            fleet.topology, fleet.ask_one, lambda cluster: cluster.members, timeout_s=timeout_s
        )
    except CutError as error:
        return {"total": None, "in_flight": None, "error": str(error)}
    return {"total": cut.total, "in_flight": cut.in_flight}


def at_rest(topology: Topology, statuses: dict[NodeId, Status]) -> bool:
    """Whether every node answered and has applied every slot that its cluster has chosen."""
    if len(statuses) < len(topology.nodes):
        return False
    for cluster in topology.clusters:
        # "watermark" is the slot up to which a node knows that every slot is chosen.
        slots = {statuses[node][key] for node in cluster.members for key in ("applied", "watermark")}
        if len(slots) != 1:
            return False
    return True
