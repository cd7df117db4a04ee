"""Checks invariants of the bank while a browser is connected. The pages show the results as badges.

``replicas agree``
    At the same slot, all nodes of a cluster have the same state hash.
``Σ balances constant``
    The balances of all accounts, plus the money in flight between clusters, add up to the initial total. The
    check reads a *cut*, a consistent snapshot of all clusters, so it is exact even during transfers.
``2PC atomic``, ``locks drained``
    See :mod:`bankweb.observatory.crosschecks`.
``disks have room``
    See :mod:`bankweb.orchestration.disks`. This check runs every second, and its result is sent only when it
    changes. Pages show the result as a banner.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from bankweb.observatory.crosschecks import Atomic, Locks, verdict
from bankweb.orchestration import cuts, disks
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem

EVERY_S: Final = 5.0
DISKS_EVERY_S: Final = 1.0


async def watch() -> None:
    """Repeat the checks until cancelled; publish each result as a ``check`` event."""
    replicas_check, atomicity_check, locks_check = Replicas(), Atomic(), Locks()
    while True:
        results = [
            await replicas_check.run_check(),
            await balances_constant(),
            await atomicity_check.run_check(),
            await locks_check.run_check(),
        ]
        for event in results:
            if event is not None:
                connections().on_event(event)
        await asyncio.sleep(EVERY_S)


async def watch_disks(disk_watch: disks.Watch) -> None:
    """Send an event whenever a disk fills up or has room again. Runs until cancelled."""
    while True:
        event = await disk_watch.event_if_changed()
        if event is not None:
            connections().on_event(event)
        await asyncio.sleep(DISKS_EVERY_S)


class Replicas:
    """Compares the replicas' state hashes.

    The hashes come from two sources. A node's periodic reports contain at most one new hash per 1,000 slots.
    In addition, each check asks every node for its current hash.
    """

    def __init__(self) -> None:
        self._previous_mismatches: set[int] = set()
        """The clusters in which the previous check found a mismatch."""

    async def run_check(self) -> dict[str, Any] | None:
        """Run the check and return its event; None if no cluster has two hashes for the same slot.

        A reset of the bank does not reach all nodes at the same time, so their hashes can differ briefly. A
        mismatch therefore counts only if two checks in a row find it.
        """
        replies = await asyncio.gather(*(connections().ask(node, "hash") for node in topology().nodes))
        current_hashes = dict(zip(topology().nodes, replies, strict=True))
        compared_clusters: set[int] = set()
        mismatches: dict[int, str] = {}
        for cluster in topology().clusters:
            # For each (incarnation, slot): the nodes that have each hash. Each reset starts a new
            # incarnation.
            hashes_by_slot: dict[tuple[int, int], dict[str, list[int]]] = {}
            for node in cluster.members:
                status = connections().nodes[node].status
                incarnation = int(status.get("incarnation") or 0)
                for hash_entry in (status.get("hash") or {}, current_hashes[node] or {}):
                    if hash_entry.get("hash"):
                        key = (incarnation, int(hash_entry["slot"]))
                        hashes_by_slot.setdefault(key, {}).setdefault(hash_entry["hash"], []).append(node)
            for (_, slot), nodes_by_hash in hashes_by_slot.items():
                if any(len(nodes) > 1 for nodes in nodes_by_hash.values()):
                    compared_clusters.add(cluster.id)
                if len(nodes_by_hash) > 1:
                    groups_text = " and ".join(
                        f"nodes {', '.join(map(str, nodes))}" for nodes in nodes_by_hash.values()
                    )
                    mismatches[cluster.id] = f"{groups_text} differ at slot {slot}"
        confirmed_mismatches = [
            text for cluster_id, text in mismatches.items() if cluster_id in self._previous_mismatches
        ]
        self._previous_mismatches = set(mismatches)
        if confirmed_mismatches:
            return verdict("replicas agree", "; ".join(confirmed_mismatches), ok=False)
        if not compared_clusters:
            return None
        return verdict("replicas agree", f"compared in {len(compared_clusters)} clusters")


async def balances_constant() -> dict[str, Any] | None:
    """Check the total of all balances in a consistent cut; None while no cut is possible."""
    expected_total = topology().initial_balance * topology().accounts
    try:
        cut = await cuts.take(accounts=False)
    except Problem:
        return None
    detail = f"cut {cut.number}: all balances add up to {cut.total}"
    if cut.in_flight:
        detail += f", {cut.in_flight} of it in flight"
    if cut.total != expected_total:
        detail += f"; it should be {expected_total}"
    return verdict("Σ balances constant", detail, ok=cut.total == expected_total)
