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

    Each result has the keys ``name``, ``ok`` and ``found``, which describes what the check found.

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
    cut = await take_cut(topology, admin.ask_one, lambda cluster: cluster.members, accounts=False)
    expected_total = topology.accounts * topology.initial_balance
    difference = await _replica_differences(admin)
    return [
        {"name": "money", "ok": cut.total == expected_total, "found": f"{cut.total:,} of {expected_total:,}"},
        {
            "name": "replicas agree",
            "ok": not difference,
            "found": difference or "all nodes of a cluster hold the same balances",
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
    bodies = await admin.ask(topology.nodes, "locks")
    return not any(body["locks"] for body in bodies.values())


async def _replica_differences(admin: AdminClient) -> str:
    """A message that lists the clusters whose replicas differ, or "" if there are none."""
    clusters = admin.topology.clusters
    hashes: dict[NodeId, dict[str, Any]] = {}

    async def at_same_slot() -> bool:
        hashes.update(await admin.ask(admin.topology.nodes, "hash"))
        if len(hashes) < len(admin.topology.nodes):  # a node has not replied yet
            return False
        return all(len({hashes[member]["slot"] for member in cluster.members}) == 1 for cluster in clusters)

    await until(at_same_slot)
    differing = [
        str(cluster.id)
        for cluster in clusters
        if len({hashes[member]["hash"] for member in cluster.members}) > 1
    ]
    return f"replicas differ in cluster {', '.join(differing)}" if differing else ""
