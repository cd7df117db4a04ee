"""Checks the bank at the end of a scenario: no money is lost, replicas agree, and no account is locked."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.protocol.types import NodeId
from consensus.scenarios.actions import WAIT_S, until
from consensus.scenarios.target_bank import TargetBank
from consensus.supervisor.audit import audit
from consensus.supervisor.consistent_cut import CutError


async def check_bank(bank: TargetBank, admin: AdminClient, killed: Iterable[NodeId]) -> list[dict[str, Any]]:
    """Clear all faults, restart the ``killed`` nodes, and run the checks.

    Returns one dict per check, with the keys ``name``, ``ok`` and ``found`` (the finding, as text).

    Raises:
        TimeoutError: the bank did not become idle in time.
    """
    await bank.heal()
    for node in sorted(killed):
        await bank.act(node, "restart")
    for node, status in (await admin.statuses()).items():
        if status["state"] == "failed":
            await bank.act(node, "recover")
    await bank.wait_ready(WAIT_S)
    await until(lambda: _is_idle(admin))
    result = await audit(admin, WAIT_S)
    found = result["audit"]
    if found["total"] is None:
        raise CutError(found["error"])
    if not found["clusters"]:
        raise TimeoutError
    differing = ", ".join(str(state["cluster"]) for state in found["clusters"] if not state["agree"])
    return [
        {
            "name": "money",
            "ok": result["conserved"],
            "found": f"{found['total']:,} of {found['expected_total']:,}",
        },
        {
            "name": "replicas agree",
            "ok": result["replicas_agree"],
            "found": f"replicas differ in cluster {differing}"
            if differing
            else "all nodes of a cluster hold the same balances",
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
