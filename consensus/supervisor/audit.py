"""Checks after a benchmark or a scenario that the bank's money is unchanged and that its replicas agree."""

import asyncio
from collections.abc import Collection
from typing import Any, Final

from consensus.client.admin_client import AdminClient, Status
from consensus.protocol.topology import Topology
from consensus.protocol.types import ACCOUNTS_MAX, ClusterId, NodeId
from consensus.supervisor.consistent_cut import CutError, take_cut

SETTLE_TIMEOUT_S: Final = 10.0
POLL_S: Final = 0.05


async def audit(
    fleet: AdminClient, timeout_s: float = SETTLE_TIMEOUT_S, without: Collection[NodeId] = ()
) -> dict[str, Any]:
    """Add up the money of the whole bank, then compare the state of its nodes once they are idle.

    The nodes in ``without`` are not compared.

    Returns:
        A dict with three keys. A check that could not be made is None.

        * ``conserved``: whether a consistent snapshot (a *cut*) of all clusters holds the initial total.
        * ``replicas_agree``: whether the nodes of each cluster report the same state hash and the same
          total balance at the same slot.
        * ``audit``: the cut's total, the expected total, and the findings for each cluster.

    Raises:
        OperatorError: a node refused a request.
    """
    topology = await fleet.follow()
    expected_total = topology.accounts * topology.initial_balance
    money_count = await _count_money(fleet, timeout_s)
    cluster_states = await _compare_replicas(fleet, timeout_s, without)
    return {
        "conserved": None if money_count["total"] is None else money_count["total"] == expected_total,
        "replicas_agree": all(state["agree"] for state in cluster_states) if cluster_states else None,
        "audit": {**money_count, "expected_total": expected_total, "clusters": cluster_states},
    }


def all_hold(*checks: bool | None) -> bool | None:
    """False if a check failed; otherwise None if one could not be made."""
    if False in checks:
        return False
    return None if None in checks else True


async def _compare_replicas(
    fleet: AdminClient, timeout_s: float, without: Collection[NodeId] = ()
) -> list[dict[str, Any]]:
    """Compare the nodes of each cluster at a common slot. Returns an empty list on timeout.

    For a while after a load, leaders still append log entries for finished transactions. So a node may
    apply a slot between two queries. The nodes are queried again until all answers refer to the same slots.
    """
    topology = fleet.topology
    nodes = [node for node in topology.nodes if node not in without]
    members = {
        cluster.id: [node for node in cluster.members if node in nodes] for cluster in topology.clusters
    }
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                await fleet.wait(nodes, lambda statuses: at_rest(topology, statuses, without), timeout_s)
                # Slot 0 asks for the hash at the slot that each node has applied last.
                hashes_before = await fleet.ask(nodes, "hash", slot=0)
                cluster_states = [
                    await _cluster_state(fleet, cluster, members[cluster], hashes_before)
                    for cluster in members
                ]
                hashes_after = await fleet.ask(nodes, "hash", slot=0)
                have_common_slots = all(state["slot"] is not None for state in cluster_states)
                have_all_answered = all(None not in state["totals"] for state in cluster_states)
                if hashes_before == hashes_after and have_common_slots and have_all_answered:
                    return cluster_states
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        return []


async def _cluster_state(
    fleet: AdminClient, cluster: ClusterId, members: list[NodeId], hashes: dict[NodeId, Any]
) -> dict[str, Any]:
    summaries = await fleet.ask(members, "summary", **{"from": 1, "to": ACCOUNTS_MAX})
    totals = [summaries[node]["total"] if node in summaries else None for node in members]
    hash_replies = [hashes.get(node) for node in members]
    slots = {reply["slot"] if reply is not None else None for reply in hash_replies}
    has_same_hash = all(reply == hash_replies[0] for reply in hash_replies)
    return {
        "cluster": cluster,
        "totals": totals,
        "agree": has_same_hash and all(total == totals[0] for total in totals),
        "slot": slots.pop() if len(slots) == 1 else None,
    }


async def _count_money(fleet: AdminClient, timeout_s: float) -> dict[str, Any]:
    """The total money in a cut of the bank. ``in_flight`` is the part that is moving between clusters."""
    try:
        cut = await take_cut(
            fleet.topology, fleet.ask_one, lambda cluster: cluster.members, timeout_s=timeout_s
        )
    except CutError as error:
        return {"total": None, "in_flight": None, "error": str(error)}
    return {"total": cut.total, "in_flight": cut.in_flight}


def at_rest(topology: Topology, statuses: dict[NodeId, Status], without: Collection[NodeId] = ()) -> bool:
    if len(statuses) < len(topology.nodes) - len(without):
        return False
    for cluster in topology.clusters:
        slots = {
            statuses[node][key]
            for node in cluster.members
            if node not in without
            for key in ("applied", "watermark")
        }
        if len(slots) != 1:
            return False
    return True
