"""Checks invariants of the bank while a browser is connected. The pages show the results as badges.

``replicas agree``
    state hashes of a cluster's nodes for the same slot are equal.
``Σ balances constant``
    the balances of all accounts in one consistent cut over all clusters, and the money in flight between
    them, add up to the initial total. This is exact even during transfers.
``2PC atomic``, ``locks drained``
    see :mod:`bankweb.observatory.crosschecks`.
``disks have room``
    see :mod:`bankweb.orchestration.disks`. This check runs every second, and its result is sent only when it
    changes. Pages show it as a banner.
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
    """Repeat the checks until cancelled; each result is a ``check`` event."""
    replicas, atomic, locks = Replicas(), Atomic(), Locks()
    while True:
        results = [
            await replicas.look(),
            await balances_constant(),
            await atomic.look(),
            await locks.look(),
        ]
        for event in results:
            if event is not None:
                connections().on_event(event)
        await asyncio.sleep(EVERY_S)


async def watch_disks(disk_watch: disks.Watch) -> None:
    """Send an event whenever a disk fills up or has room again. Runs until cancelled."""
    while True:
        event = await disk_watch.look()
        if event is not None:
            connections().on_event(event)
        await asyncio.sleep(DISKS_EVERY_S)


class Replicas:
    """Compares the replicas' state hashes.

    It uses the hashes in their reports (at most one per 1,000 slots), and requests their current hashes.
    """

    def __init__(self) -> None:
        self._previous_mismatches: set[int] = set()

    async def look(self) -> dict[str, Any] | None:
        """Run the check and return its event; None if no cluster has two hashes for the same slot.

        A mismatch counts only if it is seen twice in a row, because a reset does not reach all nodes at the
        same time.
        """
        replies = await asyncio.gather(*(connections().ask(node, "hash") for node in topology().nodes))
        current_hashes = dict(zip(topology().nodes, replies, strict=True))
        compared_clusters: set[int] = set()
        mismatches: dict[int, str] = {}
        for cluster in topology().clusters:
            # For each (incarnation, slot): the nodes that have each hash.
            hashes_by_slot: dict[tuple[int, int], dict[str, list[int]]] = {}
            for node in cluster.members:
                status = connections().nodes[node].status
                incarnation = int(status.get("incarnation") or 0)
                for entry in (status.get("hash") or {}, current_hashes[node] or {}):
                    if entry.get("hash"):
                        key = (incarnation, int(entry["slot"]))
                        hashes_by_slot.setdefault(key, {}).setdefault(entry["hash"], []).append(node)
            for (_, slot), nodes_by_hash in hashes_by_slot.items():
                if any(len(nodes) > 1 for nodes in nodes_by_hash.values()):
                    compared_clusters.add(cluster.id)
                if len(nodes_by_hash) > 1:
                    groups = " and ".join(
                        f"nodes {', '.join(map(str, nodes))}" for nodes in nodes_by_hash.values()
                    )
                    mismatches[cluster.id] = f"{groups} differ at slot {slot}"
        confirmed = [
            text for cluster_id, text in mismatches.items() if cluster_id in self._previous_mismatches
        ]
        self._previous_mismatches = set(mismatches)
        if confirmed:
            return verdict("replicas agree", "; ".join(confirmed), ok=False)
        if not compared_clusters:
            return None
        return verdict("replicas agree", f"compared in {len(compared_clusters)} clusters")


async def balances_constant() -> dict[str, Any] | None:
    """Check the total of all balances in a consistent cut; None while no cut is possible."""
    expected = topology().initial_balance * topology().accounts
    try:
        cut = await cuts.take(accounts=False)
    except Problem:
        return None
    detail = f"cut {cut.number}: all balances add up to {cut.total}"
    if cut.in_flight:
        detail += f", {cut.in_flight} of it in flight"
    if cut.total != expected:
        detail += f"; it should be {expected}"
    return verdict("Σ balances constant", detail, ok=cut.total == expected)
