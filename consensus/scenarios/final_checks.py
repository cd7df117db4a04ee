"""Checks the bank at the end of a scenario: no money is lost, replicas agree, and no account is locked."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.protocol.types import NodeId
from consensus.scenarios.actions import WAIT_S, until
from consensus.scenarios.target_bank import TargetBank
from consensus.supervisor.consistent_cut import take_cut


async def check_bank(bank: TargetBank, admin: AdminClient, killed: Iterable[NodeId]) -> list[dict[str, Any]]:
    """Clear all faults, restart the ``killed`` nodes, and run the checks.

    Returns one dict per check, with the keys ``name``, ``ok`` and ``found`` (the finding, as text).

    Raises:
        TimeoutError: the bank did not become idle in time.
    """
    topology = bank.topology
    await bank.heal()
    for node in sorted(killed):
        await bank.act(node, "restart")
    for node, status in (await admin.statuses()).items():
        if status["state"] == "failed":
            await bank.act(node, "recover")
    await bank.wait_ready(WAIT_S)
    await until(lambda: _is_idle(admin))
    # A consistent cut across the clusters gives the total amount of money in the bank.
    cut = await take_cut(topology, admin.ask_one, lambda cluster: cluster.members, accounts=False)
    expected_total = topology.accounts * topology.initial_balance
    mismatch_text = await _replica_differences(admin)
    return [
        {"name": "money", "ok": cut.total == expected_total, "found": f"{cut.total:,} of {expected_total:,}"},
        {
            "name": "replicas agree",
            "ok": not mismatch_text,
            "found": mismatch_text or "all nodes of a cluster hold the same balances",
        },
        # If a lock had remained, the wait for _is_idle above would have timed out.
        {"name": "locks drained", "ok": True, "found": "no account is locked any more"},
    ]


async def _is_idle(admin: AdminClient) -> bool:
    """Whether every node answers, every cluster has a leader, and no account is locked."""
    topology = admin.topology
    statuses = await admin.statuses()
    if len(statuses) < len(topology.nodes) or len(leaders_in(statuses)) < len(topology.clusters):
        return False
    replies = await admin.ask(topology.nodes, "locks")
    return not any(reply["locks"] for reply in replies.values())


async def _replica_differences(admin: AdminClient) -> str:
    """A message that lists the clusters whose replicas differ, or "" if there are none."""
    clusters = admin.topology.clusters
    reply_by_node: dict[NodeId, dict[str, Any]] = {}

    async def replicas_at_same_slot() -> bool:
        reply_by_node.update(await admin.ask(admin.topology.nodes, "hash"))
        if len(reply_by_node) < len(admin.topology.nodes):  # a node has not replied yet
            return False
        return all(
            len({reply_by_node[member]["slot"] for member in cluster.members}) == 1 for cluster in clusters
        )

    # State hashes can only be compared between replicas that have applied the same slots.
    await until(replicas_at_same_slot)
    differing_cluster_ids = [
        str(cluster.id)
        for cluster in clusters
        if len({reply_by_node[member]["hash"] for member in cluster.members}) > 1
    ]
    return f"replicas differ in cluster {', '.join(differing_cluster_ids)}" if differing_cluster_ids else ""
